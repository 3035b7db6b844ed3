/** Builds the batches of interleaved transactions from a compact notation. */

import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { type BatchHeader, batchHeaders, stampBatch } from '../../../proto/records/batch-header.ts';
import { encodeMarker, type TransactionMarker } from '../../../proto/records/control-batch.ts';
import { keyedBatch } from './cleaner/keyed-batches.ts';

/**
 * Each step is one batch of one offset: `k=v` is a plain record, `1:k=v` a transactional record of
 * producer 1, and `1:commit` and `1:abort` are that producer's markers.
 */
export class TransactionScript {
  readonly #sequences = new Map<number, number>();

  batch(step: string, baseOffset: number): Buffer {
    const marker = parseMarker(step);
    if (marker !== undefined) {
      const bytes = encodeMarker(marker, 1);
      stampBatch(bytes, 0, { baseOffset: offset(baseOffset), leaderEpoch: leaderEpoch(0) });
      return bytes;
    }
    const [, producer, key = '', value = ''] = /^(?:(\d+):)?(.*)=(.*)$/.exec(step) ?? [];
    if (producer === undefined) return keyedBatch({ baseOffset }, [{ key, value }]);
    const producerId = Number(producer);
    const baseSequence = this.#sequences.get(producerId) ?? 0;
    this.#sequences.set(producerId, baseSequence + 1);
    const seal = { producerId, producerEpoch: 0, baseSequence, isTransactional: true };
    return keyedBatch({ baseOffset, seal }, [{ key, value }]);
  }
}

export function parseMarker(step: string): TransactionMarker | undefined {
  const [producer, outcome] = step.split(':');
  if (outcome !== 'commit' && outcome !== 'abort') return undefined;
  return { producerId: Number(producer), producerEpoch: 0, coordinatorEpoch: 0, outcome };
}

export function firstHeader(batch: Buffer): BatchHeader {
  const [header] = batchHeaders(batch);
  if (header === undefined) throw new Error('expected a batch');
  return header;
}
