/** A leader that was replaced and has not heard tells where the log ended: an offset behind that is not beyond it. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { valuesOf } from '../../client/support/records.ts';
import { startCluster } from '../scenarios/setup.ts';

/** Such a leader has the first of four records, and a client reaches no other broker for another half second. */
async function withDeposedLeader() {
  const roles = ['controller', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  const open = (host: string) =>
    run(openClient(cluster.clientRuntime(`c-${host}`), { brokers: [`${host}:9092`] }));
  const config = { 'min.insync.replicas': '1' };
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3]], config }));
  await run(client.producer().send({ topic: 't', value: 'a' }));
  const behind = await open('host-2');
  cluster.rpc.hold('c-host-2', 'host-3');
  for (const other of [1, 3]) world.network.cutBoth(nodeId(2), nodeId(other));
  await world.time.advance(1_500);
  const producer = (await open('host-3')).producer();
  for (const value of ['b', 'c', 'd']) await run(producer.send({ topic: 't', value }));
  world.time.clock.after(500, () => cluster.rpc.release('c-host-2', 'host-3'));
  return { run, behind };
}

it('a bounded read begins there, and not anew', async () => {
  const { run, behind } = await withDeposedLeader();
  const from = { offset: 2n };
  const reader = behind.reader({ topic: 't', from, follow: false, onOutOfRange: 'earliest' });
  expect(await run(valuesOf(reader))).toEqual(['c', 'd']);
});

it('a group is reset to it', async () => {
  const { run, behind } = await withDeposedLeader();
  const reset = behind.groups.reset('g', { topic: 't', to: { offset: 2n }, dryRun: true });
  expect(await run(reset)).toHaveLength(1);
});
