import { describe, expect, it } from 'vitest';
import { decodeResponse, encodeRequest } from '../../../../proto/kafka/envelope.ts';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { describeLogDirsApi } from '../../../../proto/kafka/messages/admin.ts';
import { apiVersionsApi } from '../../../../proto/kafka/messages/connection.ts';
import {
  findCoordinatorApi,
  joinGroupApi,
  offsetCommitApi,
  offsetFetchApi,
} from '../../../../proto/kafka/messages/groups.ts';
import {
  fetchApi,
  listOffsetsApi,
  metadataApi,
  produceApi,
} from '../../../../proto/kafka/messages/records.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { BatchBuilder } from '../../../../proto/records/batch-builder.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { createScraper, startCluster } from '../../../sim/scenarios/setup.ts';
import { absurdValues, kafkaApis, sampleMessage } from '../../../support/kafka-apis.ts';
import type { KafkaTestClient } from '../../../support/kafka-client.ts';

/** One simulated broker with the topic `t`, and a Kafka connection to it. */
async function setUp() {
  const { world, cluster, client } = await startCluster(['broker,controller'], 2_000);
  const { time } = world;
  const run = <Value>(work: Promise<Value>) => time.complete(work, 700_000);
  const { topicId } = await run(
    client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 1 }),
  );
  await time.advance(500);
  const [node] = cluster.nodes;
  const traffic = node?.running?.broker?.traffic;
  invariant(node !== undefined && traffic !== undefined, 'the broker runs');
  const connect = () => run(cluster.connectKafka(1));
  return { world, time, run, node, traffic, topicId, connect, kafka: await connect() };
}

function batchOf(valueBytes: number): Buffer {
  const builder = new BatchBuilder({ maxBytes: limits.maxBatchBytes });
  builder.append(1, null, Buffer.alloc(valueBytes), []);
  return builder.seal();
}

function write(name = 't', valueBytes = 1) {
  return {
    acks: -1,
    timeoutMs: 5_000,
    topicData: [{ name, partitionData: [{ records: batchOf(valueBytes) }] }],
  };
}

const read = {
  minBytes: 1,
  maxWaitMs: 20_000,
  topics: [{ topic: 't', partitions: [{ partitionMaxBytes: 1 }] }],
};

function sendHex({ socket }: KafkaTestClient, hex: string): void {
  socket.write([Buffer.from(hex.replaceAll(' ', ''), 'hex')], () => undefined);
}

