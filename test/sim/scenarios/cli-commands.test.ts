import { describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { clusterReassignCommand } from '../../../tools/cli/commands/cluster.ts';
import { clusterDrainCommand } from '../../../tools/cli/commands/cluster-drain.ts';
import { clusterElectCommand } from '../../../tools/cli/commands/cluster-elect.ts';
import { clusterRemoveCommand } from '../../../tools/cli/commands/cluster-remove.ts';
import { clusterSpreadCommand } from '../../../tools/cli/commands/cluster-spread.ts';
import type { Command } from '../../../tools/lib/command-line/command.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { connectClient, createCluster, startCluster } from './setup.ts';

describe('CLI and admin calls when an election or reassignment is blocked', {
  tags: 'slow',
}, () => {
  /** A controller, and brokers 2 to 4 with a partition that has a record. */
  async function clusterWith(replicas: readonly number[]) {
    const { world, cluster } = createCluster(['controller', 'broker', 'broker', 'broker']);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 40_000);
    for (const node of cluster.nodes) node.start();
    await world.time.advance(2_000);
    const client = await run(connectClient(cluster));
    await run(client.admin.createTopic({ name: 't', assignment: [replicas] }));
    await run(client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' }));
    let commands = 0;
    const operator = {
      addresses: [...cluster.addresses],
      // Hosts with the same name would generate the same request IDs.
      clientRuntime: () => cluster.clientRuntime(`operator-${commands++}`),
      run,
    };
    const runCli = (command: Command, line: string) => runSimulated(operator, command, line);
    return { time: world.time, cluster, admin: client.admin, run, runCli };
  }

  it('elect --dry-run lists the replicas that have not responded, even if none has', async () => {
    const { time, cluster, runCli } = await clusterWith([2, 3]);
    for (const id of [3, 2]) {
      cluster.node(id)?.kill();
      await time.advance(1_500);
    }
    const noneResponded = await runCli(clusterElectCommand, 't/0 --dry-run');
    expect(noneResponded.out).not.toMatch(/Leadership would|transfer would/);
    expect(noneResponded.err).toContain('t/0 has no leader, and nodes 2, 3 have not responded');
    cluster.node(3)?.loseDisk();
    cluster.node(3)?.start();
    await time.advance(2_000);
    const oneResponded = await runCli(clusterElectCommand, 't/0 --dry-run');
    expect(oneResponded.out).toContain('its storage may have lost data');
    expect(oneResponded.err).toContain('node 2 has not responded');
  });

  it('cluster elect explains why a partition stays offline until --unclean is used', async () => {
    const { time, cluster, runCli } = await clusterWith([2, 3]);
    for (const id of [3, 2]) {
      cluster.node(id)?.kill();
      await time.advance(1_500);
    }
    cluster.node(3)?.loseDisk();
    cluster.node(3)?.start();
    await time.advance(2_000);
    const clean = await runCli(clusterElectCommand, 't/0');
    expect(clean.err).toMatch(/^t\/0 has no leader; waiting .*--dry-run.*--unclean/);
    expect(clean.code).toBe(1);
    expect((await runCli(clusterElectCommand, 't/0 --unclean --dry-run')).out).not.toContain(
      'leads',
    );
    const unclean = await runCli(clusterElectCommand, 't/0 --unclean');
    expect(unclean.code).toBe(0);
    expect(unclean.err).toMatch(/^t\/0 has fewer live replicas \(1\)[^\n]*\n$/);
    expect(unclean.out).toContain('node 3 now leads t/0');
  });

  it('elect returns once the requested node leads', async () => {
    const { admin, run, runCli } = await clusterWith([2, 3, 4]);
    const elected = await runCli(clusterElectCommand, 't/0 --leader 3');
    expect(elected).toEqual({ code: 0, out: 'node 3 now leads t/0\n', err: '' });
    expect((await run(admin.describeTopic('t'))).partitions[0]?.leader).toBe(3);
  });

  it('elect fails and names the leader when another node wins', async () => {
    const { cluster, runCli } = await clusterWith([2, 3, 4]);
    cluster.world.network.cut(nodeId(1), nodeId(3));
    const { code, out, err } = await runCli(clusterElectCommand, 't/0 --leader 3');
    expect(err).toMatch(
      /^node 3 did not become leader of t\/0 within 10 s: the leader is node [24]/,
    );
    expect({ code, out }).toEqual({ code: 1, out: '' });
  });

  it('a blocked command mentions the controller only when none is active', async () => {
    const { time, cluster, runCli } = await clusterWith([2, 3]);
    cluster.node(3)?.kill();
    await time.advance(1_500);
    expect((await runCli(clusterElectCommand, 't/0 --leader 3')).err).not.toContain('controller');
    cluster.node(1)?.kill();
    const { err } = await runCli(clusterReassignCommand, 't/0 4');
    expect(err).toMatch(/^No controller is active.* are blocked/);
  });

  it('elect --dry-run predicts whether leadership would be transferred', async () => {
    const { time, cluster, admin, run, runCli } = await clusterWith([2, 3, 4]);
    const dryRun = async (node: number) =>
      (await runCli(clusterElectCommand, `t/0 --leader ${node} --dry-run`)).out;
    expect(await dryRun(3)).toContain('would be transferred without data loss');
    await run(admin.drainBroker(3));
    expect(await dryRun(3)).toContain('would not be transferred: node 3 is drained');
    expect(await dryRun(2)).toContain('node 2 already leads t/0');
    cluster.node(3)?.kill();
    await time.advance(1_500);
    await run(admin.drainBroker(3, { undo: true }));
    expect(await dryRun(3)).toContain('would not be transferred: node 3 is fenced');
    await run(admin.reassignPartition({ topic: 't', partition: 0 }, [2, 3]));
    expect(await dryRun(4)).toContain(
      'would not be transferred: node 4 is being removed from the partition by a reassignment',
    );
  });

  it('reassign --cancel prints that the reassignment was cancelled', async () => {
    const { cluster, runCli } = await clusterWith([2]);
    cluster.world.network.cut(nodeId(2), nodeId(3));
    expect((await runCli(clusterReassignCommand, 't/0 3')).out).toBe('t/0: reassignment started\n');
    expect((await runCli(clusterReassignCommand, 't/0 --cancel')).out).toBe(
      't/0: reassignment cancelled\n',
    );
  });

  it('the controller rejects a reassignment whose expected replicas are stale', async () => {
    const { admin, run } = await clusterWith([2, 3]);
    const from = (expectedReplicas: number[]) =>
      run(admin.reassignPartition({ topic: 't', partition: 0 }, [2, 4], { expectedReplicas }));
    await expect(from([2])).rejects.toMatchObject({
      code: 'INVALID_REASSIGNMENT',
      message: 'the assignment of t/0 has changed: it is now 2,3, but the request expected 2',
    });
    await from([2, 3]);
  });

  it('cluster drain fails when the only in-sync follower is being removed', async () => {
    const { time, cluster, admin, run, runCli } = await clusterWith([2, 3, 4]);
    cluster.node(3)?.kill();
    await time.advance(1_500);
    await run(admin.reassignPartition({ topic: 't', partition: 0 }, [2, 3]));
    const { code, err } = await runCli(clusterDrainCommand, '2');
    expect(err).toContain('t/0: replicas on 2, 3, 4; ISR 2, 4');
    expect(code).toBe(1);
  });

  it('cluster remove and cluster spread report that the target disk is full', async () => {
    const { time, cluster, runCli } = await clusterWith([2, 3]);
    const { disk } = cluster.node(4) ?? {};
    if (disk === undefined) throw new Error('expected a fourth node');
    const { capacityBytes } = disk;
    disk.capacityBytes = disk.usedBytes;
    const { code, err } = await runCli(clusterRemoveCommand, '3');
    expect(err).toContain('t/0: replicas on 2, 4, 3; is waiting for disk space on node 4');
    expect(code).toBe(1);
    const spread = await runCli(clusterSpreadCommand, '');
    expect(spread.err).toContain('t/0 is waiting for disk space on node 4');
    expect(spread.code).toBe(1);
    disk.capacityBytes = capacityBytes;
    await time.advance(5_000);
    expect(cluster.partitions()[0]?.state.replicas).toEqual([2, 4]);
  });

  it('cluster spread starts no more reassignments to a disk known to be full', async () => {
    const { cluster, admin, run, runCli } = await clusterWith([2, 3]);
    const assignment = Array.from({ length: 5 }, () => [2, 3]);
    await run(admin.createTopic({ name: 'u', assignment }));
    const producer = (await run(connectClient(cluster))).producer();
    for (const partition of assignment.keys())
      await run(producer.send({ topic: 'u', partition, value: 'v' }));
    const { disk } = cluster.node(4) ?? {};
    if (disk === undefined) throw new Error('expected a fourth node');
    disk.capacityBytes = disk.usedBytes;
    expect((await runCli(clusterSpreadCommand, '--moves 2')).code).toBe(1);
    expect(await run(admin.listReassignments())).toHaveLength(2);
  });

  it('cluster remove fails with the reason when only a drained broker could lead', async () => {
    const { admin, run, runCli } = await clusterWith([2]);
    await run(admin.drainBroker(3));
    await run(admin.reassignPartition({ topic: 't', partition: 0 }, [3]));
    const { code, err } = await runCli(clusterRemoveCommand, '2');
    expect(err).toContain(
      't/0: replicas on 3, 2; is waiting to transfer leadership to node 3, which is drained',
    );
    expect(code).toBe(1);
  });

  it('describeTopic names the broker that a reassignment needs to catch up', async () => {
    const { time, cluster, admin, run } = await clusterWith([2, 3, 4]);
    cluster.node(3)?.kill();
    await time.advance(1_500);
    await run(admin.reassignPartition({ topic: 't', partition: 0 }, [2, 3]));
    const { partitions } = await run(admin.describeTopic('t'));
    expect(partitions[0]?.waitingFor).toBe('a reassignment: broker 3 (fenced) to catch up');
  });

  it('describeTopic names the drained broker that a reassignment needs as leader', async () => {
    const { time, admin, run } = await clusterWith([2]);
    await run(admin.drainBroker(3));
    await run(admin.reassignPartition({ topic: 't', partition: 0 }, [3]));
    await time.advance(1_500);
    const { partitions } = await run(admin.describeTopic('t'));
    expect(partitions[0]?.waitingFor).toBe('a reassignment: broker 3 (drained) to lead');
  });

  it('cluster remove fails with the reason when a partition is offline although all nodes are up', async () => {
    const { time, cluster, runCli } = await clusterWith([2]);
    cluster.node(2)?.kill();
    cluster.node(2)?.loseDisk();
    cluster.node(2)?.start();
    await time.advance(3_000);
    const { code, err } = await runCli(clusterRemoveCommand, '2');
    expect(err).toContain('has no leader; run "highwater cluster elect t/0 --dry-run');
    expect(code).toBe(1);
  });

  it('cluster spread lists the offline partitions that prevent balancing', async () => {
    const { time, cluster, admin, run, runCli } = await clusterWith([2]);
    await run(admin.createTopic({ name: 'u', assignment: Array.from({ length: 11 }, () => [2]) }));
    await time.advance(1_000);
    cluster.node(2)?.kill();
    cluster.node(2)?.loseDisk();
    cluster.node(2)?.start();
    await time.advance(3_000);
    for (const [line, code] of Object.entries({ '--dry-run': 0, '': 1 })) {
      const result = await runCli(clusterSpreadCommand, line);
      expect(result.out).not.toContain('are balanced');
      expect(result.err).toMatch(
        /^The cluster is not balanced: ([tu]\/\d+,? ){5}and \d more cannot be reassigned without a leader/,
      );
      expect(result.code).toBe(code);
    }
  });

  it('the lag of an unreachable new replica counts from when it was added', async () => {
    const { time, cluster, admin, run } = await clusterWith([2]);
    await time.advance(30_000);
    cluster.world.network.cutBoth(nodeId(2), nodeId(3));
    await run(admin.reassignPartition({ topic: 't', partition: 0 }, [2, 3]));
    await time.advance(5_000);
    const lags = [...(cluster.node(2)?.replicas ?? [])].flatMap((replica) =>
      replica.status.followerLags(),
    );
    expect(lags.map(({ nodeId: node, ms }) => [node, Math.round(ms / 1_000)])).toEqual([[3, 5]]);
  });

  it('cluster remove warns once while waiting for a new replica that cannot reach the leader', async () => {
    const { time, cluster, runCli } = await clusterWith([2, 3]);
    const { network } = cluster.world;
    network.cutBoth(nodeId(2), nodeId(4));
    time.clockFor('repair').after(30_000, () => network.healAll());
    const { code, err } = await runCli(clusterRemoveCommand, '3');
    expect(
      err.match(/t\/0 \(leader 2\) is waiting for a reassignment: broker 4 to catch up/g),
    ).toHaveLength(1);
    expect(err).toContain('link-failed');
    expect(code).toBe(0);
  });
});

describe('commands that race with another operator', { tags: 'slow' }, () => {
  const first = { topic: 't', partition: 0 };

  async function withTopic(assignment: readonly (readonly number[])[]) {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time, network } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
    await run(client.admin.createTopic({ name: 't', assignment }));
    const clientRuntime = () => cluster.clientRuntime('operator');
    const runCli = (command: Command, line: string) =>
      runSimulated({ addresses: ['host-4:9092'], clientRuntime, run }, command, line);
    const delay = (from: number, to: number, latencyMs: number) =>
      network.setDelay(nodeId(from), nodeId(to), { latencyMs, jitterMs: 0 });
    const states = () => cluster.partitions().map(({ state }) => state);
    return { time, client, run, runCli, delay, states };
  }

  it('elect waits for the transfer when its broker has stale leader metadata', async () => {
    const { time, client, run, runCli, delay, states } = await withTopic([[2, 3]]);
    delay(1, 4, 300);
    await run(client.admin.electLeader(first, { leader: 3 }));
    await time.runUntil(() => states()[0]?.leader === 3, 1_000);
    const result = await runCli(clusterElectCommand, 't/0 --leader 2');
    expect(result).toMatchObject({ code: 0, out: 'node 2 now leads t/0\n' });
  });

  it('elect cancels a transfer away from the requested leader', async () => {
    const { time, client, run, runCli, delay, states } = await withTopic([[2, 3]]);
    delay(1, 2, 200);
    void client.admin.electLeader(first, { leader: 3 });
    await time.runUntil(() => states()[0]?.successor === 3, 1_000);
    const result = await runCli(clusterElectCommand, 't/0 --leader 2');
    expect(result).toMatchObject({ code: 0, out: 'node 2 already leads t/0\n' });
    await time.advance(3_000);
    expect(states()).toMatchObject([{ leader: 2, successor: undefined }]);
    await run(client.producer().send({ ...first, value: 'v' }));
  });

  it('elect rejects a leader that is being drained', async () => {
    const { time, client, runCli, delay, states } = await withTopic([[2, 3]]);
    delay(1, 2, 200);
    void client.admin.drainBroker(2);
    await time.runUntil(() => states()[0]?.successor === 3, 1_000);
    const { code, err } = await runCli(clusterElectCommand, 't/0 --leader 2');
    expect(err).toContain('broker 2 is drained; undo that first');
    expect(code).not.toBe(0);
  });

  it('cluster spread makes a new plan when a reassignment it relied on is cancelled', async () => {
    const { time, client, run, runCli, delay, states } = await withTopic([[2], [2], [3]]);
    await run(client.producer().send({ ...first, value: 'v' }));
    delay(2, 4, 700);
    await run(client.admin.reassignPartition(first, [4]));
    time.clock.after(300, () => {
      void client.admin.reassignPartition(first, []);
      delay(2, 4, 1);
    });
    const { code, err } = await runCli(clusterSpreadCommand, '');
    expect(err).toMatch(
      /^t\/0: already being reassigned to 4\nt\/0: cancelled or superseded; replicas are 2, 0 left\n/,
    );
    expect(code).toBe(0);
    expect(new Set(states().flatMap(({ replicas }) => replicas))).toEqual(new Set([2, 3, 4]));
  });

  it('cluster remove fails when another operator changes the removal to a drain', async () => {
    const { time, client, runCli, delay } = await withTopic(
      Array.from({ length: 12 }, () => [2, 3]),
    );
    delay(2, 4, 300);
    delay(3, 4, 300);
    time.clock.after(100, () => {
      void client.admin.drainBroker(2, { undo: true }).then(() => client.admin.drainBroker(2));
    });
    const { code, err } = await runCli(clusterRemoveCommand, '2');
    expect(err).toContain('The removal was cancelled by another client');
    expect(code).toBe(1);
  });

  it('cluster spread reassigns partitions that are electing a leader', async () => {
    const { time, client, runCli, delay, states } = await withTopic([
      [2, 3],
      [2, 3],
    ]);
    delay(1, 3, 400);
    for (const partition of [0, 1])
      void client.admin.electLeader({ topic: 't', partition }, { leader: 3 });
    await time.runUntil(() => states().every(({ leader }) => leader === undefined), 1_000);
    expect(await runCli(clusterSpreadCommand, '')).toMatchObject({ code: 0 });
    expect(new Set(states().flatMap(({ replicas }) => replicas))).toEqual(new Set([2, 3, 4]));
  });
});

