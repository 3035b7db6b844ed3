/** Scenarios in which restarts and reassignments meet damaged batches, shared by tests and mutants. */
import { deepStrictEqual, match, ok, strictEqual } from 'node:assert';
import { Session } from '../../../client/session.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { type DamageScene, startDamageScene } from '../damage/scene.ts';
import { damagerOf, record } from './damaged-batches.ts';

export const target = { topic: 't', partition: 0 };

/** Topic `t` has 40 batches in three segments. Nothing finds damage unless it reads the batch. */
export async function withoutScrub(settings: Record<string, string> = {}): Promise<DamageScene> {
  const scene = await startDamageScene(
    { t: { 'segment.bytes': '8192' } },
    { settings: { 'scrub-bytes-per-second': '0', ...settings } },
  );
  for (let at = 0; at < 40; at++) await scene.send('t', record(at));
  // Batches in a broker's memory would count as intact copies.
  await scene.stopBrokers();
  for (const node of scene.brokers) node.start();
  await scene.expectRepaired();
  const [{ id: leader }] = scene.brokers;
  if (scene.state('t')?.leader !== leader)
    await scene.run(scene.client.admin.electLeader(target, { leader }));
  await scene.time.advance(1_000);
  return scene;
}

export async function reassign(
  { client, run, time }: DamageScene,
  nodes: readonly SimNode[],
  force = false,
): Promise<void> {
  const replicas = nodes.map(({ id }) => id);
  await run(client.admin.reassignPartition(target, replicas, { force }));
  await time.advance(10_000);
}

export function expectReplicas(scene: DamageScene, nodes: readonly SimNode[]): void {
  deepStrictEqual(
    scene.state('t')?.replicas,
    nodes.map(({ id }) => id),
  );
}

/** Returns once the node serves again. */
export async function restart(
  { run, time }: DamageScene,
  node: SimNode,
  how: 'shutdown' | 'power loss' = 'shutdown',
): Promise<void> {
  if (how === 'shutdown') await run(node.running?.stop() ?? Promise.resolve());
  node.losePower();
  node.start();
  ok(await time.runUntil(() => node.running?.broker?.isInTouch === true, 30_000));
}

/** Restarts the node, so that it reads from its disk, and counts the records. */
async function expectAllRecords(scene: DamageScene, node: SimNode): Promise<void> {
  await restart(scene, node);
  const reader = scene.client.reader({ topic: 't', follow: false, session: new Session() });
  strictEqual((await scene.run(Array.fromAsync(reader))).length, 40);
}

/** The one replica that remains has damage that nothing has found. */
export async function expectRepairBeforeRemoval(kept: 'leader' | 'follower'): Promise<void> {
  const scene = await withoutScrub();
  const node = scene.brokers[kept === 'leader' ? 0 : 1];
  const damage = damagerOf(scene, node);
  for (const at of [3, 7, 20, 39]) damage(at);
  await reassign(scene, [node]);
  expectReplicas(scene, [node]);
  await expectAllRecords(scene, node);
}

/** Reduces the topic to its leader while the only other replica with an intact batch is down. */
export async function holdRemoval(): Promise<DamageScene> {
  const scene = await withoutScrub();
  const [leader, alsoDamaged, intact] = scene.brokers;
  for (const node of [leader, alsoDamaged]) damagerOf(scene, node)(20);
  intact.kill();
  await scene.time.advance(3_000);
  await reassign(scene, [leader]);
  expectReplicas(scene, scene.brokers);
  return scene;
}

export async function expectRemovalHeldUntilRepair(): Promise<void> {
  const scene = await holdRemoval();
  const [leader, , intact] = scene.brokers;
  await restart(scene, leader);
  await scene.time.advance(10_000);
  expectReplicas(scene, scene.brokers);
  intact.start();
  await scene.time.advance(10_000);
  expectReplicas(scene, [leader]);
  await expectAllRecords(scene, leader);
}

/** A new target must not release the replica that has left the ISR while the first one waits. */
export async function expectReplacementStillHeld(): Promise<void> {
  const scene = await holdRemoval();
  const [leader, alsoDamaged, intact] = scene.brokers;
  await reassign(scene, [leader, alsoDamaged]);
  expectReplicas(scene, scene.brokers);
  intact.start();
  await scene.time.advance(10_000);
  expectReplicas(scene, [leader, alsoDamaged]);
  await expectAllRecords(scene, leader);
}

/** Leaves one replica, which has lost offset 20 and has reported that. */
export async function withLostRecord(): Promise<DamageScene> {
  const scene = await withoutScrub();
  const [node] = scene.brokers;
  for (const each of scene.brokers) damagerOf(scene, each)(20);
  await reassign(scene, [node]);
  await reassign(scene, [node], true);
  expectReplicas(scene, [node]);
  return scene;
}

export async function expectLossRemembered(how: 'shutdown' | 'power loss'): Promise<void> {
  const scene = await withLostRecord();
  // This takes a checkpoint, so that recovery does not read the damaged batch.
  await scene.time.advance(20_000);
  await restart(scene, scene.brokers[0], how);
  for (const waitMs of [500, 60_000]) {
    await scene.time.advance(waitMs);
    const { problems } = await scene.run(scene.client.admin.health());
    match(problems.join(), /offset 20 of t\/0/);
  }
}

/** The node restarts more often than a whole scrub would take. */
export async function expectScrubContinued(how: 'shutdown' | 'power loss'): Promise<void> {
  const config = { 'segment.bytes': '8192' };
  const scene = await startDamageScene(
    { s: config, t: config },
    { settings: { 'scrub-bytes-per-second': '16384' } },
  );
  for (const topic of ['s', 't'])
    for (let at = 0; at < 200; at++) await scene.send(topic, record(at, 7_000));
  const [node] = scene.brokers;
  await scene.time.advance(20_000);
  await restart(scene, node);
  for (const topic of ['s', 't']) damagerOf(scene, node, topic)(190);
  // Each log takes about 90 s.
  for (let round = 0; round < 5; round++) {
    await scene.time.advance(70_000);
    await restart(scene, node, how);
  }
  strictEqual(scene.world.reached.get('batches-repaired'), 2);
}
