/** Compares what client state is charged with the heap that it takes on a real node. */
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { stateShares } from '../../../proto/model/limits/client-state.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { writers } from '../../sim/scenarios/state-quotas.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';
import { namesInPartition } from '../../support/state-pools.ts';
import { type Shape, shapes, wideTopic } from './state/shapes.ts';

const MiB = 2 ** 20;
const patience = { timeout: 300_000, interval: 500 };
/** Makes a node print its live heap when it gets a signal. */
const probe =
  "process.on('SIGURG', () => { gc(); gc(); console.error('live-heap', process.memoryUsage().heapUsed); })";

async function startNode() {
  const NODE_OPTIONS = `--max-old-space-size=1024 --expose-gc --import=data:text/javascript,${encodeURIComponent(probe)}`;
  const cluster = await ProcessCluster.start({
    nodes: 1,
    settings: { 'session-ms': '30000', 'log-level': 'warn' },
    environment: { ...process.env, NODE_OPTIONS },
  });
  onTestFinished(() => cluster.stop());
  const [node] = cluster.nodes;
  invariant(node !== undefined, 'the cluster has a node');
  const client = await connect({ brokers: cluster.brokers });
  onTestFinished(() => client.close());
  for (const topic of [wideTopic, { name: 'jobs', partitions: 1 }])
    await client.admin.createTopic(topic);
  await client.admin.createQueue({ name: 'first', topics: [wideTopic.name] });
  /** Succeeds once every coordinator has loaded. Only the first call adds state. */
  const useCoordinators = async (): Promise<void> => {
    for (let partition = 0; partition < 16; partition++)
      for (const kind of ['groups', 'transactional-ids', 'locks'] as const)
        await writers[kind](client, namesInPartition(partition, 'first', 1).join());
  };
  await useCoordinators();

  const charges = async () =>
    new Map(
      (await client.admin.quotas.usage(node.id)).state.map(({ kind, bytes }) => [kind, bytes]),
    );
  return {
    node,
    charges,
    measure: async () => {
      node.log.length = 0;
      process.kill(node.pid, 'SIGURG');
      const printed = () => /live-heap (\d+)/.exec(node.log.join('\n'))?.[1];
      await expect.poll(printed, patience).toBeDefined();
      return {
        heap: Number(printed()),
        charged: [...(await charges()).values()].reduce((sum, bytes) => sum + bytes, 0),
      };
    },
    /** Adds entries on `width` connections, each until it is refused. */
    fill: async (
      shape: Shape,
      names: string[],
      width = shape === shapes.queuePartitions ? 4 : 48,
    ): Promise<void> => {
      const fillOn = async (id: number): Promise<void> => {
        using kafka = await KafkaTestClient.connect(node.grpc);
        const channel = new GrpcConnector({ clock: nodeClock }).connect(node.grpc, `filler-${id}`);
        onTestFinished(() => channel.close());
        for (let name = names.pop(); name !== undefined; name = names.pop())
          if (!(await shape({ client, kafka, channel }, name))) return;
      };
      await Promise.all(Array.from({ length: width }, (_, id) => fillOn(id)));
    },
    restart: async (): Promise<void> => {
      // Queue metrics cover a fixed number of partitions, and count the rest.
      const openQueuePartitions = async () => {
        const text = await (await fetch(`http://${node.http}/metrics`)).text();
        return Number(/^highwater_queue_partitions_omitted (\d+)/m.exec(text)?.[1]);
      };
      const before = await openQueuePartitions();
      expect(before).toBeGreaterThan(0);
      await node.kill('SIGKILL');
      node.start();
      await node.ready(patience.timeout);
      await expect.poll(openQueuePartitions, { ...patience, interval: 3_000 }).toBe(before);
      await useCoordinators();
    },
  };
}

const numbered = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, at) => prefix + at);

/** Enough entries of each shape for about 10 MiB. */
const sampleSizes: Partial<Record<keyof typeof shapes, number>> = {
  smallGroups: 4_000,
  offsets: 400,
  offsetMetadata: 100,
  pendingOffsets: 200,
  classicMembers: 480,
  transactionalIds: 10_000,
  participants: 300,
  locks: 8_000,
  lockValues: 4_000,
  queuePartitions: 10,
  settings: 4_000,
  streams: 2_000,
  watchedNames: 48,
  fetchedPartitions: 200,
  // These come last, because their sessions expire.
  members: 3_000,
  assignments: 200,
  subscriptions: 150,
  workers: 300,
};

it('charges every shape of state about as much as its heap, or more', {
  timeout: 900_000,
}, async () => {
  const { fill, measure } = await startNode();
  let before = await measure();
  for (const [name, count] of Object.entries(sampleSizes)) {
    await fill(shapes[name as keyof typeof shapes], numbered(name, count));
    const after = await measure();
    const [heap, charged] = [after.heap - before.heap, after.charged - before.charged];
    console.log(
      `${name}: ${(heap / charged).toFixed(2)} bytes of heap per charged byte, ${Math.round(heap / count)} per entry`,
    );
    // The allowance is for compiled code and caches.
    // Thousands of metadata changes also fill its history and the event journal, which have fixed limits.
    const history = limits.maxMetadataHistoryBytes + limits.maxEventJournalBytes;
    expect.soft(heap, name).toBeLessThan(charged + (name === 'settings' ? history : 2 * MiB));
    before = after;
  }
});

it('loads every coordinator with a 1 GiB heap when all pools are full', {
  timeout: 1_800_000,
}, async () => {
  const { node, fill, measure, charges, restart } = await startNode();
  for (let partition = 0; partition < 16; partition++) {
    const names = (prefix: string) => namesInPartition(partition, prefix, 8_000);
    await fill(
      [shapes.smallGroups, shapes.offsets, shapes.offsets, shapes.offsets][partition] ??
        shapes.offsetMetadata,
      names('g'),
    );
    // New entries stop at 90%. Only existing groups can take the rest.
    await fill(shapes.moreOffsets, names('g'), 8);
    await fill(shapes.participants, names('t'));
    if (partition < 8) await fill(shapes.lockValues, names('l'));
  }
  // A queue's pool depends on its random ID, so one refusal does not mean that all are full.
  for (let round = 0; round < 10; round++)
    await fill(shapes.queuePartitions, numbered(`q${round}-`, 100));
  await fill(shapes.settings, numbered('s'.repeat(200), 20_000));
  const stored = await charges();
  stored.delete('sessions');
  // These are outside the heap. `npm run suite -- scale` holds a million of them.
  stored.delete('transactional-ids');
  expect(stored.size).toBe(5);
  for (const [kind, bytes] of stored)
    expect(bytes / (1_024 * MiB), kind).toBeGreaterThan(
      0.8 * stateShares[kind as keyof typeof stateShares],
    );

  await restart();
  expect(Object.fromEntries(await charges())).toMatchObject(Object.fromEntries(stored));
  console.log(
    'long ticks while loading:',
    node.log.filter((line) => line.includes('long-tick')),
  );
  await fill(shapes.watchedNames, numbered('w', 1_000));
  const { heap, charged } = await measure();
  console.log(
    `${Math.round(heap / MiB)} MiB of heap for ${Math.round(charged / MiB)} MiB charged`,
    stored,
  );
  expect(heap).toBeLessThan(820 * MiB);
});
