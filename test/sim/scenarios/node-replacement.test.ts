import { describe, expect, it } from 'vitest';
import { peerKey } from '../../../proto/link/dial-scheduler.ts';
import { clusterHealthCommand } from '../../../tools/cli/commands/cluster-health.ts';
import { clusterReplaceCommand } from '../../../tools/cli/commands/cluster-replace.ts';
import { clusterSpreadCommand } from '../../../tools/cli/commands/cluster-spread.ts';
import type { Command } from '../../../tools/lib/command-line/command.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { startCluster } from './setup.ts';

const both = 'broker,controller';

async function clusterWith(roles: ClusterSwarm['roles'], replicas: readonly number[]) {
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 90_000);
  await run(client.admin.createTopic({ name: 't', assignment: [replicas] }));
  await run(client.producer().send({ topic: 't', value: 'v' }));
  let commands = 0;
  const operator = {
    addresses: [...cluster.addresses],
    clientRuntime: () => cluster.clientRuntime(`operator-${commands++}`),
    run,
  };
  return {
    cluster,
    runCli: (command: Command, line: string) => runSimulated(operator, command, line),
    removeVoter: (id: number) => run(client.admin.removeVoter(id)),
    /** Ends a node, and starts it again with `settings` once it is fenced. */
    restart: async (
      id: number,
      end: 'kill' | 'loseDisk',
      settings: Record<string, string> = {},
    ) => {
      const node = cluster.node(id);
      node?.[end]();
      await world.time.advance(3_000);
      for (const [name, value] of Object.entries(settings)) node?.overrides.set(name, value);
      node?.start();
    },
  };
}

describe('cluster replace', { tags: 'slow' }, () => {
  it.each([
    ['a broker and controller', [both, both, both], [1, 2, 3]],
    ['a controller', ['controller', both, both], [2, 3]],
    ['a broker', ['broker', both, both], [1, 2, 3]],
  ] as const)(
    'restores %s that returns with an empty volume, and can be repeated',
    async (_, roles, replicas) => {
      const { cluster, runCli, restart } = await clusterWith(roles, replicas);
      const voters = cluster.image.voters.length;
      await restart(1, 'loseDisk');
      expect(await runCli(clusterReplaceCommand, '1')).toMatchObject({ code: 0 });
      expect(cluster.isFullyReplicated).toBe(true);
      expect(await runCli(clusterReplaceCommand, '1')).toMatchObject({ code: 0 });
      expect(await runCli(clusterHealthCommand, '--json')).toMatchObject({ code: 0 });
      expect(cluster.image.voters).toHaveLength(voters);
    },
  );

  it.each([
    ['brokers and controllers', [both, both, both], [1, 2, 3]],
    ['controllers', [both, 'controller', 'controller'], [1]],
  ] as const)(
    'keeps the quorum when two disks of %s are replaced in turn, paced by readiness',
    async (_, roles, replicas) => {
      const { cluster, runCli, restart } = await clusterWith(roles, replicas);
      const { time } = cluster.world;
      const unready = () =>
        cluster.nodes
          .filter(({ running }) => running?.readiness.isReady !== true)
          .map(({ id }) => id);
      for (const id of [3, 2]) {
        await restart(id, 'loseDisk');
        await time.advance(5_000);
        expect(unready()).toEqual([id]);
        const command = `"highwater cluster replace ${id}"`;
        expect(cluster.node(id)?.running?.readiness.reasons).toEqual([
          expect.stringContaining(command),
        ]);
        expect((await runCli(clusterHealthCommand, '')).out).toContain(command);
        expect(await runCli(clusterReplaceCommand, String(id))).toMatchObject({ code: 0 });
        await time.runUntil(() => unready().length === 0, 5_000);
      }
      expect(await runCli(clusterHealthCommand, '')).toMatchObject({ code: 0 });
      cluster.node(2)?.kill();
      cluster.node(3)?.kill();
      await time.advance(5_000);
      expect(unready()).toEqual([2, 3]);
    },
  );

  it('is not healthy after a replacement that stopped halfway', async () => {
    const { runCli, restart, removeVoter } = await clusterWith([both, both, both], [1, 2, 3]);
    await removeVoter(3);
    await restart(3, 'loseDisk');
    const { out } = await runCli(clusterHealthCommand, '--wait --wait-timeout 3000');
    expect(out).toContain('"highwater cluster voters add 3"');
  });

  it('needs no edit of quorum on other nodes, even after every voter has a new address', async () => {
    const { cluster, runCli, restart } = await clusterWith([both, both, both, 'broker'], [1, 2, 3]);
    for (const id of [1, 2, 3]) {
      const quorum = cluster.image.voters.map(peerKey).join();
      await restart(id, 'loseDisk', { quorum, 'peer-listen': `host-${id}:7000` });
      expect(await runCli(clusterReplaceCommand, String(id))).toMatchObject({ code: 0 });
    }
    for (const id of [4, 1]) await restart(id, 'kill');
    expect(await runCli(clusterHealthCommand, '--wait')).toMatchObject({ code: 0 });
    expect(cluster.image.voters.map(({ port }) => port)).toEqual([7000, 7000, 7000]);
  });

  it('keeps the voter if no replacement appears, and rejects an unknown node', async () => {
    const { cluster, runCli } = await clusterWith([both, both, both], [1, 2, 3]);
    cluster.node(3)?.kill();
    const { code, err } = await runCli(clusterReplaceCommand, '3 --wait-timeout 5000');
    expect(code).not.toBe(0);
    expect(err).toContain('start its replacement with node-id 3');
    expect(cluster.image.voters).toHaveLength(3);
    expect((await runCli(clusterReplaceCommand, '9')).err).toContain(
      'neither a broker nor a voter',
    );
  });

  it('fails with advice if the dead node had the only replica', async () => {
    const { runCli, restart } = await clusterWith([both, 'broker'], [2]);
    await restart(2, 'loseDisk');
    const { code, err } = await runCli(clusterReplaceCommand, '2');
    expect(err).toContain('cluster elect t/0 --dry-run');
    expect(code).toBe(1);
  });
});

describe('brokers that are rescheduled onto one machine', { tags: 'slow' }, () => {
  it('keep serving, and show in health until cluster spread separates their replicas', async () => {
    const { cluster, runCli, restart } = await clusterWith([both, 'broker', 'broker'], [2, 3]);
    for (const id of [2, 3]) await restart(id, 'kill', { machine: 'shared' });
    const { out } = await runCli(clusterHealthCommand, '--wait --wait-timeout 3000');
    expect(out).toContain('1 partition is stored twice on one machine');
    expect(cluster.isFullyReplicated).toBe(true);
    expect(await runCli(clusterSpreadCommand, '--json')).toMatchObject({ code: 0 });
    expect(await runCli(clusterHealthCommand, '--json')).toMatchObject({ code: 0 });
  });
});
