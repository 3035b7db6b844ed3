import { describe, expect, it } from 'vitest';
import type { ReaderOptions } from '../../../client/reader/reader-options.ts';
import { Session } from '../../../client/session.ts';
import {
  fetchApi,
  listOffsetsApi,
  offsetForLeaderEpochApi,
} from '../../../proto/kafka/messages/records.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { batchHeaders } from '../../../proto/records/batch-header.ts';
import { promptResponse } from '../../support/runtime/memory-bucket.ts';
import { connectClient, createCluster, createScraper, startCluster } from './setup.ts';

const target = { topic: 't', partition: 0 };
const tiered = {
  'remote.storage.enable': 'true',
  'remote.upload.interval.ms': '100',
  'local.retention.ms': '0',
} as const;
const reserveBytes = 8 * 1024 * 1024;
const forbidden = { appliedAfterMs: undefined, respondsAfterMs: 1, failure: 'denied' } as const;

/** One partition, led by broker 2, that keeps nothing locally once it is uploaded. */
async function start(
  replicas = [2, 3],
  config: Record<string, string> = tiered,
  objectsPerPage = 2,
  bounds: { readonly maxProducerBytes?: number } = {},
) {
  const { world, cluster } = createCluster(['controller', 'broker', 'broker'], {
    heartbeatMs: 250,
    bounds: { reserveBytes, ...bounds },
    settings: {
      'retention-check-ms': '300',
      'backup-interval-ms': '2000',
      'backup-retention-ms': '500',
    },
    tiering: { checkMs: 100, objectsPerPage, orphanGraceMs: 100 },
  });
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  const until = async (condition: () => boolean) =>
    expect(await time.runUntil(condition, 60_000)).toBe(true);
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await run(connectClient(cluster));
  const { topicId } = await run(
    client.admin.createTopic({
      name: 't',
      assignment: [replicas],
      config: { 'min.insync.replicas': '1', ...config },
    }),
  );
  const replica = (node: number) => cluster.replica(node, topicId, 0);
  const send = (value: string) => run(client.producer().send({ topic: 't', value }));
  const untilRemote = (node = 2) =>
    until(() => replica(node)?.reader.localStartOffset === replica(node)?.logEndOffset);
  /** Writes each value into an object of its own. */
  const upload = async (...values: string[]): Promise<void> => {
    for (const value of values) {
      await send(value);
      await untilRemote();
    }
  };
  const collect = async (options: Partial<ReaderOptions>): Promise<string[]> => {
    const values: string[] = [];
    for await (const { value } of client.reader({
      topic: 't',
      follow: false,
      session: new Session(),
      ...options,
    }))
      values.push(String(value));
    return values;
  };
  const read = (options: Partial<ReaderOptions> = {}) => run(collect(options));
  const objectKeys = () =>
    [...cluster.bucket.objects.keys()].filter((key) => key.endsWith('.log')).sort();
  return {
    world,
    cluster,
    client,
    admin: client.admin,
    topicId,
    run,
    until,
    replica,
    send,
    untilRemote,
    upload,
    read,
    objectKeys,
  };
}

type Scenario = Awaited<ReturnType<typeof start>>;

async function kafkaFetch({ cluster, run }: Scenario, offsets: Record<string, number>) {
  using kafka = await run(cluster.connectKafka(2));
  const topics = Object.entries(offsets).map(([topic, fetchOffset]) => ({
    topic,
    partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 10_000 }],
  }));
  const { responses } = await run(kafka.send(fetchApi, 11, { isolationLevel: 1, topics }));
  return responses
    .flatMap(({ partitions }) => partitions)
    .map((data) => ({ ...data, text: Buffer.concat([data.records ?? []].flat()).toString() }));
}

async function kafkaOffset({ cluster, run }: Scenario, timestamp: number, node = 2) {
  using kafka = await run(cluster.connectKafka(node));
  const topics = [{ name: 't', partitions: [{ partitionIndex: 0, timestamp }] }];
  return (await run(kafka.send(listOffsetsApi, 11, { replicaId: -1, topics }))).topics[0]
    ?.partitions[0];
}

