/**
 * Scenarios in which a voter is restored from an old copy of its disk (rules forks-delete-nothing and
 * chosen-history-is-complete).
 */

import { deepStrictEqual, match, ok, rejects, strictEqual } from 'node:assert';
import { type Client, openClient } from '../../../client/client.ts';
import { chooseHistory } from '../../../controller/state/quorum-recovery.ts';
import { encodeChange, record } from '../../../proto/metadata/records.ts';
import { readAll } from '../../client/support/records.ts';
import { copyStorage } from '../cluster/machine-storage.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { withMetaStore } from '../cluster/variants/lost-quorum.ts';
import { foldersIn } from '../damage/log-files.ts';
import { createScraper, startCluster } from './setup.ts';

const combined = Array<'broker,controller'>(3).fill('broker,controller');
const values = (prefix: string): string[] => [0, 1, 2].map((number) => `${prefix}-${number}`);
const ordersOfNode2 = ['early', 'middle', 'late'].flatMap(values);

/**
 * Node 3 leaves a few changes after the copy, or hangs at once and later reads node 1's handshakes, or
 * hears from a broker that kept running.
 */
type Evidence = 'metadata' | 'handshake' | 'broker';

interface Options {
  readonly roles?: ClusterSwarm['roles'];
  /** How node 3 learns that node 1 went beyond its copy, if it does. */
  readonly evidence?: Evidence;
  readonly snapshots?: ClusterSwarm['snapshots'];
  readonly tiering?: ClusterSwarm['tiering'];
}

/** Node 1 is copied and node 3 leaves. Nodes 1 and 2 go on and lose power, and node 1 is restored. */
async function restoreNode1({ roles = combined, evidence, snapshots, tiering }: Options = {}) {
  const { world, cluster, client } = await startCluster(roles, 3_000, {
    snapshots,
    ...(tiering && { tiering }),
  });
  const run = <Value>(work: Promise<Value>) => world.time.complete(work, 60_000);
  const node = (id: number) => cluster.node(id) as SimNode;
  let clients = 0;
  // Clients with one name would draw the same request IDs.
  const connect = () =>
    run(openClient(cluster.clientRuntime(`c${++clients}`), { brokers: cluster.addresses }));
  const write = async (writer: Client, topic: string, prefix: string): Promise<void> => {
    const producer = writer.producer({ acks: 'all' });
    for (const value of values(prefix)) await run(producer.send({ topic, value }));
    await run(producer.close());
  };
  const start = async (...ids: number[]): Promise<void> => {
    for (const id of ids) node(id).start();
    await world.time.advance(5_000);
  };
  const read = async (topic: string): Promise<string[]> => {
    const reader = await connect();
    const records = await run(readAll(reader, { topic, from: 'earliest', follow: false }));
    return records.map((each) => each.text());
  };
  const config = tiering === undefined ? {} : { 'remote.storage.enable': true };
  await run(client.admin.createTopic({ name: 'orders', assignment: [[1, 2, 3]], config }));
  await write(client, 'orders', 'early');
  await world.time.advance(1_000);
  const copy = copyStorage(node(1));
  if (evidence === 'metadata')
    for (const name of ['a', 'b', 'c']) await run(client.admin.createTopic({ name }));
  await world.time.advance(100);
  if (evidence === 'handshake') node(3).pause();
  else node(3).kill();
  await write(client, 'orders', 'middle');
  node(1).restart();
  await world.time.advance(4_000);
  await run(client.admin.createTopic({ name: 'invoices', assignment: [[1, 2]] }));
  await write(client, 'orders', 'late');
  await write(client, 'invoices', 'invoice');
  await run(client.close());
  await world.time.advance(1_000);
  if (evidence === 'handshake') {
    // Unlike a real one, a simulated machine does not keep the data of connections that timed out.
    node(1).kill();
    node(1).start();
    await world.time.advance(100);
  }
  // A paused node 3 reads what its machine has received meanwhile, but gets no further.
  for (const id of [1, 2]) world.network.cut(node(3).id, node(id).id);
  node(3).resume();
  await world.time.advance(100);
  node(2).losePower();
  node(1).loseDisk(copy);
  world.network.healAll();
  const forks = () => [1, 2, 3].map((id) => node(id).running?.controller?.forks.problem);
  return { world, cluster, run, node, connect, write, start, read, forks };
}

/** Nodes 1 and 3 serve a second history, and then node 2 returns with the first. */
async function fork(options?: Options) {
  const scene = await restoreNode1(options);
  const { run, node, connect, write, start } = scene;
  await start(1, 3);
  const client = await connect();
  await run(client.admin.createTopic({ name: 'refunds', assignment: [[1, 3]] }));
  // The partition waits for node 2. Without it, it reuses that node's offsets and epochs.
  await run(client.admin.electLeader({ topic: 'orders', partition: 0 }, { unclean: true }));
  await write(client, 'orders', 'after');
  await write(client, 'refunds', 'refund');
  // The second history grows longer than the first.
  for (let more = 0; more < 20; more++) await run(client.admin.createTopic({ name: `t${more}` }));
  const removed: string[] = [];
  node(2).onOperation = (kind, path) => {
    if (['remove', 'rename', 'truncate'].includes(kind) && /\/logs\/[^/]+$/.test(path))
      removed.push(path);
  };
  await start(2);
  return { ...scene, client, removed };
}