describe('a Kafka connection', () => {
  it('answers a newer ApiVersions request in version 0, and accepts the retry', async () => {
    const { run, kafka } = await setUp();
    kafka.sendOnly(apiVersionsApi, 99, {});
    expect(decodeResponse(apiVersionsApi, 0, await run(kafka.nextFrame())).response).toMatchObject({
      errorCode: kafkaErrors.UNSUPPORTED_VERSION,
      apiKeys: [{ apiKey: 18, maxVersion: 5 }],
    });
    const { apiKeys, finalizedFeatures } = await run(kafka.send(apiVersionsApi, 4, {}));
    expect(apiKeys).toContainEqual({ apiKey: 0, minVersion: 0, maxVersion: 13 });
    expect(finalizedFeatures).toMatchObject([
      { name: 'highwater.version', maxVersionLevel: 3 },
      { name: 'transaction.version', maxVersionLevel: 2 },
      { name: 'share.version', maxVersionLevel: 1 },
    ]);
  });

  it('tells a client that expects another broker at this address to bootstrap again', async () => {
    const { run, kafka } = await setUp();
    const { clusterId } = await run(kafka.send(metadataApi, 12, { topics: [] }));
    const expecting = async (request: { clusterId?: string | null; nodeId?: number }) =>
      (await run(kafka.send(apiVersionsApi, 5, request))).errorCode;
    const { NONE, REBOOTSTRAP_REQUIRED, INVALID_REQUEST } = kafkaErrors;
    expect(await expecting({})).toBe(NONE);
    expect(await expecting({ clusterId, nodeId: 1 })).toBe(NONE);
    expect(await expecting({ clusterId, nodeId: 2 })).toBe(REBOOTSTRAP_REQUIRED);
    expect(await expecting({ clusterId: 'other', nodeId: 1 })).toBe(REBOOTSTRAP_REQUIRED);
    expect(await expecting({ clusterId })).toBe(INVALID_REQUEST);
    expect(await expecting({ nodeId: 1 })).toBe(INVALID_REQUEST);
  });

  it('appends pipelined writes at once, and responds in request order', async () => {
    const { time, run, kafka, traffic } = await setUp();
    const writes = ['t', 'missing', 't'].map((topic) => kafka.send(produceApi, 9, write(topic)));
    const latest = kafka.send(listOffsetsApi, 6, {
      topics: [{ name: 't', partitions: [{ timestamp: -1 }] }],
    });
    await time.runUntil(() => traffic.producedRecords === 2, 1_000);
    expect(traffic.produceMs.sum, 'no write has waited for its flush yet').toBe(0);
    const results = await run(Promise.all(writes));
    expect(results.map(({ responses }) => responses[0]?.partitionResponses[0]?.baseOffset)).toEqual(
      [0, -1, 1],
    );
    expect((await run(latest)).topics[0]?.partitions[0]?.offset).toBe(2);
  });

  it('slows down acks=0 producers that outrun the disk, and drops none of their writes', {
    tags: 'slow',
  }, async () => {
    const { run, connect, traffic } = await setUp();
    const request = { ...write('t', 1_000_000), acks: 0 };
    const producers: KafkaTestClient[] = [];
    while (producers.length < 20) producers.push(await connect());
    for (const kafka of producers)
      for (let count = 0; count < 17; count++) kafka.sendOnly(produceApi, 9, request);
    await run(Promise.all(producers.map((kafka) => kafka.send(apiVersionsApi, 4, {}))));
    expect(traffic.producedRecords).toBe(20 * 17);
  });

  it('spreads a request of many writes over ticks, and keeps later writes behind it', {
    tags: 'slow',
  }, async () => {
    const { time, run, kafka, traffic } = await setUp();
    const partitionData = Array.from({ length: 2_500 }, () => ({ records: batchOf(1) }));
    const ticks = new Set<number>();
    const record = traffic.recordProduce.bind(traffic);
    traffic.recordProduce = (...counts) => {
      ticks.add(time.executedCount);
      record(...counts);
    };
    kafka.sendOnly(produceApi, 9, { acks: 0, topicData: [{ name: 't', partitionData }] });
    const { responses } = await run(kafka.send(produceApi, 9, write('t', 1)));
    expect(responses).toMatchObject([{ partitionResponses: [{ baseOffset: 2_500 }] }]);
    expect(ticks.size).toBeGreaterThanOrEqual(3);
  });

  it('is released at once when the client leaves during a long poll', async () => {
    const { world, time, node, kafka } = await setUp();
    const scrape = createScraper(world);
    kafka.sendOnly(fetchApi, 12, read);
    await time.advance(100);
    expect(await scrape(node, 'kafka_connections')).toBe(1);
    kafka.close();
    await time.advance(100);
    expect(await scrape(node, 'kafka_connections')).toBe(0);
  });

  it('is closed quietly after ten idle minutes', { tags: 'slow' }, async () => {
    const { time, run, kafka, traffic } = await setUp();
    await time.advance(limits.maxRpcConnectionIdleMs - 1_000);
    expect(kafka.isClosed).toBe(false);
    await run(kafka.closed);
    expect(traffic.kafkaDisconnects.size).toBe(0);
  });
});

