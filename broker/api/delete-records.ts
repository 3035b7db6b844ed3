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
import type { Partition } from '../replication/partition.ts';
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
  const { leadership } = replica;
  if (leadership === undefined) {
    const facts = partitions.leaderFacts(name);
    const text = 'records are deleted at the leader of the partition';
    throw new HighwaterError('NOT_LEADER', text, { facts });
  }
  const { highWatermark: watermark } = replica;
  if (beforeOffset > watermark) {
    // The leader before it may have acknowledged that much.
    if (beforeOffset <= leadership.epochStart) throw watermarkUnknown();
    throw new HighwaterError(
      'OFFSET_OUT_OF_RANGE',
      `offset ${beforeOffset}: expected at most the watermark ${watermark}`,
      { facts: { highWatermark: watermark } },
    );
  }
  const logStartOffset = await replica.deleteRecords(beforeOffset);
  for (;;) {
    signal?.throwIfAborted();
    const starts = startsOfSuccessors(replica, leadership.epoch);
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
function startsOfSuccessors(replica: Partition, epoch: LeaderEpoch): Map<NodeId, number> {
  if (replica.leadership?.epoch !== epoch) {
    const text = 'the leader changed before each replica in sync had deleted the records';
    throw new HighwaterError('LEADERSHIP_LOST', text);
  }
  return replica.electableLogStarts();
}

function notEverywhere(before: Offset, missing: readonly NodeId[]): HighwaterError {
  const text = `records before ${before} are deleted here, but not known to be at node ${missing.join(', ')}`;
  return new HighwaterError('ACK_TIMEOUT', text, { facts: { missing: missing.join(',') } });
}