function topicsOf({ running }: SimNode): string[] {
  return running?.controller?.image.topics.values().map(({ name }) => name) ?? [];
}

/** With `isCompacted`, the leader would send node 2 a snapshot instead of entries. */
export async function expectForkHalts(isCompacted: boolean): Promise<void> {
  const snapshots = isCompacted
    ? { everyBytes: 500, trailingBytes: 0, chunkBytes: 512 }
    : undefined;
  const { world, cluster, run, node, start, forks, client, removed } = await fork({ snapshots });
  const expectHalted = async (): Promise<void> => {
    ok(
      topicsOf(node(2)).includes('invoices'),
      'rule forks-delete-nothing: node 2 lost its committed metadata',
    );
    deepStrictEqual(
      removed,
      [],
      'rule forks-delete-nothing: node 2 removed a log because of the other history',
    );
    strictEqual(
      cluster.activeController?.id,
      undefined,
      'rule forks-delete-nothing: a controller is active after a fork',
    );
    for (const problem of forks())
      match(problem ?? '', /nodes 1, 3 have history \w{8} at revision \d+/);
    strictEqual(await createScraper(world)(node(1), 'metadata_forked'), 1);
    for (const { running } of cluster.nodes)
      for (const reason of running?.readiness.reasons ?? []) match(reason, /forked-metadata/);
  };
  await expectHalted();
  const { status, problems } = await run(client.admin.health());
  strictEqual(status, 'unavailable');
  match(problems[0] ?? '', /node 2 has history \w{8} .*forked-metadata/);
  await rejects(run(client.admin.createTopic({ name: 'more' }, { timeoutMs: 2_000 })));
  // Nodes 1 and 3 are a majority, and must remember the fork without node 2.
  for (const each of cluster.nodes) each.losePower();
  await start(1, 3);
  strictEqual(
    cluster.activeController?.id,
    undefined,
    'rule forks-delete-nothing: a restart ended the halt',
  );
  await start(2);
  await expectHalted();
}

/** The rolled-back voters have only elected a leader, whose first entry contradicts node 2's log. */
export async function expectCommittedEntriesKept(): Promise<void> {
  const { world, cluster } = await startCluster(
    ['controller', 'controller', 'controller', 'broker'],
    3_000,
  );
  const [first, second, third, broker] = cluster.nodes as [SimNode, SimNode, SimNode, SimNode];
  const copy = copyStorage(first);
  third.kill();
  broker.kill();
  await world.time.advance(4_000);
  const { revision } = second.running?.controller?.image ?? { revision: 0 };
  for (const node of [first, second]) node.losePower();
  first.loseDisk(copy);
  // Keep the quorum from deciding anything, and take it past node 2's term.
  for (let round = 0; round < 3; round++) {
    for (const node of [first, third]) node.kill();
    for (const node of [first, third]) node.start();
    await world.time.runUntil(() => cluster.activeController !== undefined, 5_000);
  }
  second.start();
  await world.time.advance(3_000);
  const image = second.running?.controller?.image;
  strictEqual(
    image?.revision,
    revision,
    'rule forks-delete-nothing: committed entries were replaced',
  );
  strictEqual(
    cluster.activeController?.id,
    undefined,
    'rule forks-delete-nothing: a controller is active after a fork',
  );
}

/** Only a broker that was down has the first history, because node 2 never returns. */
export async function expectBrokerRevealsFork(): Promise<void> {
  const { cluster, node, start, forks } = await restoreNode1({ roles: [...combined, 'broker'] });
  node(4).losePower();
  await start(1, 3);
  ok(cluster.activeController !== undefined);
  await start(4);
  match(
    forks()[0] ?? '',
    /node 4 has history/,
    'rule forks-delete-nothing: a broker joined another history',
  );
  strictEqual(node(4).running?.broker?.replicaManager, undefined);
}

export async function expectChosenHistoryReturns(chosen: 2 | 3): Promise<void> {
  const { cluster, run, node, connect, write, start, read, forks } = await fork();
  for (const each of cluster.nodes) each.kill();
  await run(withMetaStore(cluster, node(chosen), chooseHistory));
  await start(1, 2, 3);
  await start();
  deepStrictEqual(forks(), [undefined, undefined, undefined]);
  const client = await connect();
  await write(client, 'orders', 'last');
  const orders = chosen === 2 ? ordersOfNode2 : ['early', 'after'].flatMap(values);
  const [topic, prefix] = chosen === 2 ? ['invoices', 'invoice'] : ['refunds', 'refund'];
  deepStrictEqual(await read(topic), values(prefix));
  // Each replica must have the same records, so read with each one missing in turn.
  for (const each of cluster.nodes) {
    each.kill();
    await start();
    deepStrictEqual(
      await read('orders'),
      [...orders, ...values('last')],
      'rule chosen-history-is-complete: wrong records',
    );
    await start(each.id);
  }
  strictEqual((await run(client.admin.health())).status, 'healthy');
  const kept = filesUnder(node(chosen === 2 ? 3 : 2), 'quarantine');
  for (const value of chosen === 2 ? ['after-2', 'refund-2'] : ['late-2', 'invoice-2'])
    ok(
      kept.includes(value),
      `rule chosen-history-is-complete: record ${value} of the other history was not kept`,
    );
}

