/** A broker has started anew, and no controller has told it anything since. */
import { expect, it } from 'vitest';
import { rejection } from '../../client/support/rejection.ts';
import { runningCluster } from './calm-cluster.ts';

it('it does not describe a cluster in which no partition is offline', async () => {
  const { world, cluster, client } = await runningCluster(['controller', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  for (const node of cluster.nodes) node.kill();
  cluster.node(2)?.start();
  const refusal = await run(rejection(client.admin.describeCluster({ timeoutMs: 3_000 })));
  expect(refusal).toMatchObject({ code: 'CONTROLLER_NOT_AVAILABLE' });
  cluster.node(1)?.start();
  expect(await run(client.admin.describeCluster())).toMatchObject({ partitions: 1 });
});