describe('Kafka requests over 16 MiB', () => {
  function largeWrite(megabytes: number) {
    const records = batchOf(1e6);
    const partitionData = Array.from({ length: megabytes }, () => ({ records }));
    return { acks: -1, timeoutMs: 30_000, topicData: [{ name: 't', partitionData }] };
  }

  /** Like `send`, but in pieces and rounds, as concurrent requests arrive over TCP. */
  async function sendTogether(
    { time, run }: Awaited<ReturnType<typeof setUp>>,
    clients: KafkaTestClient[],
    megabytes: number,
  ) {
    const header = { version: 9, correlationId: 0, clientId: '' };
    for (const chunk of encodeRequest(produceApi, header, largeWrite(megabytes))) {
      for (const { socket } of clients) socket.write([chunk], () => undefined);
      await time.advance(1);
    }
    await run(Promise.all(clients.map((client) => client.nextFrame())));
  }

  it('take turns when together they exceed the memory for clients', { tags: 'slow' }, async () => {
    const broker = await setUp();
    await sendTogether(broker, [broker.kafka, await broker.connect()], 104);
    expect(broker.traffic.producedRecords).toBe(208);
  });

  it('displace a stalled sender, which delays no small request', { tags: 'slow' }, async () => {
    const broker = await setUp();
    const { time, run, kafka, connect, traffic } = broker;
    const stalled = await connect();
    const partial = Buffer.alloc(5e6);
    partial.writeInt32BE(limits.maxKafkaProduceBytes);
    stalled.socket.write([partial], () => undefined);
    await time.advance(10_000);
    await run(kafka.send(produceApi, 9, write()));
    expect(stalled.isClosed).toBe(false);
    const startMs = time.clock.now();
    await sendTogether(broker, [kafka], 30);
    expect(time.clock.now() - startMs).toBeLessThan(5_000);
    expect([stalled.isClosed, traffic.producedRecords]).toEqual([true, 31]);
  });

  it('are served if they produce, and otherwise close the connection', {
    tags: 'slow',
  }, async () => {
    const broker = await setUp();
    const { run, kafka, traffic } = broker;
    await sendTogether(broker, [kafka], 17);
    expect(traffic.producedRecords).toBe(17);
    kafka.sendOnly(joinGroupApi, 3, { protocols: [{ metadata: Buffer.alloc(17e6) }] });
    await run(kafka.closed);
    expect([...traffic.kafkaDisconnects]).toEqual([['MESSAGE_TOO_LARGE', 1]]);
  });
});

