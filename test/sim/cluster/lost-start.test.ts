/** A bounded read from a position that is at the end of the log, or behind it, since an unclean election. */
import { expect, it } from 'vitest';
import type { ReaderOptions } from '../../../client/reader/reader-options.ts';
import { startCluster } from '../scenarios/setup.ts';

/** Of five records in epoch 1 two are left, and the next leader has written so many behind them. */
async function cutLog(later: number) {
  const roles = ['controller', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time } = world;
  const [first, second] = cluster.brokers;
  if (first === undefined || second === undefined) throw new Error('there are two brokers');
  const producer = client.producer({ acks: 'all' });
  const write = async (records: number): Promise<void> => {
    for (let sent = 0; sent < records; sent++) await producer.send({ topic: 't', value: 'v' });
  };
  const cut = async (): Promise<void> => {
    const config = { 'min.insync.replicas': 1 };
    await client.admin.createTopic({ name: 't', assignment: [[first.id, second.id]], config });
    await write(2);
    second.kill();
    await write(3);
    first.kill();
    second.start();
    await world.sleep(2_000);
    await client.admin.elect({ topic: 't', partition: 0 }, { leader: second.id, unclean: true });
    await write(later);
  };
  await time.complete(cut(), 60_000);
  const count = async (options: Omit<ReaderOptions, 'topic'>): Promise<number> => {
    let records = 0;
    for await (const _ of client.reader({ topic: 't', follow: false, ...options })) records++;
    return records;
  };
  return (options: Omit<ReaderOptions, 'topic'>) => time.complete(count(options), 30_000);
}

it.each([
  ['shorter', 1],
  ['as long again', 3],
])('says that the position is lost where the log is %s', async (_, later) => {
  const read = await cutLog(later);
  const from = { offset: 5n, leaderEpoch: 1 };
  for (const level of ['session', 'any'] as const)
    for (const onOutOfRange of ['fail', 'latest'] as const)
      await expect(read({ from, level, onOutOfRange })).rejects.toMatchObject({
        code: 'POSITION_LOST',
        facts: { divergedAt: '2' },
      });
});

it('says no such thing of a position that was not cut off', async () => {
  const read = await cutLog(0);
  const from = { offset: 2n, leaderEpoch: 2 };
  expect(await read({ from, level: 'any' })).toBe(0);
  await expect(read({ from: { ...from, offset: 3n }, level: 'any' })).rejects.toMatchObject({
    code: 'OFFSET_OUT_OF_RANGE',
  });
});

it.each([4n, 5n])(
  'names the partition, and the session that wrote what is lost goes on where the histories part (from %i)',
  async (offset) => {
    const read = await cutLog(0);
    await expect(read({ from: { offset, leaderEpoch: 1 } })).rejects.toMatchObject({
      code: 'POSITION_LOST',
      message:
        't/0: The log was truncated and no longer contains this position. The log diverged at offset 2.',
      facts: { topic: 't', partition: '0', divergedAt: '2' },
    });
    expect(await read({ from: { offset: 2n, leaderEpoch: 1 } })).toBe(0);
  },
);
