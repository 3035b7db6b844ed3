/** Uses the features that random workloads leave out, on a node that often has to yield, and checks each result. */
import { expect } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted-partitions.ts';
import { createNodeView } from '../../../broker/metrics/node-view.ts';
import { PeerTelemetry, readLocalTelemetry } from '../../../broker/metrics/telemetry.ts';
import { BatchInspector } from '../../../broker/storage/compression/batch-inspector.ts';
import { openClient } from '../../../client/client.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { createTopicsApi } from '../../../proto/kafka/messages/admin.ts';
import { fetchApi } from '../../../proto/kafka/messages/records.ts';
import { createAclsApi, deleteAclsApi } from '../../../proto/kafka/messages/security.ts';
import { listTransactionsApi } from '../../../proto/kafka/messages/transactions.ts';
import { createLinkEndpoint } from '../../../proto/link/link-endpoint.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import {
  batchOpener,
  createRecordPageReader,
  parseRecordsQuery,
} from '../../../tools/console/server/record-pages.ts';
import { openFeed } from '../../../tools/console/server/start-console.ts';
import { testIdentity } from '../../proto/link/link-world.ts';
import { World } from '../world.ts';
import { connectClient, createCluster } from './setup.ts';

type Scenario = Awaited<ReturnType<typeof start>>;

const values = Array.from({ length: 3_000 }, (_, index) => String(index));

async function start(seed: number) {
  const world = new World(seed);
  const { cluster } = createCluster(
    ['broker,controller'],
    {
      usesAcls: true,
      tiering: {},
      settings: { 'transactional-id-retention-ms': '1000', 'retention-check-ms': '500' },
    },
    world,
  );
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  // This client is never preempted, so that its records share one large batch.
  const connecting = connectClient(cluster);
  world.enablePreemption(3);
  for (const node of cluster.nodes) node.start();
  const client = await run(connecting);
  const config = { 'remote.storage.enable': true, 'retention.ms': -1 };
  await run(client.admin.createTopic({ name: 't', partitions: 2, config }));
  for (const partition of [0, 1])
    await run(
      client.producer().sendBatch(values.map((value) => ({ topic: 't', partition, value }))),
    );
  const connect = (name: string) =>
    run(openClient(cluster.clientRuntime(name), { brokers: cluster.addresses }));
  return { world, cluster, client, run, connect, running: cluster.node(1)?.running };
}

async function useKafka({ cluster, client, run }: Scenario): Promise<void> {
  using kafka = await run(cluster.connectKafka(1));
  const topics = ['a', 'b', 'c'].map((name) => ({ name, numPartitions: 1, replicationFactor: 1 }));
  const created = await run(kafka.send(createTopicsApi, 7, { topics }));
  expect(created.topics).toMatchObject(topics.map(({ name }) => ({ name, errorCode: 0 })));

  // Only a request of thousands of partitions yields while it opens them. Most of these do not exist.
  const partitions = values.map((_, partition) => ({ partition, partitionMaxBytes: 1e6 }));
  const fetched = await run(kafka.send(fetchApi, 11, { topics: [{ topic: 't', partitions }] }));
  const read = fetched.responses[0]?.partitions.filter(({ records }) => (records?.length ?? 0) > 0);
  expect(read?.map(({ partitionIndex }) => partitionIndex)).toEqual([0, 1]);

  const acl = { resourceType: 2, resourceName: 't', resourcePatternType: 3, operation: 3 };
  const creations = [{ ...acl, principal: 'User:tenant', host: '*', permissionType: 3 }];
  await run(kafka.send(createAclsApi, 3, { creations }));
  const any = { resourceTypeFilter: 1, patternTypeFilter: 1, operation: 1, permissionType: 1 };
  const { filterResults } = await run(kafka.send(deleteAclsApi, 3, { filters: [any, any] }));
  expect(filterResults.map(({ matchingAcls }) => matchingAcls.length)).toEqual([1, 0]);
  expect(await run(client.admin.acls.list())).toEqual([]);
}

async function readPlainRecords({ cluster, run }: Scenario): Promise<void> {
  const channel = cluster.clientRuntime('plain').connector.connect('host-1:9092', 'plain');
  const partition = { topicId: noTopicId, topic: 't', partition: partitionNumber(0) };
  const partitions = [{ ...partition, offset: offset(2_500), maxBytes: 0 }];
  const request = { partitions, maxBytes: 0, maxWaitMs: 0, level: 'unspecified' } as const;
  const response = await run(
    channel.unary(fetchService.fetchRecords, request, { timeoutMs: 9_000 }),
  );
  expect(response.partitions[0]?.records.map(({ value }) => String(value))).toEqual(
    values.slice(2_500),
  );
}

async function writeInBulk({ connect, run }: Scenario): Promise<void> {
  const writer = (await connect('bulk')).producer().writer();
  const write = async () => {
    for (const value of values.slice(0, 20))
      await writer.write({ topic: 't', partition: 1, value });
    await writer.flush();
  };
  await run(write());
  expect(writer.writtenCount).toBe(20);
}

