/** Checks the statements and commands of the guide to zones and regions. */
import { describe, expect, it } from 'vitest';
import type { ReaderOptions } from '../../../client/reader/reader-options.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import { commands } from '../../../tools/cli/command-table.ts';
import type { NetworkDescription, NetworkPreset } from '../../../tools/testing/network.ts';
import { nextRecord } from '../../client/support/records.ts';
import { rejection } from '../../client/support/rejection.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { readProjectFile } from '../../support/repository.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { connectClient, createCluster } from './setup.ts';
import { placementOf } from './transaction-cluster.ts';

const guide = readProjectFile('docs/operations/zones-and-regions.md');
const combined = 'broker,controller';
const topic = 'quotes';

/** Nodes with the default timers and instant disks. Each letter of `racks` is one node's rack. */
async function start(
  network: NetworkDescription,
  racks = 'abc',
  roles: ClusterSwarm['roles'] = [combined, combined, combined],
) {
  const timers = { sessionMs: 2_000, heartbeatMs: 400, electionMs: 1_000 };
  const { world, cluster } = createCluster(roles, {
    ...timers,
    ...{ network, flushMs: 0, latencyMs: 0.01 },
  });
  const { time } = world;
  const run = <Value>(work: Promise<Value>) => time.complete(work, 120_000);
  for (const node of cluster.nodes) {
    node.overrides.set('rack', racks.charAt(node.id - 1));
    node.start();
  }
  await time.advance(5_000);
  const client = await run(connectClient(cluster));
  const producer = client.producer({ deliveryTimeoutMs: 15_000 });
  const send = (acks: Acks = 'all', partition = 0, name = topic) =>
    producer.send({ topic: name, partition, value: Buffer.alloc(10_000) }, { acks });
  /** Rounded down to whole milliseconds, on a cluster that has finished all earlier work. */
  const timeOf = async (step: () => Promise<unknown>): Promise<number> => {
    await time.advance(1_000);
    const startMs = time.now();
    return Math.floor(await run(step().then(() => time.now() - startMs)));
  };
  let operators = 0;
  return {
    ...{ world, time, cluster, client, run, send, timeOf },
    create: async (replicas: number[], config = {}, name = topic) => {
      await run(client.admin.createTopic({ name, assignment: [replicas], config }));
      await run(send('all', 0, name));
    },
    /** The time from a `semi-sync` send until a waiting reader has the record. */
    timeUntilRead: async (options: Pick<ReaderOptions, 'readFrom' | 'rack'> = {}) => {
      const reader = client.reader({ topic, from: 'latest', ...options });
      const received = nextRecord(reader[Symbol.asyncIterator]());
      const elapsedMs = await timeOf(() => Promise.all([send('semi-sync'), received]));
      await run(reader.close());
      return elapsedMs;
    },
    /** Runs a command of the guide. */
    highwater: async (line: string) => {
      expect(guide).toContain(`highwater ${line}\n`);
      const entry = commands.findLast(({ name }) => `${line} `.startsWith(`${name} `));
      if (entry === undefined) throw new Error(`unknown command: ${line}`);
      const clientRuntime = () => cluster.clientRuntime(`operator-${operators++}`);
      const operator = { addresses: [...cluster.addresses], clientRuntime, run };
      const rest = line.slice(entry.name.length).trim();
      const { code, out, err } = await runSimulated(operator, await entry.load(), rest);
      expect(code, err).toBe(0);
      return out;
    },
  };
}

const sixNodes = [combined, combined, combined, 'broker', 'broker', 'broker'] as const;

describe('placement across sites', { tags: 'slow' }, () => {
  it('gives new and spread partitions a replica in each, and survives the loss of one', async () => {
    const { cluster, client, run, create, send, highwater } = await start(
      'regions',
      'abcabc',
      sixNodes,
    );
    await create([1, 4, 2]);
    await run(client.admin.createTopic({ name: 'new', partitions: 6 }));
    const sites = (name: string) =>
      cluster
        .partitions()
        .filter((placed) => placed.topic.name === name)
        .map(({ state }) => new Set(state.replicas.map((node) => node % 3)).size);
    expect(sites('new')).toEqual([3, 3, 3, 3, 3, 3]);
    await highwater('cluster spread');
    expect(sites(topic)).toEqual([3]);
    expect(await highwater('cluster describe')).toMatch(/from 1 +- +30\.0 ms +60\.0 ms/);
    for (const node of [1, 4]) cluster.node(node)?.losePower();
    await run(Promise.all([0, 1, 2, 3, 4, 5].map((partition) => send('all', partition, 'new'))));
  });

  it('counts two replicas in one site as enough, unless the min ISR is 3', async () => {
    const { cluster, time, run, create, send } = await start('remote-replica', 'aab');
    await create([1, 2, 3]);
    await create([1, 2, 3], { 'min.insync.replicas': 3 }, 'strict');
    expect((await run(send('semi-sync'))).storedBy).toEqual([1, 2]);
    cluster.node(3)?.losePower();
    await time.advance(5_000);
    expect((await run(send('all'))).storedBy).toEqual([1, 2]);
    expect(await run(rejection(send('all', 0, 'strict')))).toMatchObject({
      details: { lastCode: 'NOT_ENOUGH_REPLICAS' },
    });
  });

  it('survives the loss of one of two sites with four replicas and a voter in a third', async () => {
    const roles = [combined, combined, 'controller', 'broker', 'broker'] as const;
    const { cluster, client, run, send } = await start('regions', 'abcab', roles);
    await run(client.admin.createTopic({ name: topic, partitions: 2, replicationFactor: 4 }));
    await run(Promise.all([send('all', 0), send('all', 1)]));
    for (const node of [1, 4]) cluster.node(node)?.losePower();
    await run(Promise.all([send('all', 0), send('all', 1)]));
  });

  it('does not fail over without the site that has most of the voters', async () => {
    const { cluster, run, create, send } = await start('remote-replica', 'aab');
    await create([1, 3], { 'min.insync.replicas': 1 });
    for (const node of [1, 2]) cluster.node(node)?.losePower();
    expect(await run(rejection(send()))).toMatchObject({ code: 'DEADLINE_EXCEEDED' });
  });
});

