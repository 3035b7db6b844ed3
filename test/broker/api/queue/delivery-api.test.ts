import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import type { QueueConfig } from '../../../../client/admin/queues/queue-config.ts';
import { topicNamed } from '../../../../proto/metadata/image.ts';
import { queuesTopic } from '../../../../proto/metadata/topic-name.ts';
import { groupSubject } from '../../../../proto/model/cluster/event-subjects.ts';
import {
  type AcknowledgeType,
  deadLetterHeaderPrefix,
  deliverAtHeader,
} from '../../../../proto/model/coordination/delivery.ts';
import { nodeId, partitionNumber, topicId } from '../../../../proto/model/ids.ts';
import { offset } from '../../../../proto/model/offset.ts';
import {
  acknowledgementOf,
  type RawJob,
  RawWorker,
} from '../../../sim/cluster/queues/raw-worker.ts';
import { connectClient, createCluster, createScraper } from '../../../sim/scenarios/setup.ts';

const topic = 'jobs';
const all = (jobs: readonly RawJob[], type: AcknowledgeType) =>
  jobs.map((job) => acknowledgementOf(job, type));
const valuesOf = (jobs: readonly RawJob[]) => jobs.map(({ value }) => value);

async function setUp(brokers: number, config: QueueConfig) {
  const { world, cluster } = createCluster(
    ['controller', ...Array<'broker'>(brokers).fill('broker')],
    { heartbeatMs: 250, coordinators: { partitions: 1, segmentBytes: 2 ** 20 } },
  );
  for (const node of cluster.nodes) node.start();
  await world.time.advance(1_500);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  const client = await run(connectClient(cluster));
  const layout = { partitions: 1, replicationFactor: brokers };
  const created = await run(client.admin.createTopic({ name: topic, ...layout }));
  await run(
    client.admin.createTopic({ name: 'dead', ...layout, config: { 'max.message.bytes': '2048' } }),
  );
  await run(
    client.admin.createQueue({
      name: 'mail',
      retry: { initialDelayMs: 0, maxDelayMs: 0 },
      ...config,
      topics: [topic],
    }),
  );
  const partition = { topicId: topicId(created.topicId), partition: partitionNumber(0) };
  const newWorker = (name: string) => new RawWorker(cluster, 'mail', name, partition);
  const producer = client.producer();
  const send = (...values: string[]) =>
    producer.sendBatch(values.map((value) => ({ topic, value })));
  return { world, cluster, client, producer, run, send, newWorker, worker: newWorker('a') };
}

/** A test body that runs on virtual time. */
function scenario(
  brokers: number,
  config: QueueConfig,
  body: (context: Awaited<ReturnType<typeof setUp>>) => Promise<void>,
) {
  return async () => {
    const context = await setUp(brokers, config);
    await context.run(body(context));
  };
}