/** Whether the replica would recognize a retry of the batch at offset 0. */
async function knowsFirstBatch({ replica, run }: Scenario, node: number): Promise<boolean> {
  const { log, reader } = replica(node) ?? {};
  const read = await run(
    Promise.resolve(reader?.read({ from: offset(0), maxBytes: 1, upTo: offset(1) })),
  );
  return [...batchHeaders(Buffer.concat(read?.buffers ?? []))].some(
    (header) => log?.producers.check(header)?.kind === 'duplicate',
  );
}

describe('reads of a tiered topic', () => {
  it('find uploaded records by offset, timestamp and epoch, on every replica', {
    tags: 'slow',
  }, async () => {
    const scenario = await start();
    const { world, cluster, admin, run, replica, upload, read } = scenario;
    await upload('a');
    const firstEpoch = replica(2)?.leaderEpoch ?? 0;
    for (const leader of [3, 2]) {
      await run(admin.electLeader(target, { leader }));
      await scenario.until(() => replica(leader)?.isLeader === true);
    }
    const timestamp = Math.floor(world.time.clock.wall());
    await upload('b', 'c', 'd');

    for (const readFrom of [2, 3]) expect(await read({ readFrom })).toEqual(['a', 'b', 'c', 'd']);
    expect(await read({ from: { timestamp } })).toEqual(['b', 'c', 'd']);
    for (const [query, found] of [
      [timestamp, 1],
      [-2, 0],
      [-3, 3],
      [-4, 4],
      [-5, 3],
    ] as const)
      expect(await kafkaOffset(scenario, query)).toMatchObject({ offset: found });
    using kafka = await run(cluster.connectKafka(2));
    const topics = [{ topic: 't', partitions: [{ partition: 0, leaderEpoch: firstEpoch }] }];
    expect(await run(kafka.send(offsetForLeaderEpochApi, 3, { topics }))).toMatchObject({
      topics: [{ partitions: [{ endOffset: 1 }] }],
    });
  });

  it('hide aborted records, even on a new replica that has copied none of the log', async () => {
    const scenario = await start([2]);
    const { world, client, admin, run, until, replica, upload, read, objectKeys } = scenario;
    const aborting = client.producer().transaction(async (transaction) => {
      await transaction.send({ topic: 't', value: 'aborted' });
      await world.sleep(500);
      throw new Error(`${objectKeys().length} objects while open`);
    });
    await expect(run(aborting)).rejects.toThrow('0 objects while open');
    await upload('plain');
    await run(admin.reassignPartition(target, [2, 3]));
    await until(() => replica(3)?.status.isInIsr === true);

    expect(replica(3)?.log.files.bytes).toBe(0);
    expect(await read({ readFrom: 3 })).toEqual(['plain']);
    expect(await read({ readFrom: 3, isolation: 'uncommitted' })).toEqual(['aborted', 'plain']);
    expect(await kafkaFetch(scenario, { t: 0 })).toMatchObject([
      { errorCode: 0, logStartOffset: 0, text: expect.not.stringContaining('aborted') as unknown },
    ]);
  });

  it('download many small objects at once, with one request each', { tags: 'slow' }, async () => {
    const { world, cluster, upload, read } = await start([2], tiered, 20);
    const values = Array.from({ length: 30 }, (_, index) => String(index));
    await upload(...values);
    let [requests, inFlight, maxInFlight] = [0, 0, 0];
    cluster.bucket.behavior = ({ kind, key }) => {
      if (kind !== 'get' || !key.endsWith('.log')) return promptResponse;
      requests++;
      maxInFlight = Math.max(maxInFlight, ++inFlight);
      world.time.clock.after(400, () => inFlight--);
      return { appliedAfterMs: 1, respondsAfterMs: 400 };
    };
    expect(await read()).toEqual(values);
    expect(requests).toBe(values.length);
    expect(maxInFlight).toBeGreaterThan(20);
  });

  it('never serve a corrupt or missing object', async () => {
    const scenario = await start([2]);
    const { objects } = scenario.cluster.bucket;
    await scenario.upload('first', 'second', 'third');
    const [, corrupt = '', missing = ''] = scenario.objectKeys();
    // The leader epoch, which the batch's own checksum does not cover.
    objects.get(corrupt)?.writeInt32BE(99, 12);
    objects.delete(missing);

    expect((await kafkaFetch(scenario, { t: 0 }))[0]?.text).toContain('first');
    for (const t of [1, 2])
      expect(await kafkaFetch(scenario, { t })).toMatchObject([{ errorCode: 56, text: '' }]);
    expect(scenario.world.reached.has('remote-read-failed CORRUPT_LOG')).toBe(true);
  });

  it('return the local partitions of a fetch while the bucket hangs', async () => {
    const scenario = await start([2]);
    const { cluster, client, admin, run, upload } = scenario;
    await upload('remote');
    await run(admin.createTopic({ name: 'u', assignment: [[2]] }));
    await run(client.producer().send({ topic: 'u', value: 'local' }));
    cluster.bucket.behavior = () => ({ ...forbidden, respondsAfterMs: 600_000 });
    expect(await kafkaFetch(scenario, { t: 0, u: 0 })).toMatchObject([
      { errorCode: 0, text: '' },
      { text: expect.stringContaining('local') as unknown },
    ]);
  });
});