describe('the cost of distance', { tags: 'slow' }, () => {
  const rows = [...guide.matchAll(/^\| `([\w-]+)`[^|]* \| (\d) \|((?: \d+ \|){4})$/gm)];

  it('is listed for five layouts', () => expect(rows).toHaveLength(5));

  it.each(rows.map(([, preset, leader, cells = '']) => [preset, Number(leader), cells] as const))(
    'is as listed on %s with leader %i',
    async (preset, leader, cells) => {
      const { create, send, run, timeOf, timeUntilRead } = await start(preset as NetworkPreset);
      await create([leader, ...[1, 2, 3].filter((node) => node !== leader)]);
      // The first `semi-sync` write waits for the controllers.
      await run(send('semi-sync'));
      const measured: number[] = [];
      for (const acks of ['leader', 'semi-sync', 'all'] as const)
        measured.push(await timeOf(() => send(acks)));
      expect([...measured, await timeUntilRead()]).toEqual(cells.match(/\d+/g)?.map(Number));
    },
  );

  it('leaves writes and reads, but not offset commits, when the replicas move together', async () => {
    const scene = await start('remote-replica');
    const { cluster, client, time, run, send, timeOf } = scene;
    await scene.create([1, 2, 3]);
    await scene.highwater('cluster reassign quotes/0 1,2');
    await time.runUntil(() => placementOf(cluster, topic, 0).replicas.length === 2, 10_000);
    await run(client.admin.transferController(3));
    await run(send('semi-sync'));
    expect([await timeOf(send), await scene.timeUntilRead()]).toEqual([2, 2]);
    const consumer = client.consumer({
      group: 'g',
      topics: [topic],
      from: 'earliest',
      autoCommit: false,
    });
    const record = await run(nextRecord(consumer[Symbol.asyncIterator]()));
    expect(await timeOf(() => consumer.commit(record))).toBe(60);
  });

  it('is paid by a linearizable read only while the active controller is the distant one', async () => {
    const { client, run, create, timeOf, highwater } = await start('remote-replica');
    await create([2, 1]);
    const read = async () => {
      const options = { topic, partition: 0, level: 'linearizable', follow: false } as const;
      for await (const record of client.reader(options)) expect(record.offset).toBe(0n);
    };
    await run(client.admin.transferController(3));
    expect(await timeOf(read)).toBe(120);
    await highwater('cluster voters transfer 1');
    expect(await timeOf(read)).toBe(4);
  });

  it('is 1.5 round trips from the acknowledgement of a commit until its records are visible', async () => {
    const { cluster, client, run, time, create } = await start({
      links: [{ between: ['nodes', 'nodes'], roundTrip: 100 }],
    });
    const producer = client.producer({ transactionalId: 'p' });
    await run(producer.transaction(() => undefined));
    const { leader } = placementOf(cluster, '__transactions', 'p');
    await create([1, 2, 3].filter((node) => node !== leader));
    const received = nextRecord(
      client.reader({ topic, from: { offset: 1n } })[Symbol.asyncIterator](),
    );
    const committed = producer.transaction((tx) => tx.send({ topic }));
    const [ackMs = 0, readMs = 0] = await run(
      Promise.all([committed, received].map((step) => step.then(() => time.now()))),
    );
    expect(Math.round(readMs - ackMs)).toBe(150);
  });
});

describe('a distant site', { tags: 'slow' }, () => {
  it('keeps replicas but no leaders once it is drained, even after a restart', async () => {
    const { cluster, client, time, run, create, highwater } = await start('remote-replica');
    await create([3, 1, 2]);
    await run(client.groups.reset('g', { topic, to: 'earliest' }));
    await highwater('cluster drain 3');
    cluster.node(3)?.restart();
    await time.advance(10_000);
    await run(client.admin.createTopic({ name: 'new', partitions: 3 }));
    await time.advance(40_000);
    const roles = cluster
      .partitions()
      .map(({ state }) => `in sync: ${state.isr.length}, led by 3: ${state.leader === 3}`);
    expect(new Set(roles)).toEqual(new Set(['in sync: 3, led by 3: false']));
  });

  it('serves its own readers, which saves traffic but no time', async () => {
    const { cluster, run, create, send, timeUntilRead } = await start({
      preset: 'remote-replica',
      links: [{ between: ['client', [1, 2]], roundTrip: 60 }],
    });
    await create([1, 2, 3]);
    await run(send('semi-sync'));
    const fromLeader = cluster.network.route(1, 'client');
    const measure = async (readFrom: 'leader' | 'nearest') => {
      const { bytes } = fromLeader;
      const elapsedMs = await timeUntilRead({ readFrom, rack: 'c' });
      return { elapsedMs, crossesSites: fromLeader.bytes - bytes > 10_000 };
    };
    expect([await measure('leader'), await measure('nearest')]).toEqual([
      { elapsedMs: 120, crossesSites: true },
      { elapsedMs: 120, crossesSites: false },
    ]);
  });

  it.each([
    [240, false],
    [300, true],
  ])('at %i ms gets a warning about the default timeouts: %s', async (roundTrip, isWarned) => {
    const { world, time } = await start({ links: [{ between: ['nodes', 'nodes'], roundTrip }] });
    await time.advance(30_000);
    expect(world.reached.has('timeout-too-short')).toBe(isWarned);
  });
});