describe('receive', () => {
  for (const compression of ['none', 'gzip'] as const)
    it(
      `sends 50 workers on one partition less than twice the bytes produced, with compression ${compression}`,
      scenario(1, {}, async ({ client, cluster, newWorker }) => {
        const values = Array.from({ length: 1_000 }, (_, id) =>
          createHash('sha256').update(String(id)).digest('hex').padEnd(200),
        );
        await client.producer({ compression }).sendBatch(values.map((value) => ({ topic, value })));
        const workers = Array.from({ length: 50 }, (_, id) => newWorker(`w${id}`));
        const received = await Promise.all(
          workers.map((worker) => worker.receive({ maxRecords: 20 })),
        );
        expect(valuesOf(received.flat()).sort()).toEqual(values.sort());
        const producedBytes =
          cluster.replica(2, topicNamed(cluster.image, topic)?.topicId ?? '', 0)?.log.files.bytes ??
          0;
        expect(workers.reduce((sum, { receivedBytes }) => sum + receivedBytes, 0)).toBeLessThan(
          2 * producedBytes,
        );
      }),
    );

  it(
    'leaves the records beyond its byte limit for the next request',
    scenario(1, {}, async ({ send, worker }) => {
      await send('a', 'b');
      expect(await worker.receive({ maxBytes: 1 })).toMatchObject([{ value: 'a' }]);
      expect(await worker.receive()).toMatchObject([{ value: 'b', attempt: 1 }]);
    }),
  );

  it(
    'passes over delayed records, and delivers them on time after a failover',
    scenario(2, { delays: true }, async ({ world, client, producer, worker }) => {
      const dueMs = Math.ceil(world.time.clock.wall()) + 3_000;
      const job = (value: string, due: number | string) => ({
        topic,
        value,
        headers: { [deliverAtHeader]: String(due) },
      });
      await producer.sendBatch([
        ...Array.from({ length: 5_000 }, (_, id) => job('later', dueMs + 60_000 + id)),
        job('soon', dueMs),
        job('malformed', 'noon'),
      ]);
      const ready = await worker.receive();
      expect(valuesOf(ready)).toEqual(['malformed']);
      await worker.acknowledge(all(ready, 'accept'));
      await client.admin.electLeader(
        { topic, partition: 0 },
        { leader: worker.nodeId === 2 ? 3 : 2 },
      );
      await world.sleep(200);
      worker.findLeader();
      expect(valuesOf(await worker.receive({ maxWaitMs: 5_000 }))).toEqual(['soon']);
      expect(Math.floor((world.time.clock.wall() - dueMs) / 100)).toBe(0);
    }),
  );

  it(
    'gets nothing from a deposed leader, which confirms nothing either',
    scenario(3, {}, async ({ world, cluster, send, worker, newWorker }) => {
      await send('a', 'b');
      const held = await worker.receive({ maxRecords: 1 });
      const deposed = nodeId(worker.nodeId);
      for (const { id } of cluster.nodes)
        if (id !== deposed) world.network.cutBoth(deposed, nodeId(id));
      await world.sleep(4_000);
      expect(valuesOf(await newWorker('b').receive({ maxWaitMs: 5_000 }))).toEqual(['a', 'b']);
      await Promise.all([
        expect(worker.receive()).rejects.toThrow(),
        expect(worker.acknowledge(all(held, 'accept'))).rejects.toThrow(),
      ]);
    }),
  );

  it(
    'ends when the worker leaves, and its records go to the next',
    scenario(1, {}, async ({ world, send, worker, newWorker }) => {
      await send('a');
      await worker.receive();
      const waiting = [worker, newWorker('b')].map((each) => each.receive({ maxWaitMs: 5_000 }));
      await world.sleep(100);
      await worker.leave();
      expect(await Promise.all(waiting)).toMatchObject([[], [{ value: 'a', attempt: 2 }]]);
    }),
  );

  it(
    'delivers the records that reuse finished offsets after an unclean election',
    scenario(2, {}, async ({ world, cluster, client, send, worker, newWorker }) => {
      const [first, second] = [worker.nodeId, worker.nodeId === 2 ? 3 : 2];
      await client.admin.alterTopic(topic, { 'min.insync.replicas': '1' });
      await client.admin.reassignPartition({ topic, partition: 0 }, [first]);
      await send('lost', 'lost too');
      await worker.acknowledge(all(await worker.receive(), 'accept'));
      await client.admin.electLeader({ topic: queuesTopic, partition: 0 }, { leader: second });
      cluster.node(first)?.loseDisk();
      cluster.node(first)?.start();
      await world.sleep(3_000);
      await client.admin.electLeader({ topic, partition: 0 }, { unclean: true });
      await client.producer().send({ topic, value: 'new' });
      expect(await newWorker('b').receive({ maxWaitMs: 5_000 })).toMatchObject([
        { offset: 0, value: 'new' },
      ]);
    }),
  );
});

