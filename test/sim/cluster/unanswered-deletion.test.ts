/** Records are deleted, the answer is lost, and the deletion cannot be made again. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { rejection } from '../../client/support/rejection.ts';
import { startCluster } from '../scenarios/setup.ts';

it('it is not called unwritten because the next attempt is refused', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
  const other = await run(openClient(cluster.clientRuntime('d'), { brokers: cluster.addresses }));
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  await run(client.producer().send({ topic: 't', value: 'v' }));

  cluster.rpc.hold('host-2', 'c');
  const refusal = rejection(client.admin.deleteRecords({ topic: 't', partition: 0, before: 1n }));
  await world.time.advance(11_000);
  expect([...(cluster.brokers[0]?.replicas ?? [])].map(({ log }) => log.startOffset)).toContain(1);
  await run(other.admin.deleteTopic('t'));
  cluster.rpc.release('host-2', 'c');
  expect(await run(refusal)).toMatchObject({ code: 'UNKNOWN_TOPIC', outcome: 'maybe-written' });
});
