/** Scenarios in which a broker's store and its log folders disagree, shared by tests and mutants. */
import { deepStrictEqual, ok, strictEqual } from 'node:assert';
import { encodeLogKey, logName } from '../../../broker/storage/log-key.ts';
import { logTables } from '../../../broker/storage/log-store.ts';
import { encodeChange, record } from '../../../proto/metadata/records.ts';
import { partitionNumber, topicId } from '../../../proto/model/ids.ts';
import type { KeyValueChange, KeyValueEntry } from '../../../proto/runtime/key-value.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { connectClient, startCluster } from './setup.ts';

const tables = [...logTables, 'checksums'];

/** Whether the damaged store has its checksums. One in format 2 has none. */
type Store = 'checked' | 'unchecked';

/** Starts a controller and three brokers. The first broker also has a log that stays undamaged. */
export async function lostLogScene(kind: Store = 'checked') {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  const [, first, second, third] = cluster.nodes;
  ok(first && second && third);
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  const create = (name: string, nodes: readonly SimNode[]) =>
    run(client.admin.createTopic({ name, assignment: [nodes.map(({ id }) => id)] }));
  const producer = client.producer({ acks: 'all' });
  const send = (value: string, topic = 't') => run(producer.send({ topic, value }));
  await create('other', [first]);
  await send('other', 'other');

  const hosted = () => cluster.partitions().find(({ topic }) => topic.name === 't');
  const key = () => ({
    topicId: topicId(hosted()?.topic.topicId ?? ''),
    partition: partitionNumber(0),
  });
  const read = async (): Promise<string[]> => {
    const values: string[] = [];
    for await (const record of (await connectClient(cluster)).reader({ topic: 't', follow: false }))
      values.push(String(record.value));
    return values;
  };
  /** Replaces the first broker's rows of topic `t` without updating any checksum. */
  const changeRows = async (
    names: readonly string[],
    change: (row: KeyValueEntry) => KeyValueEntry | undefined = () => undefined,
  ): Promise<void> => {
    const opener = first.storage.mount(time.clock);
    const store = await opener.open('/data/meta', { durability: 'synced', tables });
    const changes: KeyValueChange[] = [];
    for (const table of names)
      for (const row of store.range(table, {})) {
        if (!row.key.includes(encodeLogKey(key()))) continue;
        changes.push({ table, key: row.key, value: undefined });
        const changed = change(row);
        if (changed !== undefined) changes.push({ table, ...changed });
      }
    ok(changes.length > 0, `no row to change in ${names.join()}`);
    if (kind === 'unchecked')
      for (const { key } of store.range('checksums', {}))
        changes.push({ table: 'checksums', key, value: undefined });
    await run(store.commit(changes));
    await run(store.close());
  };
  return {
    ...{ world, time, cluster, client, first, second, third, run, create, send, key, changeRows },
    state: () => hosted()?.state,
    readAll: () => run(read()),
    removeFolder: () => run(first.disk.mount().removeTree(`/data/logs/${logName(key())}`)),
    stop: async (node: SimNode): Promise<void> => {
      await run(node.running?.stop() ?? Promise.resolve());
      node.kill();
    },
  };
}

type Scene = Awaited<ReturnType<typeof lostLogScene>>;

function flipKeyBit({ key, value }: KeyValueEntry): KeyValueEntry {
  return { key: Buffer.from(key).fill(key.readUInt8(9) ^ 1, 9, 10), value };
}

export const losses = {
  'a flipped bit in its key': (scene: Scene) => scene.changeRows(['log-record'], flipKeyBit),
  'a missing row': (scene: Scene) => scene.changeRows(['log-record']),
  'a missing folder': (scene: Scene) => scene.removeFolder(),
  'neither rows nor a folder': async (scene: Scene) => {
    await scene.changeRows(tables);
    await scene.removeFolder();
  },
};

export type Loss = keyof typeof losses;

/** The damaged broker returns while the only other one with every record is still down. */
export async function expectNoElectionOfLostLog(loss: Loss, store: Store): Promise<void> {
  const scene = await lostLogScene(store);
  const { time, cluster, first, second, third, send, stop } = scene;
  await scene.create('t', [first, second, third]);
  await send('early');
  await stop(third);
  await send('late');
  await stop(second);
  await stop(first);
  await losses[loss](scene);
  for (const node of [first, third]) node.start();
  await time.advance(3_000);
  // The loss must still count after another restart.
  await stop(first);
  first.start();
  await time.advance(3_000);
  strictEqual(scene.state()?.leader, undefined);
  second.start();
  await time.advance(5_000);
  deepStrictEqual(await scene.readAll(), ['early', 'late']);
  ok(cluster.isFullyReplicated, 'a replica is still out of sync');
}