describe('acknowledge', () => {
  it(
    'refuses foreign and repeated acknowledgements, and fails malformed ones',
    scenario(1, {}, async ({ send, worker, newWorker }) => {
      await send('a');
      const acks = all(await worker.receive(), 'accept');
      expect(await newWorker('b').acknowledge(acks)).toMatchObject([
        { code: 'RECORD_NOT_ACQUIRED' },
      ]);
      await expect(worker.acknowledge([...acks, ...acks])).rejects.toThrow('without overlap');
      await expect(
        worker.acknowledge(acks.map((ack) => ({ ...ack, lastOffset: offset(2 ** 50) }))),
      ).rejects.toThrow('the limit is 200000');
      await expect(
        worker.acknowledge(Array.from({ length: 25_001 }, () => acks).flat()),
      ).rejects.toThrow('25001 acknowledgements; the limit is 25000');
      expect(await worker.acknowledge(acks)).toEqual([]);
      expect(await worker.acknowledge(acks)).toMatchObject([{ code: 'RECORD_FINISHED' }]);
    }),
  );

  it(
    'writes dead letters with their reason, or as much of them as the topic accepts',
    scenario(1, { deadLetter: 'dead' }, async ({ client, send, worker }) => {
      await send('small', 'x'.repeat(1_950), 'x'.repeat(3_000));
      await worker.acknowledge(
        all(await worker.receive(), 'reject').map((ack) => ({ ...ack, reason: 'no such user' })),
      );
      const letters: object[] = [];
      for await (const { value, headers } of client.reader({
        topic: 'dead',
        from: 'earliest',
        follow: true,
      })) {
        const details = headers.map((header): [string, string] => [
          header.key.slice(deadLetterHeaderPrefix.length),
          String(header.value),
        ]);
        if (letters.push({ bytes: value?.length, ...Object.fromEntries(details) }) === 3) break;
      }
      expect(letters).toMatchObject([
        {
          bytes: 5,
          group: 'mail',
          topic,
          partition: '0',
          offset: '0',
          attempts: '1',
          error: 'no such user',
        },
        { bytes: 1_950 },
        { bytes: 0, offset: '2', omitted: 'true' },
      ]);
    }),
  );

  it(
    'copies a dead record only once its topic is listed in the queue',
    scenario(1, { deadLetter: 'dead' }, async ({ world, client: { admin }, send, worker }) => {
      await admin.createTopic({ name: 'other', partitions: 1, replicationFactor: 1 });
      await admin.alterQueue('mail', { topics: ['other'] });
      await send('secret');
      await worker.acknowledge(all(await worker.receive(), 'reject'));
      await world.sleep(2_000);
      expect(await admin.describeQueue('mail')).toMatchObject({ inFlight: 1, dead: 0 });
      await admin.alterQueue('mail', { topics: [topic] });
      await world.sleep(2_000);
      expect(await admin.describeQueue('mail')).toMatchObject({ inFlight: 0, dead: 1 });
    }),
  );

  it(
    "follows a transaction's outcome across a change of leader",
    scenario(2, {}, async ({ client, producer, send, worker }) => {
      await send('a');
      const first = await worker.receive();
      const aborting = producer.transaction((transaction) =>
        worker.acceptIn(transaction, first, () => Promise.reject(new Error('undone'))),
      );
      await expect(aborting).rejects.toThrow('undone');
      const second = await worker.receive({ maxWaitMs: 5_000 });
      expect(second).toMatchObject([{ attempt: 2 }]);
      const leader = worker.nodeId === 2 ? 3 : 2;
      await producer.transaction((transaction) =>
        worker.acceptIn(transaction, second, () =>
          client.admin.electLeader({ topic, partition: 0 }, { leader }),
        ),
      );
      worker.findLeader();
      expect(await worker.receive({ maxWaitMs: 1_000 })).toEqual([]);
      expect(await worker.acknowledge(all(second, 'accept'))).toMatchObject([
        { code: 'RECORD_FINISHED' },
      ]);
    }),
  );
});

describe("a queue's progress", () => {
  it('raises an event and a metric when retention passes unfinished records, even without a worker', async () => {
    const { world, cluster, client, run, send } = await setUp(1, {});
    await run(send('a', 'b', 'c'));
    await run(client.admin.deleteRecords({ topic, partition: 0, before: 2n }));
    const dropped = async () => {
      for await (const event of client.admin.events({ follow: true }))
        if (event.kind === 'queue-records-dropped') return event;
      return undefined;
    };
    const reported = await run(dropped());
    expect(reported?.subject).toBe(groupSubject('mail'));
    expect(reported?.reason).toContain('up to 2');
    const scrape = createScraper(world);
    const labels = 'queue="mail",topic="jobs",partition="0"';
    for (const node of cluster.brokers) {
      expect(await scrape(node, `queue_events_total{${labels},event="dropped"}`)).toBe(2);
      expect(await scrape(node, `queue_records{${labels},state="ready"}`)).toBe(1);
    }
  });

  it(
    'skips the existing records of a topic if told to, but none in a partition added later',
    scenario(1, {}, async ({ client: { admin }, producer, send }) => {
      await send('old');
      await admin.createQueue({ name: 'news', topics: [topic], from: 'latest' });
      await admin.addPartitions(topic, 2);
      await producer.send({ topic, partition: 1, value: 'new' });
      expect((await admin.describeQueue('news')).partitions).toMatchObject([
        { ready: 0 },
        { ready: 1 },
      ]);
    }),
  );

  it(
    'starts afresh after a reset, and in a new queue of the same name',
    scenario(1, {}, async ({ client, send, worker }) => {
      await send('a', 'b');
      await worker.acknowledge(all(await worker.receive({ maxRecords: 1 }), 'accept'));
      await worker.acknowledge(all(await worker.receive(), 'release'));
      await client.admin.resetQueue('mail', { topic, to: 'earliest' });
      const replayed = await worker.receive();
      expect(replayed).toMatchObject([{ attempt: 1 }, { attempt: 1 }]);
      await worker.acknowledge(all(replayed, 'accept'));
      await client.admin.deleteQueue('mail');
      await expect(worker.receive()).rejects.toMatchObject({ code: 'UNKNOWN_QUEUE' });
      await client.admin.createQueue({ name: 'mail', topics: [topic] });
      expect(await worker.receive()).toEqual(replayed);
    }),
  );
});
