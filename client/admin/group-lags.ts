/**
 * How far a group is behind where its coordinator holds no replica in sync and cannot tell: the leader of the
 * partition is asked, once. What it does not answer stays open.
 */

import type { OffsetQuery } from '../../proto/generated/highwater/v1/fetch.ts';
import type { GroupLag } from '../../proto/generated/highwater/v1/group.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import type { ClientContext } from '../client-context.ts';
import { failureToError } from '../errors.ts';
import { addressOf, leaderOf } from '../metadata/cluster-view.ts';
import { type WaitOptions, waitForCallback } from '../waiting.ts';

/** The same lags, with the records of all partitions whose leader answers in time. */
export async function completeLags(
  parts: ClientContext,
  lags: readonly GroupLag[],
  bounds: WaitOptions,
): Promise<readonly GroupLag[]> {
  const known = [...lags];
  const asked = lags.map(async (lag, at) => {
    if (lag.highWatermark === undefined) known[at] = await askLeader(parts, lag);
  });
  const answered = Promise.allSettled(asked);
  await waitForCallback(bounds, (end) => {
    void answered.then(end);
    return () => undefined;
  });
  return known;
}

async function askLeader({ metadata, offsets }: ClientContext, lag: GroupLag): Promise<GroupLag> {
  const { topicId, partition, committedOffset = 0 } = lag;
  const leader = leaderOf(metadata.view, topicId, partition);
  if (leader === undefined) return lag;
  const offsetAt = async (at: OffsetQuery['at']): Promise<Offset> => {
    const query = { topicId, topic: '', partition, at };
    const { position, failure } = await offsets.query(addressOf(leader.broker), query, {
      level: 'leader',
    });
    if (failure !== undefined) throw failureToError(failure);
    return position?.offset ?? offset(0);
  };
  const [start, highWatermark] = await Promise.all([
    offsetAt({ kind: 'earliest', value: true }),
    offsetAt({ kind: 'latest', value: true }),
  ]);
  const lagRecords = Math.max(0, highWatermark - Math.max(start, committedOffset));
  return { ...lag, highWatermark, lagRecords };
}