describe('uploads', () => {
  it('report an outage, through which writes and failovers continue and nothing is deleted', async () => {
    const scenario = await start();
    const { world, cluster, admin, run, replica, send, upload, untilRemote, read } = scenario;
    await upload('a');
    cluster.bucket.behavior = () => forbidden;
    await run(admin.electLeader(target, { leader: 3 }));
    await scenario.until(() => replica(3)?.isLeader === true);
    await send('b');
    await world.time.advance(2_000);

    expect(replica(3)?.reader.localStartOffset).toBe(1);
    expect(await kafkaOffset(scenario, -2, 3)).toMatchObject({ errorCode: 56 });
    expect((await run(admin.health())).problems).toEqual([
      expect.stringContaining('1 partition is not being uploaded'),
    ]);
    const leader = cluster.node(3);
    expect(
      leader && (await createScraper(world)(leader, 'remote_upload_lag_seconds{topic="t"}')),
    ).toBeGreaterThan(1);

    cluster.bucket.behavior = () => promptResponse;
    await untilRemote(3);
    expect(await read()).toEqual(['a', 'b']);
    expect((await run(admin.health())).status).toBe('healthy');
  });

  it("free a follower's disk that filled up during an outage", { tags: 'slow' }, async () => {
    const { cluster, until, replica, send, untilRemote, read } = await start();
    cluster.bucket.behavior = () => forbidden;
    // Enough for an object of several blocks.
    const values = Array.from('abcdefgh', (letter) => letter.repeat(600_000));
    for (const value of values) await send(value);
    const disk = cluster.node(nodeId(3))?.disk;
    if (disk !== undefined) disk.capacityBytes = disk.usedBytes + reserveBytes - 1_000_000;
    await until(() => replica(3)?.log.capacity.hasSpaceFor(1) === false);
    await send('last');
    expect(replica(3)?.isStopped).toBe(true);

    cluster.bucket.behavior = () => promptResponse;
    await untilRemote();
    await until(() => replica(3)?.highWatermark === values.length + 1);
    expect((await read({ readFrom: 3 })).map((value) => value[0]).join('')).toBe('abcdefghl');
  });

  it('begin at the start of a topic that is tiered later, even inside a batch', async () => {
    const { client, admin, run, untilRemote, read } = await start([2, 3], {});
    const producer = client.producer();
    await run(Promise.all(['a', 'b', 'c'].map((value) => producer.send({ topic: 't', value }))));
    await run(admin.deleteRecords({ ...target, before: 1n }));
    await run(admin.alterTopic('t', tiered));
    await untilRemote();
    expect(await read()).toEqual(['b', 'c']);
  });

  it('never go to another bucket, whose emptiness also moves no consumer', async () => {
    const scenario = await start();
    const { world, cluster, admin, run, until, replica, send, upload, objectKeys } = scenario;
    await upload('a');
    await scenario.untilRemote(3);
    const { objects } = cluster.bucket;
    const original = new Map(objects);
    objects.clear();
    await run(admin.createTopic({ name: 'u', assignment: [[3]], config: tiered }));
    await run(admin.electLeader(target, { leader: 3 }));
    await until(() => replica(3)?.isLeader === true);
    await send('b');
    await world.time.advance(1_000);
    expect(objectKeys()).toEqual([]);
    expect(replica(3)?.reader.remote?.uploadStatus?.problem).toContain("not this cluster's bucket");
    expect(await kafkaOffset(scenario, -2, 3)).toMatchObject({ errorCode: 56 });

    for (const [key, bytes] of original) objects.set(key, bytes);
    await scenario.untilRemote(3);
    await world.time.advance(1_000);
    expect(await scenario.read()).toEqual(['a', 'b']);
  });

  it('stop at an outdated manifest, and remove nothing until the operator gives up its records', async () => {
    const scenario = await start([2]);
    const { world, cluster, admin, topicId, run, replica, upload, read, objectKeys } = scenario;
    const { objects } = cluster.bucket;
    await upload('a');
    const outdated = [...objects].filter(([key]) => key === `manifests/${topicId}/0`);
    await upload('b');
    await world.time.advance(1_000);
    cluster.node(2)?.kill();
    for (const [key, bytes] of outdated) objects.set(key, bytes);
    cluster.node(2)?.start();
    await scenario.send('c');
    await world.time.advance(3_000);
    expect(objectKeys()).toHaveLength(2);
    expect(replica(2)?.reader.remote?.uploadStatus?.problem).toContain(
      'offsets 1 to 1 are neither',
    );
    expect(await kafkaFetch(scenario, { t: 1 })).toMatchObject([{ errorCode: 56 }]);

    await run(admin.deleteRecords({ ...target, before: 2n }));
    await scenario.untilRemote();
    expect(await read()).toEqual(['c']);
  });

  it('stop instead of replacing a lost manifest', async () => {
    const { world, cluster, topicId, until, replica, send, upload } = await start([2]);
    await upload('a');
    cluster.bucket.objects.delete(`manifests/${topicId}/0`);
    await send('b');
    await until(() => world.reached.has('remote-upload-failed CORRUPT_LOG'));
    expect(replica(2)?.reader.remote?.uploadStatus?.problem).toContain('is missing');
    expect(replica(2)?.reader.localStartOffset).toBe(1);
  });
});

