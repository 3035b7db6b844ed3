/**
 * Transaction markers in Kafka's format. A marker is a control batch with one record, and ends the
 * open transaction of its producer in one partition.
 *
 * | part | bytes | field |
 * |---|---|---|
 * | key | 2, 2 | version 0; type: 0 abort, 1 commit |
 * | value | 2, 4 | version 0; coordinator epoch |
 */

import { BatchBuilder } from './batch-builder.ts';
import { type BatchHeader, setAttributes } from './batch-header.ts';
import { attributeBits, batchHeaderBytes, layout, minRecordBytes } from './batch-layout.ts';
import { openBatch } from './open-batch.ts';

export type TransactionOutcome = 'commit' | 'abort';

export interface TransactionMarker {
  readonly producerId: number;
  readonly producerEpoch: number;
  /** Recorded for diagnosis only. */
  readonly coordinatorEpoch: number;
  readonly outcome: TransactionOutcome;
}

/** Indexed by control record type. */
const outcomes: readonly TransactionOutcome[] = ['abort', 'commit'];
const keyBytes = 4;
const valueBytes = 6;

/** The size of every marker batch. */
export const markerBytes = batchHeaderBytes + minRecordBytes + keyBytes + valueBytes;

/** True for both the data batches and the markers of a transaction. */
export function isTransactional({ attributes }: Pick<BatchHeader, 'attributes'>): boolean {
  return (attributes & attributeBits.transactional) !== 0;
}

export function isControl({ attributes }: Pick<BatchHeader, 'attributes'>): boolean {
  return (attributes & attributeBits.control) !== 0;
}

export function encodeMarker(marker: TransactionMarker, timestamp: number): Buffer {
  const { producerId, producerEpoch, coordinatorEpoch, outcome } = marker;
  const key = Buffer.alloc(keyBytes);
  key.writeInt16BE(outcomes.indexOf(outcome), 2);
  const value = Buffer.alloc(valueBytes);
  value.writeInt32BE(coordinatorEpoch, 2);
  const builder = new BatchBuilder({ maxBytes: 2 * markerBytes });
  builder.append(timestamp, key, value);
  const batch = builder.seal({ producerId, producerEpoch, baseSequence: -1 });
  return setAttributes(batch, attributeBits.transactional | attributeBits.control);
}

/** Returns undefined unless the batch is a well-formed marker. The caller verifies the checksum. */
export function decodeMarker(bytes: Buffer, header: BatchHeader): TransactionMarker | undefined {
  const { attributes, producerId, producerEpoch } = header;
  if (attributes !== (attributeBits.transactional | attributeBits.control)) return undefined;
  if (header.lastOffsetDelta !== 0 || producerId < 0 || producerEpoch < 0) return undefined;
  const cursor = openBatch(bytes, header);
  if ('kind' in cursor || !cursor.next()) return undefined;
  const [key, value] = [cursor.key(), cursor.value()];
  if (key?.length !== keyBytes || value?.length !== valueBytes) return undefined;
  const outcome = key.readInt16BE(0) === 0 ? outcomes[key.readInt16BE(2)] : undefined;
  return outcome && { producerId, producerEpoch, coordinatorEpoch: value.readInt32BE(2), outcome };
}

/** Whether the buffer holds exactly one marker, judging by its header. */
export function isMarkerBatch(batch: Buffer): boolean {
  return (
    batch.length === markerBytes && isControl({ attributes: batch.readUInt16BE(layout.attributes) })
  );
}