/** The folder holds the only copy. The partition waits, and an operator can accept what is there. */
export async function expectFolderKept(store: Store): Promise<void> {
  const scene = await lostLogScene(store);
  const { time, client, first } = scene;
  await scene.create('t', [first]);
  await scene.send('only');
  await scene.stop(first);
  await losses['a flipped bit in its key'](scene);
  first.start();
  await time.advance(3_000);
  strictEqual(scene.state()?.leader, undefined);
  await scene.run(client.admin.electLeader({ topic: 't', partition: 0 }, { unclean: true }));
  deepStrictEqual(await scene.readAll(), ['only']);
}

/** The store is consistent, and only seconds old, but predates the log. */
export async function expectOlderStoreNoticed(): Promise<void> {
  const scene = await lostLogScene();
  const { time, first } = scene;
  await time.advance(500);
  const older = first.storage.copy();
  await scene.create('t', [first]);
  await scene.send('only');
  await time.advance(500);
  first.kill();
  first.storage = older;
  await scene.removeFolder();
  first.start();
  await time.advance(5_000);
  deepStrictEqual([scene.state()?.leader, scene.state()?.suspects], [undefined, [first.id]]);
}

/** The controllers know a later stamp than the running broker, as after its machine was reverted. */
export async function expectRevertedMachineNoticed(): Promise<void> {
  const scene = await lostLogScene();
  const { time, world, cluster, first } = scene;
  await scene.create('t', [first]);
  await scene.send('only');
  await time.advance(1_000);
  const broker = cluster.image.brokers.get(first.id);
  const quorum = cluster.activeController?.running?.controller?.quorum;
  ok(broker && quorum);
  const stamped = record('brokerStamped', { ...broker, storageStamp: broker.storageStamp + 1 });
  await scene.run(quorum.propose(encodeChange([stamped])));
  await time.advance(1_000);
  ok(
    world.reached.has('node-failed STALE_BROKER_EPOCH'),
    'rule mark-suspects-first: a reverted broker carried on',
  );
  await time.advance(10_000);
  deepStrictEqual([scene.state()?.leader, scene.state()?.suspects], [undefined, [first.id]]);
}

export async function expectTailKeptWithoutActiveFlag(store: Store): Promise<void> {
  const scene = await lostLogScene(store);
  await scene.create('t', [scene.first]);
  await scene.send('only');
  scene.first.kill();
  await scene.changeRows(['log-active']);
  scene.first.start();
  await scene.time.advance(5_000);
  deepStrictEqual(await scene.readAll(), ['only']);
}

export async function expectAbortRebuilt(): Promise<void> {
  const scene = await lostLogScene();
  const { time, client, first } = scene;
  await scene.create('t', [first]);
  const aborted = client.producer({ transactionalId: 'a' }).transaction(async (tx) => {
    await tx.send({ topic: 't', value: 'aborted' });
    throw new Error('abort');
  });
  await scene.run(aborted.catch(() => undefined));
  await scene.send('plain');
  await time.advance(1_000);
  await scene.stop(first);
  await scene.changeRows(['log-aborted'], flipKeyBit);
  first.start();
  await time.advance(3_000);
  deepStrictEqual(await scene.readAll(), ['plain']);
}

export async function expectNeverCreatedLogToLead(): Promise<void> {
  const scene = await lostLogScene();
  const { time, client, first, second } = scene;
  // The store has both gained and lost a log.
  await scene.create('gone', [first]);
  await scene.run(client.admin.deleteTopic('gone'));
  await time.advance(500);
  await scene.stop(first);
  const assignment = [[first.id, second.id]];
  const config = { 'min.insync.replicas': 2 };
  await scene.run(client.admin.createTopic({ name: 't', assignment, config }));
  second.kill();
  first.start();
  await time.advance(3_000);
  strictEqual(scene.state()?.leader, first.id);
}

/** One run for each seed of the mutants' harness. */
export const lostLogRuns: readonly (() => Promise<void>)[] = [
  () => expectNoElectionOfLostLog('neither rows nor a folder', 'checked'),
  () => expectFolderKept('unchecked'),
  expectOlderStoreNoticed,
  () => expectTailKeptWithoutActiveFlag('unchecked'),
  expectNeverCreatedLogToLead,
  expectAbortRebuilt,
  expectRevertedMachineNoticed,
];
