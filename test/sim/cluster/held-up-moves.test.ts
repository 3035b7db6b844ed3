/** What the verbs say of moves and elections that wait, against production nodes. */
import { expect, it } from 'vitest';
import type { Command } from '../../../client/cli/command.ts';
import { clusterReassignCommand } from '../../../client/cli/commands/cluster.ts';
import { clusterDrainCommand } from '../../../client/cli/commands/cluster-drain.ts';
import { clusterElectCommand } from '../../../client/cli/commands/cluster-elect.ts';
import { clusterRemoveCommand } from '../../../client/cli/commands/cluster-remove.ts';
import { clusterSpreadCommand } from '../../../client/cli/commands/cluster-spread.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { connectClient, createCluster } from '../scenarios/setup.ts';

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
  const place = {
    addresses: [...cluster.addresses],
    // Machines of one name draw the same request ids.
    clientRuntime: () => cluster.clientRuntime(`operator-${commands++}`),
    run,
  };
  const type = (verb: Command, line: string) => runSimulated(place, verb, line);
  return { time: world.time, cluster, admin: client.admin, run, type };
}

it('a dry run of an election says who has not answered, also where nobody has', async () => {
  const { time, cluster, type } = await clusterWith([2, 3]);
  for (const id of [3, 2]) {
    cluster.node(id)?.kill();
    await time.advance(1_500);
  }
  const none = await type(clusterElectCommand, 't/0 --dry-run');
  expect(none.out).not.toMatch(/Leadership would|transfer would/);
  expect(none.err).toContain('t/0 has no leader, and node 2, 3 has not responded');
  cluster.node(3)?.loseDisk();
  cluster.node(3)?.start();
  await time.advance(2_000);
  const one = await type(clusterElectCommand, 't/0 --dry-run');
  expect(one.out).toContain('its storage may have lost data');
  expect(one.err).toContain('node 2 has not responded');
});

it('an election without a leader says what it waits for, and an unclean one who leads now', async () => {
  const { time, cluster, type } = await clusterWith([2, 3]);
  for (const id of [3, 2]) {
    cluster.node(id)?.kill();
    await time.advance(1_500);
  }
  cluster.node(3)?.loseDisk();
  cluster.node(3)?.start();
  await time.advance(2_000);
  const careful = await type(clusterElectCommand, 't/0');
  expect(careful.err).toMatch(/^t\/0 has no leader; waiting .*--dry-run.*--unclean/);
  expect(careful.code).toBe(1);
  expect((await type(clusterElectCommand, 't/0 --unclean --dry-run')).out).not.toContain('leads');
  const unclean = await type(clusterElectCommand, 't/0 --unclean');
  expect(unclean.code).toBe(0);
  expect(unclean.err).toMatch(/^t\/0 has fewer live replicas \(1\)[^\n]*\n$/);
  expect(unclean.out).toContain('node 3 now leads t/0');
});

it('an election ends when the node that was asked for leads', async () => {
  const { admin, run, type } = await clusterWith([2, 3, 4]);
  const elected = await type(clusterElectCommand, 't/0 --leader 3');
  expect(elected).toEqual({ code: 0, out: 'node 3 now leads t/0\n', err: '' });
  expect((await run(admin.describeTopic('t'))).partitions[0]?.leader).toBe(3);
});

it('an election that another node has won fails, and says who leads', async () => {
  const { cluster, type } = await clusterWith([2, 3, 4]);
  cluster.world.network.cut(nodeId(1), nodeId(3));
  const { code, out, err } = await type(clusterElectCommand, 't/0 --leader 3');
  expect(err).toMatch(/^node 3 did not become leader of t\/0 within 10 s: the leader is node [24]/);
  expect({ code, out }).toEqual({ code: 1, out: '' });
});

it('a change that waits says so where no controller is active, and only there', async () => {
  const { time, cluster, type } = await clusterWith([2, 3]);
  cluster.node(3)?.kill();
  await time.advance(1_500);
  expect((await type(clusterElectCommand, 't/0 --leader 3')).err).not.toContain('controller');
  cluster.node(1)?.kill();
  const { err } = await type(clusterReassignCommand, 't/0 4');
  expect(err).toMatch(/^No controller is active.* are blocked/);
});

