/** What a batch is begun with: as much memory as the last ones of its partition needed, and its topic's bound. */
import { limits } from '../../proto/model/limits.ts';
import { batchHeaderBytes } from '../../proto/records/batch-layout.ts';
import type { BatchMemory } from './batch-memory.ts';
import { BatchWaiters } from './batch-waiters.ts';
import type { PartitionProducer, WaitedBatch } from './partition-producer.ts';
import type { ProducerRecord } from './record.ts';

type Plan = WaitedBatch['plan'];

/** What a send wants of the batch that it goes into. */
export type Asked = Pick<Plan, 'acks' | 'deadlineMs'>;

const maxMessageBytesDefault = 1024 * 1024;

/** Whether a batch is shared with whatever comes. */
export type OwnPlan = Pick<Plan, 'isExclusive' | 'expectedOffset'>;

/** The part of its time by which a record may be late, or given up early, because it shares a batch. */
const sharedPart = 1 / 8;

/** Whether a record that is sent like this may share a batch: all in it have one level and one deadline. */
export function isShared(batch: Asked, asked: Asked, deliveryTimeoutMs: number): boolean {
  const apartMs = Math.abs(asked.deadlineMs - batch.deadlineMs);
  // Two deadlines that never come are apart by no number.
  return batch.acks === asked.acks && !(apartMs > deliveryTimeoutMs * sharedPart);
}

/** The brokers may refuse its time, and the whole batch with it: it gets one of its own. */
export function isAhead({ timestamp }: ProducerRecord, wallMs: number): boolean {
  return timestamp !== undefined && timestamp > wallMs + limits.maxTimestampAheadMs / 2;
}

export function planOf(
  { topic, bytesExpected }: PartitionProducer,
  memory: BatchMemory,
  { acks, deadlineMs, isExclusive, expectedOffset }: Asked & OwnPlan,
): Plan {
  const expected = Math.max(batchHeaderBytes, bytesExpected);
  return {
    acks,
    deadlineMs,
    waiters: new BatchWaiters(),
    isExclusive,
    expectedOffset,
    bytesMax: Number(topic.config.get('max.message.bytes') ?? maxMessageBytesDefault),
    bytesExpected: expected,
    memory: memory.lend(expected),
    source: memory,
  };
}