describe('a replica that lacks the uploaded records', () => {
  it('learns their producers when it is added', async () => {
    const scenario = await start([2]);
    const { admin, run, until, replica, upload } = scenario;
    await upload('a');
    await run(admin.reassignPartition(target, [3]));
    await until(() => replica(3)?.isLeader === true);
    expect(await knowsFirstBatch(scenario, 3)).toBe(true);
  });

  it('learns their producers even if the leader has to load them first', async () => {
    // With so little memory, a node reads the producers of only one log in a tick.
    const scenario = await start([2, 3], tiered, 2, { maxProducerBytes: 512 });
    const { world, cluster, client, admin, run, until } = scenario;
    const partitions = [0, 1, 2];
    const assignment = partitions.map(() => [2, 3]);
    const { topicId } = await run(admin.createTopic({ name: 'wide', assignment, config: tiered }));
    const onNode = (node: number) => partitions.map((at) => cluster.replica(node, topicId, at));
    const sendToEach = async (value: string): Promise<void> => {
      const producer = client.producer();
      for (const partition of partitions)
        await run(producer.send({ topic: 'wide', partition, value }));
    };
    await sendToEach('uploaded');
    await until(() => onNode(2).every((replica) => replica?.reader.localStartOffset === 1));
    cluster.bucket.behavior = ({ kind }) => (kind === 'put' ? forbidden : promptResponse);
    await sendToEach('local');
    await world.time.advance(20_000);

    cluster.node(nodeId(3))?.loseDisk();
    cluster.node(nodeId(3))?.start();
    await until(() => onNode(3).every((replica) => replica?.logEndOffset === 2));
    const producersOf = (node: number) =>
      onNode(node).map((it) => it?.log.producers.current?.describe());
    await until(() => producersOf(3).every((producers) => producers !== undefined));
    expect(producersOf(3).map((producers) => producers?.length)).toEqual([2, 2, 2]);
  });

  it('waits for the bucket after an unclean election, then continues at its end', async () => {
    const scenario = await start();
    const { world, cluster, admin, run, until, replica, send, upload, read } = scenario;
    cluster.node(nodeId(3))?.kill();
    await upload('a', 'b');
    cluster.node(2)?.kill();
    cluster.node(nodeId(3))?.start();
    cluster.bucket.behavior = () => forbidden;
    await world.time.advance(3_000);
    await run(admin.electLeader(target, { unclean: true }));
    await until(() => replica(3)?.reader.remote?.uploadStatus?.problem !== undefined);
    expect(replica(3)?.isLeader).toBe(false);

    cluster.bucket.behavior = () => promptResponse;
    expect(await send('c')).toMatchObject({ offset: 2n });
    expect(await read()).toEqual(['a', 'b', 'c']);
    expect(await knowsFirstBatch(scenario, 3)).toBe(true);
  });
});

