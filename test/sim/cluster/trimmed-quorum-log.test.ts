/** Controllers whose log has given way to a snapshot of the metadata, as after months. */
import { expect, it } from 'vitest';
import { quorumTables, snapshotKey } from '../../../controller/raft/store-rows.ts';
import { connectClient, createCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';
import { recoverQuorumFrom } from './variants/lost-quorum.ts';

/** Three controllers and a broker. A snapshot is due with every entry, and nothing stays before it. */
async function trimmedCluster() {
  const roles = ['controller', 'controller', 'controller', 'broker'] as const;
  const snapshots = { everyBytes: 1, trailingBytes: 0, chunkBytes: 100 };
  const { world, cluster } = createCluster(roles, undefined, { snapshots });
  const { time } = world;
  const done = <Value>(call: Promise<Value>) => time.complete(call, 30_000);
  for (const node of cluster.nodes) node.start();
  const { admin } = await done(connectClient(cluster));
  const create = (name: string) =>
    done(admin.createTopic({ name, partitions: 1, replicationFactor: 1 }));
  await create('early');
  const [first, second, third] = cluster.nodes as [SimNode, SimNode, SimNode, SimNode];
  /** Starts a controller, and resolves to what it has applied at the moment when it is ready. */
  const readyWith = async (node: SimNode) => {
    node.start();
    await time.runUntil(() => node.running?.controller?.readiness().length === 0, 10_000);
    return node.running?.controller?.image;
  };
  return { world, cluster, time, admin, done, create, readyWith, first, second, third };
}

it('one that starts from its snapshot tells of no revision that brokers would wait for in vain', async () => {
  const { time, admin, done, readyWith, second, third } = await trimmedCluster();
  // The log ends with the entry that begins a term, which changes nothing.
  await done(admin.transferController(second.id));
  await time.advance(500);
  third.kill();
  expect((await readyWith(third))?.revision).toBe(second.running?.controller?.image.revision);
});

it.each([
  ['nothing', []],
  ['what the log no longer has', ['missed', 'missed-too']],
])('one that has missed %s is ready once it has caught up, and not before', async (_, names) => {
  const { time, create, readyWith, third } = await trimmedCluster();
  await time.advance(100);
  third.kill();
  for (const name of names) await create(name);
  expect((await readyWith(third))?.topics.size).toBe(1 + names.length);
});

it('one whose snapshot is damaged gets that of the leader, and may lead again', async () => {
  const { time, admin, done, create, readyWith, third } = await trimmedCluster();
  await time.advance(100);
  third.kill();
  const options = { durability: 'synced', tables: quorumTables } as const;
  const store = await third.storage.mount(time.clock).open('/data/meta', options);
  await done(store.commit([{ table: 'quorum', key: snapshotKey, value: Buffer.from('bad') }]));
  await done(store.close());
  await readyWith(third);
  await done(admin.transferController(third.id));
  await create('late');
  expect(third.running?.controller?.image.topics.size).toBe(2);
});

/** Others fill the disk of a node. The twin of its store takes no room: what counts is that it is asked for none. */
function fill({ disk }: SimNode): () => void {
  const { capacityBytes } = disk;
  disk.capacityBytes = 0;
  return () => {
    disk.capacityBytes = capacityBytes;
  };
}

it('one without room for its snapshot says so, goes on with its log, and takes a later one', async () => {
  const { world, time, create, third } = await trimmedCluster();
  await time.advance(100);
  const saved = () => third.running?.controller?.quorum.state.snapshot?.index ?? 0;
  const before = saved();
  const makeRoom = fill(third);
  await create('meanwhile');
  await time.advance(100);
  expect([saved(), third.running?.controller?.image.topics.size]).toEqual([before, 2]);
  expect(world.reached.get('quorum-snapshot-no-space')).toBeGreaterThan(0);
  makeRoom();
  await create('late');
  await time.advance(100);
  expect(saved()).toBeGreaterThan(before);
});

it('one without room for the snapshot of the leader says so once, and takes it when there is', async () => {
  const { world, time, create, third } = await trimmedCluster();
  await time.advance(100);
  third.kill();
  for (const name of ['missed', 'missed-too']) await create(name);
  third.start();
  await time.runUntil(() => third.running?.controller !== undefined, 10_000);
  const makeRoom = fill(third);
  const known = () => third.running?.controller?.image.topics.size;
  await time.advance(3_000);
  expect([known(), world.reached.get('quorum-snapshot-no-space')]).toEqual([1, 1]);
  makeRoom();
  await time.advance(1_000);
  expect(known()).toBe(3);
});

it('a survivor goes on alone with what its snapshot holds, and passes it to a voter that is added', async () => {
  const { cluster, time, admin, done, create, first, second, third } = await trimmedCluster();
  second.loseDisk();
  third.loseDisk();
  first.kill();
  await done(recoverQuorumFrom(cluster, first));
  first.start();
  second.start();
  await time.advance(3_000);
  await done(admin.addVoter(second.id, { address: `${second.host}:9093` }));
  await done(admin.removeVoter(first.id));
  await create('late');
  expect(second.running?.controller?.image.topics.size).toBe(2);
});