async function expireTransactionalIds({ world, cluster, client, run }: Scenario): Promise<void> {
  for (const transactionalId of ['x', 'y'])
    await run(
      client.producer({ transactionalId }).transaction((tx) => tx.send({ topic: 'a', value: 'v' })),
    );
  using kafka = await run(cluster.connectKafka(1));
  const listed = async () => (await run(kafka.send(listTransactionsApi, 0, {}))).transactionStates;
  expect(await listed()).toContainEqual(expect.objectContaining({ transactionalId: 'y' }));
  expect(await run(client.transactions.list({ contains: 'y' }))).toContainEqual(
    expect.objectContaining({ transactionalId: 'y' }),
  );
  await world.time.advance(5_000);
  expect(await listed()).toEqual([]);
}

/** A member commits one record of a partition and dies. */
async function measureAbandonedGroup(scenario: Scenario): Promise<void> {
  const { world, cluster, client, connect, run, running } = scenario;
  const options = { group: 'g', topics: ['t'], from: 'earliest', sessionTimeoutMs: 2_000 } as const;
  const consumer = (await connect('member')).consumer(options);
  const records = consumer[Symbol.asyncIterator]();
  for (const _ of 'ab') await run(records.next());
  await run(consumer.commit());
  cluster.crashClient('member');
  await world.time.advance(5_000);
  expect((await run(client.groups.describe('g'))).members).toEqual([]);
  const caller = {
    headers: { host: 'localhost' },
    connection: '127.0.0.1:1',
    certificateSubject: undefined,
  };
  const scraped = await run(Promise.resolve(running?.scrape(caller)));
  expect(scraped?.text).toContain('highwater_group_lag_records{group="g"');
}

async function deleteUsedQueue({ world, client, run }: Scenario): Promise<void> {
  await run(client.admin.createQueue({ name: 'q', topics: ['b'], deadLetter: 'a' }));
  await run(client.producer().send({ topic: 'b', value: 'job' }));
  const jobs: string[] = [];
  const worker = client.queue('q');
  const running = worker.run((job) => void jobs.push(job.text()));
  await world.time.advance(2_000);
  await run(Promise.all([worker.close(), running]));
  await run(client.admin.deleteQueue('q'));
  await world.time.advance(2_000);
  expect(jobs).toEqual(['job']);
}

/** The topic that inherits the new retention loses its records. */
async function changeTopicDefaults({ world, cluster, client, run }: Scenario): Promise<void> {
  const { topicId } = await run(client.admin.describeTopic('c'));
  await run(client.producer().send({ topic: 'c', value: 'v' }));
  await run(client.admin.alterTopicDefaults({ 'retention.ms': 1_000 }));
  await world.time.advance(3_000);
  expect(cluster.replica(1, topicId, 0)?.reader.logStartOffset).toBe(1);
}

/** The simulator has no HTTP, so this drives the console's backend directly. */
async function browseConsole({ world, cluster, client, run, running }: Scenario): Promise<void> {
  const { clock, random } = cluster.clientRuntime('console');
  const query = parseRecordsQuery(new URLSearchParams('topic=t&from=10&count=5'));
  const open = batchOpener(new BatchInspector(clock), clock, 'admin');
  const page = await run(
    createRecordPageReader(clock)(client, query, new AbortController().signal, open),
  );
  expect(page.records.map((record) => record.offset)).toEqual(['10', '11', '12', '13', '14']);

  const identity = testIdentity(9);
  const network = world.network.of(identity.nodeId);
  const logger = silentLogger;
  const view = createNodeView({ ...running, nodeId: nodeId(1), clock });
  const endpoint = createLinkEndpoint({
    identity,
    network,
    clock,
    random,
    logger,
    configuredPeers: [],
  });
  const readLocal = () => readLocalTelemetry(view, '');
  const telemetry = new PeerTelemetry({ nodeId: view.nodeId, endpoint, clock, logger, readLocal });
  const backend = openFeed({ node: view, endpoint, telemetry }, [], logger);
  let feed = '';
  const sink = {
    writableLength: 0,
    write: (text: string) => Boolean((feed += text)),
    end() {},
    destroy() {},
  };
  const unsubscribe = backend.feed.subscribe(sink, {
    mayDescribe: () => true,
    maySeeEvent: () => true,
  });
  await world.time.advance(1_000);
  unsubscribe();
  expect(feed).toContain('"name":"t"');
}

/** The replicas' timer runs while all these writes wait for the disk. */
async function writeWidely({ cluster, client, run }: Scenario): Promise<void> {
  const partitions = 250;
  await run(client.admin.createTopic({ name: 'wide', partitions }));
  cluster.node(1)?.slowDown(200);
  const records = Array.from({ length: partitions }, (_, partition) => ({
    topic: 'wide',
    partition,
    value: 'v',
  }));
  expect((await run(client.producer().sendBatch(records))).count).toBe(partitions);
  cluster.node(1)?.slowDown(0);
}

async function restart({ world, cluster, client, run }: Scenario): Promise<void> {
  cluster.node(1)?.restart();
  await world.time.advance(10_000);
  const receipt = await run(client.producer().send({ topic: 't', partition: 0, value: 'v' }));
  expect(receipt.offset).toBe(BigInt(values.length));
}

export async function usePreemptedNode(seed: number): Promise<void> {
  const scenario = await start(seed);
  await useKafka(scenario);
  await readPlainRecords(scenario);
  await writeInBulk(scenario);
  await expireTransactionalIds(scenario);
  await measureAbandonedGroup(scenario);
  await deleteUsedQueue(scenario);
  await changeTopicDefaults(scenario);
  await browseConsole(scenario);
  await restart(scenario);
  await writeWidely(scenario);
}