describe('the bucket', () => {
  it('loses deleted records, expired records and deleted topics', { tags: 'slow' }, async () => {
    const { cluster, admin, topicId, run, until, send, upload, read, objectKeys } = await start();
    await upload('a', 'b', 'c');
    expect(await run(admin.deleteRecords({ ...target, before: 1n }))).toEqual({
      logStartOffset: 1n,
    });
    expect(await read()).toEqual(['b', 'c']);
    await until(() => objectKeys().length === 2);

    await run(admin.alterTopic('t', { 'retention.bytes': '1' }));
    await until(() => objectKeys().length === 1);
    expect(await read()).toEqual(['c']);

    await send('not uploaded yet');
    expect(await run(admin.deleteRecords({ ...target, before: 4n }))).toEqual({
      logStartOffset: 4n,
    });
    await upload('d');
    await run(admin.deleteTopic('t'));
    await until(() => cluster.bucket.objects.keys().every((key) => !key.includes(topicId)));
  });
});

describe('turning tiering off', () => {
  const off = { 'remote.storage.enable': false, 'remote.log.delete.on.disable': true };

  it('frees a full disk while the bucket is down, and tiering starts afresh later', async () => {
    const { cluster, admin, topicId, run, until, replica, send, upload, read } = await start([2]);
    await upload('only in the bucket');
    cluster.bucket.behavior = () => forbidden;
    await send('x'.repeat(600_000));
    await send('kept');
    const disk = cluster.node(2)?.disk;
    if (disk !== undefined) disk.capacityBytes = disk.usedBytes + reserveBytes - 100_000;
    await until(() => replica(2)?.log.capacity.hasSpaceFor(1) === false);
    const deletion = { ...target, before: 3n };
    await expect(run(admin.deleteRecords(deletion, { timeoutMs: 2_000 }))).rejects.toThrow(
      'remote storage',
    );

    await run(admin.alterTopic('t', off));
    expect((await read()).map((value) => value.slice(0, 4))).toEqual(['xxxx', 'kept']);
    await run(admin.deleteRecords(deletion));
    await until(() => replica(2)?.log.capacity.hasSpaceFor(1) === true);
    await send('local');

    cluster.bucket.behavior = () => promptResponse;
    await run(admin.alterTopic('t', { 'remote.storage.enable': true }));
    await upload('tiered again');
    expect(await read()).toEqual(['local', 'tiered again']);
    await until(() => cluster.bucket.objects.keys().every((key) => !key.includes(`${topicId}/`)));
    cluster.node(2)?.restart();
    await send('after a restart');
    expect(await read()).toEqual(['local', 'tiered again', 'after a restart']);
  });

  it('and on again keeps the new records in the bucket through a failover', async () => {
    const { cluster, admin, run, until, replica, send, upload, read } = await start();
    await upload('given up');
    await run(admin.alterTopic('t', off));
    await run(admin.alterTopic('t', { 'remote.storage.enable': true }));
    await upload('tiered again');
    await until(() => replica(3)?.reader.localStartOffset === 2);
    cluster.node(2)?.kill();
    await send('after a failover');
    expect(await read()).toEqual(['tiered again', 'after a failover']);
  });

  it('lets the winner of an unclean election lead without the bucket', async () => {
    const { world, cluster, admin, run, until, replica, send, upload } = await start();
    cluster.node(nodeId(3))?.kill();
    await upload('a');
    cluster.node(2)?.kill();
    cluster.node(nodeId(3))?.start();
    cluster.bucket.behavior = () => forbidden;
    await world.time.advance(3_000);
    await run(admin.electLeader(target, { unclean: true }));
    await until(() => replica(3)?.reader.remote?.uploadStatus?.problem !== undefined);
    await run(admin.alterTopic('t', off));
    expect(await send('b')).toMatchObject({ offset: 0n });
  });
});

