import { HighwaterError } from '../../../proto/model/errors.ts';
import { failureToError } from '../../../proto/model/failure.ts';
import type { NodeId, PartitionNumber, TopicId } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { topicState } from '../../../proto/model/settings/topic-state.ts';
import { type WaitOptions, waitUntil } from '../../../proto/runtime/wait-until.ts';
import { type HostedPartitions, highWatermarkUnknown, noTopicId } from '../hosted-partitions.ts';
import { refuseIfClosed, refuseOtherGuard } from '../produce/closed-topics.ts';

export interface DeleteRecordsRequest {
  readonly topic: string;
  /** If set, guards against a topic that was deleted and recreated under the same name. */
  readonly topicId?: TopicId | undefined;
  /** If set, the topic must have this `guard.lock`. */
  readonly topicGuard?: string | undefined;
  readonly partition: PartitionNumber;
  readonly beforeOffset: Offset | 'high-watermark';
}

/** Followers' log start offsets change without notification. */
const pollMs = 10;
/** So does the last stable offset, when a replica has rebuilt the state of its transactions. */
const markerPollMs = 250;

/**
 * Deletes records on the leader, which passes the new log start offset to its followers. It
 * resolves only when no replica that could be elected still has them, since deletion may be a legal
 * duty.
 */
export async function deleteRecords(
  partitions: HostedPartitions,
  request: DeleteRecordsRequest,
  wait: Pick<WaitOptions, 'clock' | 'deadlineMs' | 'signal'>,
): Promise<{ logStartOffset: Offset }> {
  const { replica, leadership, topic } = findLeader(partitions, request, 'delete');
  // Only the mirror deletes from a mirror, or a group could lack its records after the promotion.
  const isForeign =
    request.topicGuard === undefined && topicState(topic.settings.guardLock).kind === 'mirroring';
  const refusal = isForeign
    ? refuseIfClosed(topic.name, topic.settings.guardLock)
    : refuseOtherGuard(request.topicGuard, topic.settings.guardLock);
  if (refusal !== undefined) throw failureToError(refusal);
  const subscribe = (wake: () => void) => replica.reader.onceChanged(wake);
  const waitAsLeader = (condition: () => boolean): Promise<boolean> =>
    waitUntil(
      () => {
        if (replica.leadership?.epoch === leadership.epoch) return condition();
        const message = `the leader of ${request.topic}/${request.partition} changed; retry the request`;
        throw new HighwaterError('NOT_LEADER', message);
      },
      { ...wait, pollMs: markerPollMs, subscribe },
    );
  const beforeOffset =
    request.beforeOffset === 'high-watermark' ? replica.reader.latestOffset : request.beforeOffset;
  if (beforeOffset === undefined) throw highWatermarkUnknown();
  const { highWatermark } = replica;
  if (beforeOffset > highWatermark) {
    // The previous leader may have acknowledged records up to the start of this epoch.
    if (beforeOffset <= leadership.epochStart) throw highWatermarkUnknown();
    const message = `cannot delete records before offset ${beforeOffset}: the high watermark is ${highWatermark}`;
    throw new HighwaterError('OFFSET_OUT_OF_RANGE', message, { details: { highWatermark } });
  }
  // A rebuilt replica learns of open transactions only from their batches. A commit is acknowledged
  // before its marker is written, so the transaction may already have ended for the client.
  if (!(await waitAsLeader(() => replica.reader.lastStableOffset >= beforeOffset))) {
    const { lastStableOffset } = replica.reader;
    const message = `cannot delete records before offset ${beforeOffset} until the transaction at offset ${lastStableOffset} has ended`;
    throw new HighwaterError('CONCURRENT_TRANSACTIONS', message, { details: { lastStableOffset } });
  }
  // The bucket goes first: a local record may be deleted only if it is uploaded or deleted there.
  const { remote } = replica.reader;
  if (remote !== undefined) await remote.deleteRecords(beforeOffset, { ...wait, pollMs });
  const localStart = await replica.retention.deleteRecords(beforeOffset);
  let starts = new Map<NodeId, number>();
  const isDeletedEverywhere = (): boolean => {
    if (replica.leadership?.epoch !== leadership.epoch) {
      const message =
        'the leader changed before all electable replicas had deleted the records; retry the request';
      throw new HighwaterError('LEADERSHIP_LOST', message);
    }
    starts = replica.status.electableLogStarts();
    return Math.min(...starts.values()) >= beforeOffset;
  };
  if (await waitUntil(isDeletedEverywhere, { ...wait, pollMs, subscribe })) {
    // Another deletion may have gone further on the leader than on the followers.
    return {
      logStartOffset: offset(
        Math.min(localStart, replica.reader.logStartOffset, ...starts.values()),
      ),
    };
  }
  const missing = [...starts].filter(([, start]) => start < beforeOffset).map(([node]) => node);
  const message = `the leader deleted the records before offset ${beforeOffset}, but broker ${missing.join(', ')} did not confirm in time`;
  throw new HighwaterError('ACK_TIMEOUT', message, { details: { missing: missing.join(',') } });
}

/** Throws unless this broker leads the partition. `verb` says what the caller does to its records. */
export function findLeader(
  partitions: HostedPartitions,
  { topic, topicId, partition }: Omit<DeleteRecordsRequest, 'beforeOffset'>,
  verb: string,
) {
  const ref = { topicId: noTopicId, topic, partition };
  const found = partitions.find(ref);
  if (found.kind === 'failed') throw failureToError(found.failure);
  if (topicId !== undefined && topicId !== found.topic.topicId) {
    const message = `topic "${topic}" has ID ${found.topic.topicId}, but the request expected ${topicId}; it may have been deleted and recreated`;
    throw new HighwaterError('UNKNOWN_TOPIC', message);
  }
  const { leadership } = found.replica;
  if (leadership !== undefined) return { ...found, leadership };
  const message = `only the leader of ${topic}/${partition} can ${verb} its records`;
  throw new HighwaterError('NOT_LEADER', message, { details: partitions.leaderHint(ref) });
}
