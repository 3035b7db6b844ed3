import { expect, it } from 'vitest';
import type { CoordinatorClient } from '../../../client/consumer/coordinator-client.ts';
import { OffsetCommitter } from '../../../client/consumer/offset-committer.ts';
import { OwnedPartition } from '../../../client/consumer/owned-partition.ts';
import type { CommitOffsetsRequest } from '../../../proto/generated/highwater/v1/group.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { orders } from '../support/orders-cluster.ts';

it('a member lets go of very many partitions with their last commits before its session ends', async () => {
  let asked = 0;
  const coordinator = {
    commit: async ({ offsets }: CommitOffsetsRequest) => {
      asked++;
      return offsets.map(() => undefined);
    },
  } as unknown as CoordinatorClient;
  const identity = { group: 'billing', member: 'm', generation: 1 };
  const committer = new OffsetCommitter(coordinator, () => identity);
  const start = { offset: offset(0), epoch: undefined };
  const leaving = Array.from({ length: 40_000 }, async (_, at) => {
    const owned = new OwnedPartition(orders, at, 1, start);
    await committer.commit(owned, { offset: offset(1), leaderEpoch: leaderEpoch(1) });
    await committer.flush(owned.key);
  });
  await Promise.all(leaving);
  expect(asked).toBe(1);
});
