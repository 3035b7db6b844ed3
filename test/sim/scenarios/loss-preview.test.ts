import { describe, expect, it } from 'vitest';
import { clusterElectCommand } from '../../../tools/cli/commands/cluster-elect.ts';
import { topicAlterCommand } from '../../../tools/cli/commands/topic.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { startCluster } from './setup.ts';

describe('data loss estimates of cluster elect', { tags: 'slow' }, () => {
  const partition = { topic: 't', partition: 0 };

  /** Brokers 2, 3 and 4 with two records each; the first leads. */
  async function threeReplicas(config: Readonly<Record<string, string>>) {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time, network } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 40_000);
    const [first, second, third] = cluster.brokers;
    if (first === undefined || second === undefined || third === undefined)
      throw new Error('expected three brokers');
    const write = async (records: number, acks: 'all' | 'leader' | 'semi-sync', bytes = 1) => {
      const producer = client.producer({ acks });
      for (let sent = 0; sent < records; sent++)
        await run(producer.send({ topic: 't', key: 'k', value: Buffer.alloc(bytes) }));
    };
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
    await write(2, 'all');
    let commands = 0;
    const operator = {
      addresses: [...cluster.addresses],
      // Hosts with the same name would generate the same request IDs and be deduplicated.
      clientRuntime: () => cluster.clientRuntime(`operator-${commands++}`),
      run,
    };
    const topicId = cluster.partitions()[0]?.topic.topicId ?? '';
    return {
      ...{ time, network, first, second, third, write },
      storedAt: (node: number) => cluster.replica(node, topicId, 0)?.log.storedEnd ?? 0,
      preview: async () =>
        (await run(client.admin.electLeader(partition, { dryRun: true }))).candidates,
      runCli: (line: string, command = clusterElectCommand) =>
        runSimulated(operator, command, line),
    };
  }

  /**
   * Loses the first broker while the second is refilling a new disk and the third is far behind.
   */
  async function halfCopied(recovery: string) {
    const fixture = await threeReplicas({
      'min.insync.replicas': '1',
      'unclean.recovery': recovery,
    });
    const { time, first, second, third, write, storedAt } = fixture;
    third.kill();
    await write(30, 'all', 500_000);
    second.loseDisk();
    await time.advance(2_000);
    first.restart();
    await time.advance(4_000);
    second.start();
    await time.runUntil(() => storedAt(second.id) > 2, 20_000);
    first.loseDisk();
    third.start();
    await time.advance(4_000);
    const copied = storedAt(second.id);
    expect(copied).toBeLessThan(32);
    return { ...fixture, copied };
  }

  it('rank a partly replicated log by the records it holds', async () => {
    const { copied, preview, runCli } = await halfCopied('wait');
    expect(await preview()).toMatchObject([
      { nodeId: 3, minRecordsLost: 0 },
      { nodeId: 4, minRecordsLost: copied - 2 },
    ]);
    expect((await runCli('t/0 --unclean')).out).toContain('node 3 now leads t/0');
  });

  it('account for a partly replicated log with unclean.recovery=longest', async () => {
    const { time, first, copied, storedAt } = await halfCopied('longest');
    first.start();
    await time.advance(5_000);
    expect([2, 3, 4].map(storedAt)).toEqual([copied, copied, copied]);
  });

  it('count all records of a later epoch as missing from a longer, older log', async () => {
    const { time, first, second, third, write, preview } = await threeReplicas({
      'min.insync.replicas': '1',
    });
    for (const node of [second, third]) node.pause();
    await write(10, 'leader');
    await time.advance(50);
    for (const node of [first, second, third]) node.kill();
    for (const node of [second, third]) node.start();
    await time.advance(4_000);
    await write(3, 'all');
    third.kill();
    await write(1, 'all');
    second.kill();
    for (const node of [first, third]) node.start();
    await time.advance(4_000);
    expect(await preview()).toMatchObject([
      { nodeId: 2, storedEnd: 12n, minRecordsLost: 3 },
      { nodeId: 4, storedEnd: 5n, minRecordsLost: 0 },
    ]);
  });

  it('warn that a replica with all acks=all records may lack semi-sync writes', async () => {
    const { time, network, first, second, third, write, preview } = await threeReplicas({});
    await write(1, 'semi-sync');
    // The third broker keeps running, since a crash would make it unconfirmed.
    for (const { id } of [first, second]) network.cutBoth(id, third.id);
    await write(5, 'semi-sync');
    for (const node of [first, second]) node.kill();
    await time.advance(4_000);
    expect(await preview()).toMatchObject([
      {
        nodeId: 4,
        reason: 'has all records acknowledged at acks=all, but may lack semi-sync writes',
      },
    ]);
  });

  it('are replaced by the name of the leader when an unclean election is no longer needed', async () => {
    const { time, first, second, third, write, runCli } = await threeReplicas({
      'min.insync.replicas': '1',
    });
    for (const node of [third, first]) node.kill();
    await write(3, 'all');
    second.kill();
    third.start();
    await time.advance(3_000);
    expect((await runCli('t/0 --dry-run')).out).toContain('is not in the ISR or ELR');
    second.start();
    await time.advance(3_000);
    for (const line of ['t/0 --unclean', 't/0 --unclean --dry-run'])
      expect(await runCli(line)).toMatchObject({
        code: 0,
        out: expect.stringContaining('node 3 already leads t/0') as string,
      });
  });

  it('count the records of a compacted log that is kept after a power loss', async () => {
    const { time, first, second, third, write, storedAt, preview, runCli } = await threeReplicas({
      'min.insync.replicas': '1',
      'cleanup.policy': 'compact',
      flush: 'os',
    });
    await write(30, 'all', 500_000);
    third.kill();
    first.restart();
    await time.advance(15_000);
    await write(1, 'all');
    second.losePower();
    await time.advance(2_000);
    second.start();
    await time.runUntil(() => storedAt(second.id) > 0, 20_000);
    first.loseDisk();
    third.start();
    await time.advance(4_000);
    expect(storedAt(second.id)).toBeGreaterThanOrEqual(32);
    expect(await preview()).toMatchObject([
      { nodeId: 3, minRecordsLost: 32 - storedAt(second.id) },
      { nodeId: 4, minRecordsLost: 0 },
    ]);
    expect((await runCli('t/0 --unclean')).out).toContain('node 3 now leads t/0');
  });

  it('suggest a command that restores writes when the only surviving replica is below min ISR', async () => {
    const { time, first, second, third, write, runCli } = await threeReplicas({});
    third.kill();
    await write(1, 'all');
    for (const node of [first, second]) node.loseDisk();
    third.start();
    await time.advance(4_000);
    const { out, err } = await runCli('t/0 --unclean');
    expect(out).toContain('node 4 now leads t/0');
    const advice = /than min.insync.replicas \(2\).* "highwater topic alter (t \S+ \S+)"/.exec(err);
    expect(await runCli(advice?.[1] ?? err, topicAlterCommand)).toMatchObject({ code: 0 });
    await write(1, 'all');
  });

  it('omit the min ISR warning when another replica is about to become a follower', async () => {
    const { time, first, second, third, runCli } = await threeReplicas({});
    for (const node of [first, second, third]) node.loseDisk();
    for (const node of [second, third]) node.start();
    await time.advance(4_000);
    expect(await runCli('t/0 --unclean')).toMatchObject({ code: 0, err: '' });
  });

  it('ignore the former epoch of a compacted log emptied after an unclean election', async () => {
    const { time, first, second, third, write, storedAt, preview, runCli } = await threeReplicas({
      'min.insync.replicas': '1',
      'cleanup.policy': 'compact',
    });
    await write(30, 'all', 500_000);
    third.kill();
    first.restart();
    await time.advance(4_000);
    await write(1, 'all');
    second.kill();
    await write(1, 'all');
    first.kill();
    second.start();
    await time.advance(4_000);
    expect((await runCli('t/0 --unclean')).out).toContain('node 3 now leads t/0');
    first.start();
    await time.runUntil(() => storedAt(first.id) > 0 && storedAt(first.id) < 30, 20_000);
    second.loseDisk();
    third.start();
    await time.advance(4_000);
    const ranked = () => [
      { nodeId: 2, minRecordsLost: 32 - storedAt(first.id) },
      { nodeId: 4, minRecordsLost: 0 },
    ];
    expect(await preview()).toMatchObject(ranked());
    first.restart();
    await time.advance(4_000);
    expect(await preview()).toMatchObject(ranked());
    expect((await runCli('t/0 --unclean')).out).toContain('node 4 now leads t/0');
  });
});
