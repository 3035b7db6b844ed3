/** Scenarios in which every voter has damage in its Raft log or snapshot (rule voters-repair-without-leader). */
import { deepStrictEqual, ok, strictEqual } from 'node:assert';
import { encodeChange, record } from '../../../proto/metadata/records.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { corruptRow } from '../quorum/damage.ts';
import { startCluster } from './setup.ts';

const topics = ['a', 'b', 'c', 'd', 'e', 'f'];

async function start(snapshots?: ClusterSwarm['snapshots']) {
  const roles = ['controller', 'controller', 'controller', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000, { snapshots });
  const run = <Value>(work: Promise<Value>) => world.time.complete(work, 30_000);
  const voters = cluster.nodes.slice(0, 3);
  for (const name of topics) await run(client.admin.createTopic({ name }));
  await world.time.advance(500);
  /** Corrupts the given rows of each voter, counted from the end if negative, and restarts them. */
  const damage = async (table: string, rowsByVoter: readonly (readonly number[])[]) => {
    for (const node of voters) node.kill();
    for (const [at, { storage }] of voters.entries())
      for (const row of rowsByVoter[at] ?? []) {
        const pick = ({ length }: number[]) => (row < 0 ? length + row : row);
        await run(corruptRow(storage.mount(world.time.clock), table, pick, '/data/meta'));
      }
    // The first start only quarantines, so the repair must find the intact rows in quarantine.
    for (const node of voters) {
      node.start();
      await world.time.advance(500);
      ok(node.running?.controller?.progress.isDamaged, 'the damage was not found');
      node.kill();
    }
    for (const node of voters) node.start();
    await world.time.advance(5_000);
  };
  const expectRepaired = async (): Promise<void> => {
    ok(
      cluster.activeController !== undefined,
      'rule voters-repair-without-leader: the quorum did not return',
    );
    await run(client.admin.createTopic({ name: 'z' }));
    await world.time.advance(500);
    for (const node of voters) {
      deepStrictEqual(topicsOf(node), [...topics, 'z']);
      ok(node.running?.readiness.isReady);
    }
  };
  return { world, cluster, run, voters, damage, expectRepaired };
}

function topicsOf({ running }: SimNode): string[] | undefined {
  return running?.controller?.image.topics
    .values()
    .map(({ name }) => name)
    .sort();
}

/** Entries 1 and 2, with the voters and the cluster ID, and several later ones each have one intact copy. */
export async function expectEntriesCombined(): Promise<void> {
  const { damage, expectRepaired } = await start();
  await damage('quorum-log', [
    [0, 1, -4, -3],
    [0, -4, -2, -1],
    [1, -3, -2, -1],
  ]);
  await expectRepaired();
}

export async function expectWaitWithoutCopy(): Promise<void> {
  const { cluster, damage } = await start();
  // The broker would tell the voters that they once had more.
  cluster.node(4)?.kill();
  await damage('quorum-log', [[-2], [-2], [-2]]);
  strictEqual(
    cluster.activeController?.id,
    undefined,
    'rule voters-repair-without-leader: the quorum went on without a committed entry',
  );
}

export async function expectChunksCombined(): Promise<void> {
  const MiB = 1024 * 1024;
  const snapshots = { everyBytes: 2 * MiB, trailingBytes: 0, chunkBytes: 300_000 };
  const { world, cluster, run, voters, damage, expectRepaired } = await start(snapshots);
  const config = new Map([['padding', 'x'.repeat(200)]]);
  const groups = Array.from({ length: 11_000 }, (_, at) =>
    record('groupConfigChanged', { group: `g${at}`, config, owner: '' }),
  );
  await run(
    cluster.activeController?.running?.controller?.quorum.propose(encodeChange(groups)) ??
      Promise.resolve(0),
  );
  await world.time.advance(2_000);
  for (const { running } of voters)
    ok((running?.controller?.quorum.state.snapshot?.bytes ?? 0) > 2 * MiB);
  await damage('quorum-snapshot', [
    [0, 1],
    [1, 2],
    [0, 2],
  ]);
  await expectRepaired();
}