/**
 * The second history uploads its records at offsets where the first has acknowledged others, in the
 * same leader epoch. With one round of writes, even the two logs' ends are the same.
 */
export async function expectTieredRecordsKept(rounds: 1 | 2): Promise<void> {
  const scene = await restoreNode1({ tiering: { checkMs: 100 } });
  const { cluster, run, node, connect, write, start, read } = scene;
  await start(1, 3);
  const client = await connect();
  await run(client.admin.electLeader({ topic: 'orders', partition: 0 }, { unclean: true }));
  await run(client.admin.alterTopic('orders', { 'remote.upload.interval.ms': '100' }));
  for (const prefix of ['after', 'later'].slice(0, rounds)) await write(client, 'orders', prefix);
  await start();
  const uploaded = await read('orders');
  await start(2);
  for (const each of cluster.nodes) each.kill();
  await run(withMetaStore(cluster, node(2), chooseHistory));
  await start(1, 2, 3);
  await start();
  await write(await connect(), 'orders', 'last');
  const served = await read('orders');
  deepStrictEqual(
    served,
    [...uploaded, ...values('last')],
    'rule manifest-is-contiguous: the log contradicts the bucket',
  );
  const kept = filesUnder(node(2), 'kept');
  for (const value of ordersOfNode2)
    ok(
      served.includes(value) || kept.includes(value),
      `rule chosen-history-is-complete: record ${value} was deleted`,
    );
  ok(!served.includes('late-2'));
}

/** Node 3 is shut down while it moves the logs of the other history to quarantine. */
export async function expectQuarantineResumed(): Promise<void> {
  const { world, cluster, run, node, start } = await fork();
  for (const each of cluster.nodes) each.kill();
  await run(withMetaStore(cluster, node(2), chooseHistory));
  await start(1, 2);
  node(3).slowDown(100);
  node(3).start();
  const isUnderway = () => foldersIn(node(3).disk, '/data/quarantine').length > 0;
  ok(await world.time.runUntil(isUnderway, 10_000));
  node(3).restart();
  await world.time.advance(3_000);
  node(3).slowDown(0);
  await start();
  const kept = filesUnder(node(3), 'quarantine');
  ok(
    kept.includes('after-2'),
    'rule chosen-history-is-complete: a log of the other history stayed in use',
  );
}

/** The content of the files in a folder of the data directory. */
function filesUnder({ disk }: SimNode, folder: string): string {
  type Entry = typeof disk.tree.root | ReturnType<typeof disk.tree.root.entries.get>;
  const child = (parent: Entry, name: string): Entry =>
    parent?.kind === 'directory' ? parent.entries.get(name) : undefined;
  const content = (entry: Entry): string =>
    entry?.kind === 'directory'
      ? [...entry.entries.values()].map(content).join()
      : Buffer.from(entry?.content() ?? []).toString('latin1');
  return content(child(child(disk.tree.root, 'data'), folder));
}

/** Node 3 knows that node 1 once had more, so they wait for node 2. */
export async function expectRollbackNoticed(evidence: Evidence): Promise<void> {
  const roles = evidence === 'broker' ? ([...combined, 'broker'] as const) : combined;
  const { cluster, run, connect, start, read, forks } = await restoreNode1({ evidence, roles });
  await start(3);
  await start(1);
  strictEqual(
    cluster.activeController?.id,
    undefined,
    'rule detect-rolled-back-voters: a rolled-back voter formed a quorum',
  );
  await start(2);
  await start();
  deepStrictEqual(forks(), [undefined, undefined, undefined]);
  deepStrictEqual(await read('orders'), ordersOfNode2);
  deepStrictEqual(await read('invoices'), values('invoice'));
  const client = await connect();
  strictEqual((await run(client.admin.health())).status, 'healthy');
  ok(cluster.nodes.every(({ running }) => running?.readiness.isReady));
}

/** As after a machine was reverted with its memory, the leader commits a change of another history. */
export async function expectForeignChangeHalts(): Promise<void> {
  const { world, cluster } = await startCluster(combined, 3_000);
  const foreign = encodeChange([
    record('historyExtended', { previousDigest: 1, digest: 2, spanId: 3, stored: [] }),
    record('groupConfigChanged', { group: 'g', config: new Map([['a', 'b']]), owner: '' }),
  ]);
  void cluster.activeController?.running?.controller?.quorum
    .propose(foreign)
    .catch(() => undefined);
  await world.time.advance(3_000);
  strictEqual(cluster.activeController?.id, undefined);
  strictEqual(cluster.image.groupConfigs.size, 0);
  ok(cluster.nodes.every(({ running }) => running?.controller?.forks.problem !== undefined));
}
