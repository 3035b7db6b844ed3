import { describe, expect, it } from 'vitest';
import { clusterReassignCommand } from '../../../tools/cli/commands/cluster.ts';
import { topicAlterCommand } from '../../../tools/cli/commands/topic.ts';
import type { Command } from '../../../tools/lib/command-line/command.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import type { DamageScene } from '../damage/scene.ts';
import { damagerOf } from './damaged-batches.ts';
import {
  expectLossRemembered,
  expectRemovalHeldUntilRepair,
  expectRepairBeforeRemoval,
  expectReplacementStillHeld,
  expectReplicas,
  expectScrubContinued,
  holdRemoval,
  reassign,
  restart,
  target,
  withLostRecord,
  withoutScrub,
} from './known-damage.ts';

function runCli({ cluster, run }: DamageScene, command: Command, line: string) {
  const clientRuntime = () => cluster.clientRuntime(line);
  return runSimulated({ addresses: [...cluster.addresses], clientRuntime, run }, command, line);
}

function scrubbedBytes({ brokers }: DamageScene): number {
  const counts = brokers.map((node) => node.running?.broker?.replicaManager?.maintenance.counts);
  return counts.reduce((sum, each) => sum + (each?.scrubbedBytes ?? 0), 0);
}

describe('a reassignment that only removes replicas', { tags: 'slow' }, () => {
  it.each(['leader', 'follower'] as const)(
    'first repairs the undetected damage of the %s that remains',
    expectRepairBeforeRemoval,
  );

  it(
    'waits across a restart until a replica has supplied the damaged batch',
    expectRemovalHeldUntilRepair,
  );

  it('keeps waiting when another target replaces it', expectReplacementStillHeld);

  it('can be cancelled while it waits', async () => {
    const scene = await holdRemoval();
    await reassign(scene, []);
    expect(await scene.run(scene.client.admin.listReassignments())).toEqual([]);
    scene.brokers[2].start();
    await scene.expectRepaired();
    await scene.expectRecords();
  });

  it('fails "topic alter" with the command that forces it', async () => {
    const scene = await withoutScrub();
    for (const node of scene.brokers) damagerOf(scene, node)(20);
    const held = await runCli(scene, topicAlterCommand, 't --replication-factor 1');
    expect(held.code).toBe(1);
    expect(held.err).not.toContain('already being reassigned');
    expect(held.err).toContain('"highwater cluster reassign TOPIC/PARTITION --cancel"');
    expectReplicas(scene, scene.brokers);
    const [, line = ''] = /"highwater cluster reassign (t\/0 \d --force)"/.exec(held.err) ?? [];
    expect((await runCli(scene, clusterReassignCommand, line)).code).toBe(0);
    expect(scene.state('t')?.replicas).toHaveLength(1);
  });

  it('goes on once the lost records have been deleted', async () => {
    const scene = await holdRemoval();
    const [leader] = scene.brokers;
    await scene.run(scene.client.admin.deleteRecords({ ...target, before: 21n }));
    await scene.time.advance(5_000);
    expectReplicas(scene, [leader]);
  });

  it('reads at the rate of a reassignment, and shows its progress', async () => {
    const scene = await withoutScrub({ 'reassignment-bytes-per-second': '1000' });
    await reassign(scene, [scene.brokers[0]]);
    const [move] = await scene.run(scene.client.admin.listReassignments());
    expect(move?.verifiedShare).toBeCloseTo(1 / 3, 1);
    await scene.time.advance(20_000);
    expectReplicas(scene, [scene.brokers[0]]);
  });

  it('reads nothing if it drops a dead replica', async () => {
    const scene = await withoutScrub();
    const [first, second, dead] = scene.brokers;
    dead.kill();
    await scene.time.advance(3_000);
    await reassign(scene, [first, second]);
    expectReplicas(scene, [first, second]);
    expect(scrubbedBytes(scene)).toBe(0);
  });
});

it('moves a replica without verifying another', { tags: 'slow' }, async () => {
  const scene = await withoutScrub();
  const [first, second] = scene.brokers;
  await reassign(scene, [first], true);
  await reassign(scene, [second]);
  expectReplicas(scene, [second]);
  expect(scrubbedBytes(scene)).toBe(0);
});

describe('a broker that restarts', { tags: 'slow' }, () => {
  const ways = ['shutdown', 'power loss'] as const;
  it.each(ways)('still reports lost records after a %s', expectLossRemembered);

  it.each(ways)('continues its scrub after a %s', expectScrubContinued);

  it('no longer reports lost records that were deleted', async () => {
    const scene = await withLostRecord();
    await scene.run(scene.client.admin.deleteRecords({ ...target, before: 21n }));
    await restart(scene, scene.brokers[0]);
    await scene.time.advance(2_000);
    expect((await scene.run(scene.client.admin.health())).problems).toEqual([]);
  });
});
