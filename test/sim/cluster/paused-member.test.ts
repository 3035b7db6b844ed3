/** The process of a member stands still, for longer than a broker keeps a connection that does not answer. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import type { ReadRecord } from '../../../client/reader/read-record.ts';
import type { VirtualClock } from '../../support/runtime/virtual-clock.ts';
import { startCluster } from '../scenarios/setup.ts';

it('a member keeps its partitions for its whole session, and no longer', async () => {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  const run = <Result>(work: Promise<Result>) => time.complete(work, 30_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  await run(client.producer().send({ topic: 't', value: 'a' }));
  const machine = cluster.clientRuntime('m');
  const clock = machine.clock as VirtualClock;
  const own = await run(openClient(machine, { brokers: cluster.addresses }));
  const options = {
    group: 'g',
    topics: ['t'],
    from: 'earliest',
    sessionTimeoutMs: 25_000,
  } as const;
  const member = own.consumer(options);
  const first = await run(member[Symbol.asyncIterator]().next());
  const other = client.consumer(options);
  void other.run(() => undefined);
  await time.advance(1_000);

  clock.pause();
  await time.advance(20_000);
  expect(other.assignment).toEqual([]);
  clock.resume();
  await run(member.commit(first.value as ReadRecord));

  await time.advance(1_000);
  clock.pause();
  await time.advance(26_000);
  expect(other.assignment).toEqual([{ topic: 't', partition: 0 }]);
});
