/** The scenario of a cluster at a retired feature level, shared by a test and a mutant. */
import { ok, strictEqual } from 'node:assert';
import { finalizeIfRetired } from '../../golden/retired-level.ts';
import { connectClient, createCluster } from './setup.ts';

/** Afterwards both nodes replay the metadata from its start, and so pass through level 1. */
export async function expectRefusalUntilFinalized(): Promise<void> {
  const { world, cluster } = createCluster(['controller', 'broker'], { initialFeatureLevel: 1 });
  const run = <Value>(work: Promise<Value>) => world.time.complete(work, 30_000);
  const [controller, broker] = cluster.nodes;
  ok(controller && broker);
  controller.start();
  await world.time.advance(2_000);
  ok(world.reached.has('node-failed UNSUPPORTED_VERSION'), 'B4.24 a controller ran at level 1');
  controller.kill();

  await run(finalizeIfRetired(controller.storage.mount(world.time.clock), '/data'));
  for (const node of cluster.nodes) node.start();
  await world.time.advance(3_000);
  strictEqual(controller.failure ?? broker.failure, undefined);
  const { admin } = await run(connectClient(cluster));
  strictEqual((await run(admin.health())).status, 'healthy');
  strictEqual((await run(admin.describeCluster())).featureLevel, 2);
  const { digest } = cluster.image.history;
  ok(digest !== 0 && broker.running?.broker?.image.history.digest === digest);
}