it('a dry run of an election promises a hand-over only where there would be one', async () => {
  const { time, cluster, admin, run, type } = await clusterWith([2, 3, 4]);
  const dryRun = async (node: number) =>
    (await type(clusterElectCommand, `t/0 --leader ${node} --dry-run`)).out;
  expect(await dryRun(3)).toContain('would be transferred without data loss');
  await run(admin.drain(3));
  expect(await dryRun(3)).toContain('would not be transferred: node 3 is drained');
  expect(await dryRun(2)).toContain('node 2 already leads t/0');
  cluster.node(3)?.kill();
  await time.advance(1_500);
  await run(admin.drain(3, { undo: true }));
  expect(await dryRun(3)).toContain('would not be transferred: node 3 is fenced');
  await run(admin.reassign({ topic: 't', partition: 0 }, [2, 3]));
  expect(await dryRun(4)).toContain(
    'would not be transferred: node 4 is being removed from the partition by a reassignment',
  );
});

it('a move that is cancelled is not said to have begun', async () => {
  const { cluster, type } = await clusterWith([2]);
  cluster.world.network.cut(nodeId(2), nodeId(3));
  expect((await type(clusterReassignCommand, 't/0 3')).out).toBe('t/0: reassignment started\n');
  expect((await type(clusterReassignCommand, 't/0 --cancel')).out).toBe(
    't/0: reassignment cancelled\n',
  );
});

it('the controller refuses a move that expects other replicas than there are', async () => {
  const { admin, run } = await clusterWith([2, 3]);
  const from = (expectedReplicas: number[]) =>
    run(admin.reassign({ topic: 't', partition: 0 }, [2, 4], { expectedReplicas }));
  await expect(from([2])).rejects.toMatchObject({
    code: 'INVALID_REASSIGNMENT',
    message: 'the assignment of t/0 has changed: it is now 2,3, but the request expected 2',
  });
  await from([2, 3]);
});

it('a drain ends where only a replica that is being dropped is in sync beside the leader', async () => {
  const { time, cluster, admin, run, type } = await clusterWith([2, 3, 4]);
  cluster.node(3)?.kill();
  await time.advance(1_500);
  await run(admin.reassign({ topic: 't', partition: 0 }, [2, 3]));
  const { code, err } = await type(clusterDrainCommand, '2');
  expect(err).toContain('t/0: replicas on 2, 3, 4; ISR 2, 4');
  expect(code).toBe(1);
});

it('a removal and a spread end and say why where the disk that is to take a replica is full', async () => {
  const { time, cluster, type } = await clusterWith([2, 3]);
  const { disk } = cluster.node(4) ?? {};
  if (disk === undefined) throw new Error('there is a fourth node');
  const { capacityBytes } = disk;
  disk.capacityBytes = disk.usedBytes;
  const { code, err } = await type(clusterRemoveCommand, '3');
  expect(err).toContain('t/0: replicas on 2, 4, 3; is waiting for disk space on node 4');
  expect(code).toBe(1);
  const spread = await type(clusterSpreadCommand, '');
  expect(spread.err).toContain('t/0 is waiting for disk space on node 4');
  expect(spread.code).toBe(1);
  disk.capacityBytes = capacityBytes;
  await time.advance(5_000);
  expect(cluster.partitions()[0]?.state.replicas).toEqual([2, 4]);
});

it('a spread begins no more moves to a disk that it knows to be full', async () => {
  const { cluster, admin, run, type } = await clusterWith([2, 3]);
  const assignment = Array.from({ length: 5 }, () => [2, 3]);
  await run(admin.createTopic({ name: 'u', assignment }));
  const producer = (await run(connectClient(cluster))).producer();
  for (const partition of assignment.keys())
    await run(producer.send({ topic: 'u', partition, value: 'v' }));
  const { disk } = cluster.node(4) ?? {};
  if (disk === undefined) throw new Error('there is a fourth node');
  disk.capacityBytes = disk.usedBytes;
  expect((await type(clusterSpreadCommand, '--moves 2')).code).toBe(1);
  expect(await run(admin.reassignments())).toHaveLength(2);
});

