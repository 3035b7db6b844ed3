/** Appends batches at their original offsets, to a topic that is being restored or mirrored. */

import { maxRestoredBatches } from '../../../proto/model/cluster/restore.ts';
import { errorTable, HighwaterError } from '../../../proto/model/errors.ts';
import type { PartitionNumber, TopicId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { copyUnpooled } from '../../../proto/model/primitives/buffer-retention.ts';
import { topicState } from '../../../proto/model/settings/topic-state.ts';
import { type BatchHeader, nextBatch } from '../../../proto/records/batch-header.ts';
import { attributeBits } from '../../../proto/records/batch-layout.ts';
import type { ProduceResult } from '../../replication/core/effects.ts';
import type { Partition } from '../../replication/partition.ts';
import type { BatchInspector } from '../../storage/compression/batch-inspector.ts';
import { fresh } from '../../storage/core/producer-state.ts';
import type { HostedPartitions } from '../hosted-partitions.ts';
import { findLeader } from './delete-records.ts';

export interface RestoreRecordsRequest {
  readonly topic: string;
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  /** Consecutive batches. Unlike produced ones, they may be empty or have gaps between records. */
  readonly batches: Buffer;
}

interface Dependencies {
  readonly partitions: HostedPartitions;
  readonly inspector: BatchInspector;
}

/** An empty batch can skip 2^31 offsets, so a client could otherwise use up all that can be stored. */
const maxRestoredOffset = 2 ** 52;
const allowedAttributes =
  attributeBits.codec |
  attributeBits.logAppendTime |
  attributeBits.deleteHorizon |
  attributeBits.hadTombstones;

/**
 * Resolves once the batches are committed. Batches below the log end are skipped, which makes a
 * retry safe, because nothing else writes to the topic.
 */
export async function restoreRecords(
  dependencies: Dependencies,
  request: RestoreRecordsRequest,
  deadlineMs: number,
): Promise<void> {
  const headers = await validate(dependencies, request.batches);
  const { replica, topic } = findLeader(dependencies.partitions, request, 'restore');
  const state = topicState(topic.settings.guardLock);
  if (state.kind !== 'restoring' && !(state.kind === 'mirroring' && state.phase === 'copying'))
    throw new HighwaterError(
      'INVALID_REQUEST',
      `topic "${topic.name}" is not being restored or mirrored`,
    );
  const results = await Promise.all(
    headers.map((header) => append(replica, request.batches, header, deadlineMs)),
  );
  for (const result of results)
    if (result.kind === 'failed')
      throw new HighwaterError(
        result.code,
        `cannot restore ${topic.name}/${request.partition}, whose log ends at offset ${replica.logEndOffset}: ${errorTable[result.code].description}`,
        { outcome: 'maybe-written' },
      );
}

function append(
  replica: Partition,
  batches: Buffer,
  header: BatchHeader,
  deadlineMs: number,
): Promise<ProduceResult> {
  const { at, byteLength, baseOffset, lastOffset } = header;
  const wait = { acks: 'all', deadlineMs } as const;
  return new Promise((resolve) => {
    if (lastOffset < replica.logEndOffset)
      return replica.awaitAcks(offset(lastOffset + 1), wait, resolve);
    const batch = copyUnpooled(batches.subarray(at, at + byteLength));
    replica.produce(
      { ...wait, batch, header, verdict: fresh, expectedOffset: baseOffset },
      resolve,
    );
  });
}

/** Checks only the format. The topic's rules for keys and timestamps may be newer than its records. */
async function validate({ inspector }: Dependencies, bytes: Buffer): Promise<BatchHeader[]> {
  const headers: BatchHeader[] = [];
  for (let at = 0; at < bytes.length;) {
    const header = nextBatch(bytes, at);
    if (header.kind !== 'batch')
      throw new HighwaterError('CORRUPT_BATCH', `the batch at byte ${at} is incomplete or corrupt`);
    if (header.producerId !== -1 || (header.attributes & ~allowedAttributes) !== 0)
      throw new HighwaterError(
        'INVALID_RECORD',
        'a restored batch must not belong to a producer or a transaction',
      );
    if (header.lastOffset > maxRestoredOffset)
      throw new HighwaterError(
        'INVALID_RECORD',
        `a restored batch ends at offset ${header.lastOffset}; expected at most ${maxRestoredOffset}`,
      );
    if (headers.push(header) > maxRestoredBatches)
      throw new HighwaterError(
        'INVALID_REQUEST',
        `a request may restore at most ${maxRestoredBatches} batches`,
      );
    const verdict = await inspector.inspect({ bytes, header }, 'restore');
    if (verdict.kind === 'error') throw new HighwaterError(verdict.code, verdict.reason);
    at += header.byteLength;
  }
  return headers;
}
