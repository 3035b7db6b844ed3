/**
 * Compares fetch sessions where the families cannot: through an eviction, which needs a small cache,
 * and through a change of leader, which needs two brokers.
 */
import { expect, it } from 'vitest';
import {
  alterPartitionReassignmentsApi,
  createTopicsApi,
} from '../../../proto/kafka/messages/admin.ts';
import { fetchApi, metadataApi, produceApi } from '../../../proto/kafka/messages/records.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { timedBatch } from '../../broker/listeners/kafka/records-fixture.ts';
import { FetchSessionClient } from '../../support/fetch-session-client.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';
import { addKafkaBroker, startKafka } from '../apache-kafka.ts';
import { Java, skipWithout } from '../toolchains.ts';
import { Comparison } from './comparison.ts';
import { viewOfFetch } from './families/fetch-sessions.ts';
import { type Family, isSuccess, type Sequence } from './sequence.ts';

/** Kafka divides its cache into eight parts, and this leaves two sessions for each. */
const kafkaSlots = 16;
/** Highwater's budget is then about 19 MiB, which holds fewer sessions than that of this width. */
const heapMiB = 256;
const crowdWidth = 3_000;

const family: Family = {
  name: 'evicted and moved',
  goals: ['Fetch FETCH_SESSION_ID_NOT_FOUND', 'Fetch NOT_LEADER_OR_FOLLOWER', 'end true'],
  async run(s) {
    const name = s.name('t');
    const assignments = [0, 1].map((partitionIndex) => ({ partitionIndex, brokerIds: [1] }));
    const topics = [{ name, numPartitions: -1, replicationFactor: -1, assignments }];
    await s.until(() => s.send(createTopicsApi, 7, { topics, timeoutMs: 30_000 }), isSuccess);
    const produce = (index: number) => {
      const topicData = [{ name, partitionData: [{ index, records: timedBatch([1]) }] }];
      return s.until(
        () => s.send(produceApi, 12, { acks: -1, timeoutMs: 30_000, topicData }),
        isSuccess,
      );
    };
    const session = new FetchSessionClient();
    const fetch = async (...offsets: number[]): Promise<void> => {
      const wanted = offsets.map((fetchOffset, partition) => ({
        topic: name,
        partition,
        fetchOffset,
      }));
      session.onResponse(
        await s.step(fetchApi, 12, session.request(wanted), { view: viewOfFetch }),
      );
    };
    for (const index of [0, 1]) await produce(index);
    await fetch(0, 0);
    await fetch(1, 1);

    const reassigned = [{ name, partitions: [{ partitionIndex: 1, replicas: [2] }] }];
    await s.step(alterPartitionReassignmentsApi, 0, { timeoutMs: 30_000, topics: reassigned });
    await untilMoved(s, name);
    await fetch(1, 1);
    await fetch(1, 1);
    await fetch(1);

    // Highwater evicts the largest session, so the victim must be wider than those of the crowd.
    const wide = Array.from({ length: crowdWidth + 1 }, (_, partition) =>
      partition === 0 ? 1 : 0,
    );
    await fetch(...wide);
    await produce(0);
    await crowdOut(s, name);
    await fetch(1);
    await fetch(1);
    await fetch(2);
  },
};

/** Waits until broker 1 refuses to serve partition 1. It asks on a connection of its own. */
async function untilMoved(s: Sequence, topic: string): Promise<void> {
  using connection = await s.connect();
  const topics = [{ topic, partitions: [{ partition: 1, fetchOffset: 1 }] }];
  await s.until(
    () => connection.send(metadataApi, 12, { topics: [{ name: topic }] }),
    (response) =>
      response.topics[0]?.partitions.some(({ replicaNodes }) => replicaNodes.join() === '2') ===
      true,
  );
  await s.until(
    () => connection.send(fetchApi, 12, { topics }),
    (response) => !isSuccess(response),
  );
}

/**
 * Fills the cache with other sessions, and closes them again. They claim to be a follower's, because
 * Kafka otherwise evicts only sessions that are two minutes old.
 */
async function crowdOut(s: Sequence, topic: string): Promise<void> {
  const partitions = Array.from({ length: crowdWidth }, (_, index) => ({ partition: 10 + index }));
  const closers: (() => Promise<unknown>)[] = [];
  for (let count = 0; count < kafkaSlots; count++) {
    const connection = await s.connect();
    const request = { replicaId: 99, sessionEpoch: 0, topics: [{ topic, partitions }] };
    const { sessionId } = await connection.send(fetchApi, 12, request);
    closers.push(() => connection.send(fetchApi, 12, { sessionId, sessionEpoch: -1 }));
  }
  for (const close of closers) await close();
}

it("a fetch session behaves as Kafka's does through a change of leader and an eviction", async (context) => {
  skipWithout(context, 'java', 'mvn');
  const cluster = await ProcessCluster.start({
    nodes: 2,
    environment: { ...process.env, NODE_OPTIONS: `--max-old-space-size=${heapMiB}` },
  });
  context.onTestFinished(() => cluster.stop());
  const java = await Java.install();
  const settings = [`max.incremental.fetch.session.cache.slots=${kafkaSlots}`];
  await using kafka = await startKafka(context, java, cluster.directory, settings);
  await using _second = (
    await addKafkaBroker(context, java, cluster.directory, kafka.quorum, [])
  )();
  const addresses = { kafka: kafka.address, highwater: cluster.brokers[0] ?? '' };
  for (const address of Object.values(addresses))
    await expect.poll(() => countBrokers(address), { timeout: 180_000, interval: 250 }).toBe(2);

  const { failure, reached } = await Comparison.run(addresses, family, 1);
  expect(failure).toBeUndefined();
  expect([...reached]).toEqual(expect.arrayContaining([...family.goals]));
});

async function countBrokers(address: string): Promise<number> {
  using connection = await KafkaTestClient.connect(address);
  return (await connection.send(metadataApi, 12, { topics: [] })).brokers.length;
}