it('a removal ends and says why where only a drained node could lead', async () => {
  const { admin, run, type } = await clusterWith([2]);
  await run(admin.drain(3));
  await run(admin.reassign({ topic: 't', partition: 0 }, [3]));
  const { code, err } = await type(clusterRemoveCommand, '2');
  expect(err).toContain(
    't/0: replicas on 3, 2; is waiting to transfer leadership to node 3, which is drained',
  );
  expect(code).toBe(1);
});

it('the description of a topic names the node that a move needs in sync before it drops another', async () => {
  const { time, cluster, admin, run } = await clusterWith([2, 3, 4]);
  cluster.node(3)?.kill();
  await time.advance(1_500);
  await run(admin.reassign({ topic: 't', partition: 0 }, [2, 3]));
  const { partitions } = await run(admin.describeTopic('t'));
  expect(partitions[0]?.waitingFor).toBe('a reassignment: broker 3 (fenced) to catch up');
});

it('and the drained node that would have to lead', async () => {
  const { time, admin, run } = await clusterWith([2]);
  await run(admin.drain(3));
  await run(admin.reassign({ topic: 't', partition: 0 }, [3]));
  await time.advance(1_500);
  const { partitions } = await run(admin.describeTopic('t'));
  expect(partitions[0]?.waitingFor).toBe('a reassignment: broker 3 (drained) to lead');
});

it('a removal ends and says why where a partition has no leader though all nodes run', async () => {
  const { time, cluster, type } = await clusterWith([2]);
  cluster.node(2)?.kill();
  cluster.node(2)?.loseDisk();
  cluster.node(2)?.start();
  await time.advance(3_000);
  const { code, err } = await type(clusterRemoveCommand, '2');
  expect(err).toContain('has no leader; run "highwater cluster elect t/0 --dry-run');
  expect(code).toBe(1);
});

it('a spread says which partitions without a leader keep brokers from their share', async () => {
  const { time, cluster, admin, run, type } = await clusterWith([2]);
  await run(admin.createTopic({ name: 'u', assignment: Array.from({ length: 11 }, () => [2]) }));
  await time.advance(1_000);
  cluster.node(2)?.kill();
  cluster.node(2)?.loseDisk();
  cluster.node(2)?.start();
  await time.advance(3_000);
  for (const [line, code] of Object.entries({ '--dry-run': 0, '': 1 })) {
    const told = await type(clusterSpreadCommand, line);
    expect(told.out).not.toContain('are balanced');
    expect(told.err).toMatch(
      /^The cluster is not balanced: ([tu]\/\d+,? ){5}and \d more cannot be reassigned without a leader/,
    );
    expect(told.code).toBe(code);
  }
});

it('a replica that was added and never heard lags since then, not since the lead began', async () => {
  const { time, cluster, admin, run } = await clusterWith([2]);
  await time.advance(30_000);
  cluster.world.network.cutBoth(nodeId(2), nodeId(3));
  await run(admin.reassign({ topic: 't', partition: 0 }, [2, 3]));
  await time.advance(5_000);
  const lags = [...(cluster.node(2)?.replicas ?? [])].flatMap((replica) => replica.followerLags());
  expect(lags.map(({ nodeId: node, ms }) => [node, Math.round(ms / 1_000)])).toEqual([[3, 5]]);
});

it('a removal whose new replica cannot reach the leader says once whom it waits for, and waits on', async () => {
  const { time, cluster, type } = await clusterWith([2, 3]);
  const { network } = cluster.world;
  network.cutBoth(nodeId(2), nodeId(4));
  time.clockFor('repair').after(30_000, () => network.healAll());
  const { code, err } = await type(clusterRemoveCommand, '3');
  expect(
    err.match(/t\/0 \(leader 2\) is waiting for a reassignment: broker 4 to catch up/g),
  ).toHaveLength(1);
  expect(err).toContain('link-failed');
  expect(code).toBe(0);
});
