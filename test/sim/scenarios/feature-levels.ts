/** The scenario of a cluster at a retired feature level, shared by a test and a mutant. */
import { ok, strictEqual } from 'node:assert';
import { readCheckedFile, writeCheckedFile } from '../../../broker/storage/checked-file.ts';
import { finalizeIfRetired } from '../../formats/golden/retired-level.ts';
import { connectClient, createCluster } from './setup.ts';

/** Afterwards both nodes replay the metadata from its start, and so pass through level 1. */
export async function expectRefusalUntilFinalized(): Promise<void> {
  const { world, cluster } = createCluster(['controller', 'broker'], { initialFeatureLevel: 1 });
  const run = <Value>(work: Promise<Value>) => world.time.complete(work, 30_000);
  const [controller, broker] = cluster.nodes;
  ok(controller && broker);
  controller.start();
  await world.time.advance(2_000);
  ok(
    world.reached.has('node-failed UNSUPPORTED_VERSION'),
    'rule refuse-old-feature-levels: a controller ran at level 1',
  );
  controller.kill();

  // The broker is one that last ran at level 1, so its directory is in the old format.
  const fs = broker.disk.mount(world.time.clock);
  const identity = await run(
    readCheckedFile(controller.disk.mount(world.time.clock), '/data/identity'),
  );
  const old = { ...identity, format: 2, nodeId: broker.id, storageId: world.random.uuid() };
  await run(fs.makeDirectory('/data'));
  await run(writeCheckedFile(fs, { directory: '/data', name: 'identity' }, old));
  broker.start();
  await world.time.advance(5_000);
  strictEqual(
    await run(fs.stat('/data/logs')),
    undefined,
    'rule refuse-old-feature-levels: a broker opened its logs at level 1',
  );

  await run(finalizeIfRetired(controller.storage.mount(world.time.clock), '/data'));
  controller.start();
  await world.time.advance(5_000);
  strictEqual(controller.failure ?? broker.failure, undefined);
  const { admin } = await run(connectClient(cluster));
  strictEqual((await run(admin.health())).status, 'healthy');
  strictEqual((await run(admin.describeCluster())).featureLevel, 2);
  const { digest } = cluster.image.history;
  ok(digest !== 0 && broker.running?.broker?.image.history.digest === digest);
}