describe('a Kafka connection with bad input', () => {
  it.each([
    ['an empty frame', '00000000', 'INVALID_REQUEST'],
    ['a truncated header', '00000003 0003 00', 'INVALID_REQUEST'],
    ['an oversized frame', '06400001', 'MESSAGE_TOO_LARGE'],
    ['a negative length', 'ffffffff', 'MESSAGE_TOO_LARGE'],
    ['an unknown key', '0000000a 7fff 0000 00000001 ffff', 'UNSUPPORTED_VERSION'],
    ['an unknown version', '0000000a 0003 0063 00000001 ffff', 'UNSUPPORTED_VERSION'],
    ['a huge array count', '0000000e 0003 0001 00000001 ffff 7fffffff', 'INVALID_REQUEST'],
    ['a frame that never completes', '00000010 0003', 'DEADLINE_EXCEEDED'],
  ])('is closed after %s, and other clients are unaffected', async (_name, hex, reason) => {
    const { run, kafka, connect, traffic } = await setUp();
    const other = await connect();
    sendHex(kafka, hex);
    await run(kafka.closed);
    expect([...traffic.kafkaDisconnects]).toEqual([[reason, 1]]);
    expect((await run(other.send(metadataApi, 12, {}))).brokers).toHaveLength(1);
  });

  it('is closed if a request lists far more partitions than the cluster has', async () => {
    const { run, kafka } = await setUp();
    const list = (length: number) =>
      run(
        kafka.send(describeLogDirsApi, 2, {
          topics: [{ topic: 't', partitions: Array.from({ length }, () => 0) }],
        }),
      );
    expect((await list(limits.maxKafkaRequestElements.base + 1)).results).toHaveLength(1);
    await expect(list(3 * limits.maxKafkaRequestElements.base)).rejects.toMatchObject({
      code: 'CONNECTION_LOST',
    });
  });

  it('leaves a group log that loads again after extreme values were stored in it', async () => {
    const { time, run, node, kafka, connect } = await setUp();
    const max = 2 ** 31 - 1;
    const stored = { committedOffset: Number.MAX_SAFE_INTEGER, committedLeaderEpoch: max };
    await run(kafka.send(findCoordinatorApi, 0, { key: 'g' }));
    await time.advance(1_000);
    await run(
      kafka.send(offsetCommitApi, 8, {
        groupId: 'g',
        topics: [{ name: 't', partitions: [stored] }],
      }),
    );
    const join = {
      groupId: 'g',
      sessionTimeoutMs: 1_800_000,
      rebalanceTimeoutMs: max,
      protocolType: '__proto__',
      protocols: [{}],
    };
    expect(await run(kafka.send(joinGroupApi, 3, join))).toMatchObject({ errorCode: 0 });
    node.kill();
    node.start();
    await time.advance(10_000);
    const { topics } = await run((await connect()).send(offsetFetchApi, 7, { groupId: 'g' }));
    expect(topics).toMatchObject([{ partitions: [stored] }]);
  });

  it('is not served while it reads no responses, and is closed if that lasts', {
    tags: 'slow',
  }, async () => {
    const { time, run, kafka, traffic } = await setUp();
    await run(kafka.send(produceApi, 9, write('t', 600_000)));
    kafka.socket.setPaused(true);
    const reads = Array.from({ length: 10 }, () => kafka.send(fetchApi, 12, read));
    await time.advance(5_000);
    expect(traffic.fetchedBytes).toBeLessThan(2 * limits.maxKafkaUnreadBytes);
    kafka.socket.setPaused(false);
    await run(Promise.all(reads));

    kafka.socket.setPaused(true);
    kafka.sendOnly(fetchApi, 12, read);
    await run(kafka.closed);
    expect([...traffic.kafkaDisconnects]).toEqual([['DEADLINE_EXCEEDED', 1]]);
  });

  it('is evicted when incomplete requests fill the memory for clients', {
    tags: 'slow',
  }, async () => {
    const { run, kafka, connect, traffic } = await setUp();
    const partial = Buffer.alloc(limits.maxRpcMessageBytes);
    partial.writeInt32BE(partial.length);
    for (let sent = 0; sent < limits.maxRpcReceiveBytes; sent += partial.length)
      (await connect()).socket.write([partial], () => undefined);
    expect((await run(kafka.send(metadataApi, 12, {}))).brokers).toHaveLength(1);
    expect([...traffic.kafkaDisconnects]).toEqual([['OVERLOADED', 1]]);
  });

  it('breaks no handler with well-formed requests that have absurd values', {
    tags: 'slow',
  }, async () => {
    const { world, run, kafka, connect, traffic, topicId } = await setUp();
    const random = new SeededRandom(Number(process.env['FUZZ_SEED'] ?? 1));
    const pick = absurdValues(random, { topic: 't', topicId });
    const { apiKeys } = await run(kafka.send(apiVersionsApi, 4, {}));
    // Deletions go last, so that the other requests can find the topic.
    const apis = kafkaApis
      .filter(({ name }) => !name.startsWith('Sasl'))
      .sort((a, b) => Number(a.name.startsWith('Delete')) - Number(b.name.startsWith('Delete')));
    for (const api of apis) {
      const range = apiKeys.find(({ apiKey }) => apiKey === api.key);
      if (range === undefined) continue;
      for (let round = 0; round < 20; round++) {
        const version = range.minVersion + (round % (range.maxVersion - range.minVersion + 1));
        using client = await connect();
        await run(
          Promise.allSettled([
            client.send(api, version, sampleMessage(api.request, version, pick)),
          ]),
        );
        // A handler may close the connection on purpose, as EndTxn does.
        const problems = [...traffic.kafkaDisconnects.keys()].filter(
          (code) => code !== 'CANCELLED',
        );
        if (world.reached.has('rpc-handler-failed')) problems.push('an unexpected exception');
        expect(problems, `${api.name} v${version}`).toEqual([]);
      }
    }
  });
});
