/** A partition with too few replicas in sync, beside one that has enough, at the same leader. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';

async function withPartition0Alone() {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  await time.complete(
    client.admin.createTopic({
      name: 't',
      assignment: [
        [2, 3],
        [2, 4],
      ],
    }),
    10_000,
  );
  cluster.node(3)?.kill();
  await time.advance(3_000);
  return { time, cluster, client };
}

it('records without a key go to the other', async () => {
  const { time, client } = await withPartition0Alone();
  const producer = client.producer();
  for (let count = 0; count < 10; count++)
    expect(await time.complete(producer.send({ topic: 't' }), 500)).toMatchObject({ partition: 1 });
});

it('only a first attempt at semi-sync waits, with all in its request; a retry succeeds in the end', async () => {
  const { time, cluster, client } = await withPartition0Alone();
  const codes: string[] = [];
  const producer = client.producer({
    acks: 'semi-sync',
    onRetry: ({ error }) => void codes.push(error.code),
  });
  const sent = producer.send({ topic: 't', partition: 0 });
  await time.advance(35_000);
  const [first, ...later] = codes;
  expect(first).toBe('SEMI_SYNC_TIMEOUT');
  expect(new Set(later)).toEqual(new Set(['NOT_ENOUGH_REPLICAS_AFTER_APPEND']));
  cluster.node(3)?.start();
  expect(await time.complete(sent, 10_000)).toMatchObject({ offset: 0n });
});

it.each(['all', 'semi-sync'] as const)('a barrier at %s says who has the records', async (acks) => {
  const { time, client } = await withPartition0Alone();
  const producer = client.producer({ acks: 'leader' });
  await time.complete(producer.send({ topic: 't', partition: 0 }), 5_000);
  const levels = await time.complete(producer.barrier({ acks, timeoutMs: 2_000 }), 5_000);
  expect(levels).toMatchObject([{ isReached: false, storedBy: [2], isrSize: 1 }]);
});
