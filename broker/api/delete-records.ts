/**
 * Deletes records at the leader, which tells its followers to do the same. It is answered once nobody who may
 * lead next has them any more: who deletes for reasons of law relies on the answer.
 */
import type {
  DeleteRecordsRequest,
  DeleteRecordsResponse,
} from '../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { type LeaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';
import { errorOf, watermarkUnknown } from './failure.ts';
import { type HostedPartitions, noTopicId } from './hosted.ts';
import { watchMoves } from './watch-moves.ts';

/** What followers have deleted moves without the watermark: it is looked at this often. */
const lookMs = 10;

export async function deleteRecords(
  partitions: HostedPartitions,
  request: DeleteRecordsRequest,
  {
    clock,
    deadlineMs,
    signal,
  }: { readonly clock: Clock; readonly deadlineMs: number; readonly signal?: AbortSignal },
): Promise<DeleteRecordsResponse> {
  // Before the caller gives up: he has to be told that the records may be gone.
  const giveUpMs = clock.now() + deadlineMs * 0.9;
  const { topic, topicId, partition, beforeOffset } = request;
  const name = { topicId: noTopicId, topic, partition };
  const found = partitions.find(name);
  if (found.kind === 'failed') throw errorOf(found.failure);
  if (topicId !== undefined && topicId !== found.topic.topicId)
    throw new HighwaterError('UNKNOWN_TOPIC', `${topic} is another topic here than was meant`);
  const { replica } = found;
  const { role } = replica.state;
  if (role.kind !== 'leader') {
    const facts = partitions.leaderFacts(name);
    const text = 'records are deleted at the leader of the partition';
    throw new HighwaterError('NOT_LEADER', text, { facts });
  }
  const { watermark } = replica;
  if (beforeOffset > watermark) {
    // The leader before it may have acknowledged that much.
    if (beforeOffset <= role.epochStart) throw watermarkUnknown();
    throw new HighwaterError(
      'OFFSET_OUT_OF_RANGE',
      `offset ${beforeOffset}: expected at most the watermark ${watermark}`,
      { facts: { highWatermark: watermark } },
    );
  }
  const logStartOffset = await replica.deleteRecords(beforeOffset);
  for (;;) {
    signal?.throwIfAborted();
    const starts = startsOfSuccessors(replica, role.epoch);
    const missing = [...starts].filter(([, start]) => start < beforeOffset).map(([node]) => node);
    // Another deletion may have gone further here, and not there.
    if (missing.length === 0)
      return { logStartOffset: offset(Math.min(logStartOffset, ...starts.values())) };
    const leftMs = giveUpMs - clock.now();
    if (leftMs <= 0) throw notEverywhere(beforeOffset, missing);
    await watchMoves([replica], clock, Math.min(leftMs, lookMs)).over;
  }
}

/** Who may be elected next, and up to where each is known to have deleted. */
function startsOfSuccessors(replica: PartitionDriver, epoch: LeaderEpoch): Map<NodeId, number> {
  const { role, self, metadata } = replica.state;
  if (role.kind !== 'leader' || role.epoch !== epoch) {
    const text = 'the leader changed before each replica in sync had deleted the records';
    throw new HighwaterError('LEADERSHIP_LOST', text);
  }
  const { committed, pending, followers } = role;
  const minimum = metadata?.settings.minInsyncReplicas ?? 1;
  // Who was removed from a set below the minimum stays eligible (rule B3.7), and is not known here.
  const isBelow = committed.isr.length < minimum;
  const all = metadata?.replicas.map(({ nodeId }) => nodeId) ?? [];
  const eligible = isBelow ? all : (pending?.maximalIsr ?? committed.isr);
  // Who has left the in-sync set may still have to win, for what it has of `semi-sync` (rule 6.5).
  const others = [...eligible, ...committed.semiSyncMembers].filter((node) => node !== self);
  return new Map(others.map((node) => [node, followers.get(node)?.logStart ?? 0]));
}

function notEverywhere(before: Offset, missing: readonly NodeId[]): HighwaterError {
  const text = `records before ${before} are deleted here, but not known to be at node ${missing.join(', ')}`;
  return new HighwaterError('ACK_TIMEOUT', text, { facts: { missing: missing.join(',') } });
}
