import { describe, expect, it } from 'vitest';
import { clusterDescribeCommand } from '../../../../tools/cli/commands/cluster.ts';
import { clusterHealthCommand } from '../../../../tools/cli/commands/cluster-health.ts';
import { clusterVotersCommand } from '../../../../tools/cli/commands/cluster-voters.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { runJson, runSimulated, runText } from '../../../client/support/run-command.ts';
import { simulatedNodes } from '../../../client/support/simulated-nodes.ts';

describe('highwater cluster health', () => {
  it('follows a cluster through a lost node, a lost quorum and recovery', {
    tags: 'slow',
  }, async () => {
    const nodes = await simulatedNodes([
      'broker,controller',
      'broker,controller',
      'broker,controller',
    ]);
    const { cluster, admin, time, run } = nodes;
    const health = (line = '') => runSimulated(nodes, clusterHealthCommand, line);
    await run(admin.createTopic({ name: 'orders' }));
    await run(admin.createTopic({ name: 'single', assignment: [[3]] }));
    expect(await health('--wait')).toMatchObject({ code: 0, out: 'The cluster is healthy.\n' });

    cluster.node(3)?.kill();
    await time.advance(5_000);
    expect((await runSimulated(nodes, clusterVotersCommand, '')).out).toMatch(
      / up .* up .* down /s,
    );
    expect(await health()).toMatchObject({ code: 5 });
    await run(admin.deleteTopic('single'));
    const unhealthy = await health('--wait --wait-timeout 1');
    expect(unhealthy.code).toBe(4);
    expect(unhealthy.out).toContain('1 partition is under-replicated.\n  Broker 3 is fenced.');

    cluster.node(2)?.kill();
    for (const command of [clusterHealthCommand, clusterVotersCommand, clusterDescribeCommand]) {
      const { code, out } = await runSimulated(nodes, command, '');
      expect(code).toBe(3);
      expect(out).toContain('unknown');
      expect(out).not.toMatch(/healthy| active |true|Partitions +0/);
    }

    for (const id of [2, 3]) time.clock.after(5_000, () => cluster.node(id)?.start());
    expect(await health('--wait')).toMatchObject({ code: 0 });
  });

  it('reports unknown if no broker is reachable', async () => {
    const { code, out } = await runJson(['127.0.0.1:1'], clusterHealthCommand, '--timeout', '50');
    expect(JSON.parse(out)).toMatchObject({ status: 'unknown' });
    expect(code).toBe(3);
  });

  it('--watch prints an unchanged verdict once and runs until interrupted', async () => {
    const cluster = new FakeCluster();
    const stop = new AbortController();
    cluster.clientClock.after(20_000, () => stop.abort());
    const { code, out } = await runSimulated(cluster, clusterHealthCommand, '--watch', {
      signal: stop.signal,
    });
    await cluster.close();
    expect(out.match(/unknown/g)).toHaveLength(1);
    expect(code).toBe(130);
  });

  it.each(['--watch --wait', '--wait-timeout 5', '--wait --wait-timeout soon'])(
    'rejects %s',
    async (args) => {
      expect(
        await runText(['127.0.0.1:1'], clusterHealthCommand, ...args.split(' ')),
      ).toMatchObject({ code: 2 });
    },
  );
});
