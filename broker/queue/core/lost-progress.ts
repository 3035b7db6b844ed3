/**
 * Decides where queues continue after a `__queues` partition has lost records (rule lost-progress-skips-no-job).
 *
 * A share partition without a head looks new, and a new one starts where its queue's `from` says, which may be
 * the end of the log. So every queue that existed at the loss gets a mark, and starts at the beginning instead.
 */

import type { QueueImage } from '../../../proto/metadata/image.ts';
import type { TopicRef } from '../../../proto/model/ids.ts';
import { blockOf } from './record-table.ts';
import { parseShareKey, type QueueRecord, type ShareStore } from './share-store.ts';

export function markLoss({ queueId, settings }: QueueImage): QueueRecord {
  return { kind: 'loss', queueId, loss: { topics: settings.topics, resetTopicIds: [] } };
}

/** Marks the queues of a partition, unless that was done after its latest unclean election. */
export function decideAfterElection(
  store: ShareStore,
  uncleanEpoch: number,
  queues: () => readonly QueueImage[],
): QueueRecord[] {
  if (uncleanEpoch <= store.uncleanEpoch) return [];
  return [...queues().map(markLoss), { kind: 'election', uncleanEpoch }];
}

/**
 * Whether the queue may have read a topic before its progress was lost. Kafka's share consumers name their own
 * topics, so only one that has been added to the queue's settings since then counts as new.
 */
export function mayHaveLostProgress(
  store: ShareStore,
  { queueId, settings }: QueueImage,
  { topic, topicId }: TopicRef,
): boolean {
  const loss = store.losses.get(queueId);
  if (loss === undefined || loss.resetTopicIds.includes(topicId)) return false;
  return loss.topics.includes(topic) || !settings.topics.includes(topic);
}

/** An operator who deletes a queue's progress in a topic wants it to start there as a new queue would. */
export function exemptTopic(store: ShareStore, share: string): QueueRecord[] {
  const { queueId, topicId } = parseShareKey(share);
  const loss = store.losses.get(queueId);
  if (loss === undefined || loss.resetTopicIds.includes(topicId)) return [];
  const resetTopicIds = [...loss.resetTopicIds, topicId];
  return [{ kind: 'loss', queueId, loss: { ...loss, resetTopicIds } }];
}

/**
 * Whether records that were written after the loss describe the whole share partition. An older version of a
 * block lacks the jobs that were scanned since, which would count as finished.
 */
export function isUnaffected(
  store: ShareStore,
  share: string,
  isCertain: (record: QueueRecord) => boolean,
): boolean {
  const head = store.heads.get(share);
  if (head?.position === undefined || !isCertain({ kind: 'head', share, head })) return false;
  const { startOffset, scanOffset } = head.position;
  if (startOffset === scanOffset) return true;
  for (let block = blockOf(startOffset); block <= blockOf(scanOffset - 1); block++)
    if (!isCertain({ kind: 'block', share, block, value: Buffer.alloc(0) })) return false;
  return true;
}