describe('tiering settings', () => {
  it('cannot end tiering by accident, or keep more locally than in all', async () => {
    const { admin, run } = await start([2]);
    for (const [name, value, message] of [
      ['remote.storage.enable', 'false', 'also set remote.log.delete.on.disable=true'],
      ['cleanup.policy', 'compact', 'must keep cleanup.policy=delete'],
      ['local.retention.ms', '-1', 'local.retention.ms=-1 keeps more than retention.ms=604800000'],
    ] as const)
      await expect(run(admin.alterTopic('t', { [name]: value }))).rejects.toThrow(message);
  });

  it('are refused if the first topic finds the bucket forbidden', async () => {
    const { cluster, admin, run } = await start([2], {});
    cluster.bucket.behavior = () => forbidden;
    await expect(run(admin.alterTopic('t', tiered))).rejects.toThrow('remote storage is not ready');
  });

  it('are refused by a broker without a bucket', async () => {
    const { world, client } = await startCluster(['broker,controller'], 1_000);
    const creating = client.admin.createTopic({ name: 't', config: tiered });
    await expect(world.time.complete(creating, 30_000)).rejects.toThrow('--remote-storage');
  });
});

describe('a distant follower of a tiered topic', () => {
  it('rejoins the ISR although local retention moves the log start within each round trip', async () => {
    const { world, cluster, client, until, replica } = await start([2, 3], {
      ...tiered,
      'segment.bytes': '4096',
    });
    const producer = client.producer();
    let isWriting = true;
    const write = (): void => {
      if (!isWriting) return;
      void producer.send({ topic: 't', value: 'x'.repeat(2_000) });
      world.time.clock.after(20, write);
    };
    write();
    cluster.node(nodeId(3))?.kill();
    await until(() => (replica(2)?.reader.localStartOffset ?? 0) > 20);
    world.network.setDelay(nodeId(2), nodeId(3), { latencyMs: 200, jitterMs: 0 });
    cluster.node(nodeId(3))?.start();
    expect(await world.time.runUntil(() => replica(2)?.status.isrSize === 2, 15_000)).toBe(true);
    isWriting = false;
  });
});