describe('cluster drain during an election', { tags: 'slow' }, () => {
  async function withTopic(replicas: readonly number[]) {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 40_000);
    await run(client.admin.createTopic({ name: 't', assignment: [replicas] }));
    const clientRuntime = () => cluster.clientRuntime('operator');
    const drain = (through: number) =>
      runSimulated(
        { addresses: [`host-${through}:9092`], clientRuntime, run },
        clusterDrainCommand,
        '2',
      );
    return { world, cluster, client, drain, leader: () => cluster.partitions()[0]?.state.leader };
  }

  it.each([false, true])(
    'waits until another broker leads (drain already started: %s)',
    async (isBegun) => {
      const { world, client, drain, leader } = await withTopic([2, 3]);
      // Broker 3 reports too late for the first election, which re-elects broker 2.
      world.network.setDelay(nodeId(1), nodeId(3), { latencyMs: 700, jitterMs: 0 });
      if (isBegun) {
        void client.admin.drainBroker(2);
        await world.time.runUntil(() => leader() === undefined, 5_000);
      }
      const { code } = await drain(2);
      expect({ code, leader: leader() }).toEqual({ code: 0, leader: 3 });
    },
  );

  it('does not wait for a partition that is offline because the drained node is down', async () => {
    const { world, cluster, drain } = await withTopic([2]);
    cluster.node(2)?.kill();
    await world.time.advance(2_000);
    expect(await drain(3)).toMatchObject({ code: 0, err: '' });
  });

  it('fails and names a partition whose election is blocked by other brokers', async () => {
    const { world, cluster, client, drain } = await withTopic([3, 4, 2]);
    const sent = client.producer({ acks: 'semi-sync' }).send({ topic: 't', value: 'v' });
    await world.time.complete(sent, 5_000);
    for (const id of [3, 4]) cluster.node(id)?.kill();
    await world.time.advance(2_000);
    const { code, err } = await drain(2);
    expect(err).toContain('t/0: replicas on 3, 4, 2; ISR 2');
    expect(code).toBe(1);
  });

  it('prevents an earlier transfer from making the drained node leader', async () => {
    const { world, client, drain, leader } = await withTopic([3, 2]);
    const { time, network } = world;
    const producer = client.producer({ acks: 'leader' });
    network.setDelay(nodeId(3), nodeId(2), { latencyMs: 200, jitterMs: 0 });
    await time.complete(producer.send({ topic: 't', value: 'v' }), 5_000);
    await time.complete(
      client.admin.electLeader({ topic: 't', partition: 0 }, { leader: 2 }),
      5_000,
    );
    expect(await drain(4)).toMatchObject({ code: 0 });
    const leaders = new Set<number | undefined>();
    for (let poll = 0; poll < 300; poll++) {
      leaders.add(leader());
      await time.advance(5);
    }
    expect([...leaders]).toEqual([3]);
  });

  it('does not report success when the node yields leadership and is re-elected', async () => {
    const { world, client, drain, leader } = await withTopic([2, 3, 4]);
    const { time, network } = world;
    const send = () => client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' });
    await time.complete(send(), 5_000);
    for (const follower of [3, 4]) network.cutBoth(nodeId(2), nodeId(follower));
    void send().catch(() => undefined);
    await time.runUntil(() => world.reached.has('leadership-offered'), 10_000);
    // The followers report too late. The election would allow for a delay that it had measured.
    for (const follower of [3, 4])
      network.setDelay(nodeId(1), nodeId(follower), { latencyMs: 700, jitterMs: 0 });
    await time.runUntil(() => leader() === undefined, 10_000);
    const { code } = await drain(2);
    await time.advance(1_000);
    expect({ code, leader: leader() }).toEqual({ code: 1, leader: 2 });
  });
});
