/** What Kafka's clients can put in a commit and ours cannot. Each scenario throws if its rule is broken. */
import { deepStrictEqual, equal, ok } from 'node:assert/strict';
import {
  findCoordinatorApi,
  offsetCommitApi,
  offsetFetchApi,
} from '../../../proto/kafka/messages/groups.ts';
import { initProducerIdApi } from '../../../proto/kafka/messages/records.ts';
import { endTxnApi, txnOffsetCommitApi } from '../../../proto/kafka/messages/transactions.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { startCluster } from './setup.ts';

/** Commits and fetches the offsets of `orders/0` with Kafka's protocol, on a cluster of one node. */
export class KafkaOffsets {
  readonly #cluster: SimCluster;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  async commit(groupId: string, committedOffset: number, retentionTimeMs = -1): Promise<void> {
    using kafka = await this.#connect();
    const request = { groupId, retentionTimeMs, topics: topicsWith(committedOffset) };
    const { topics } = await kafka.send(offsetCommitApi, 4, request);
    equal(topics[0]?.partitions[0]?.errorCode, 0);
  }

  async commitInTransaction(groupId: string, committedOffset: number): Promise<void> {
    using kafka = await this.#connect();
    const transactionalId = 'rewinder';
    await kafka.send(findCoordinatorApi, 3, { key: transactionalId, keyType: 1 });
    await this.#cluster.world.sleep(1_000);
    const { producerId, producerEpoch } = await kafka.send(initProducerIdApi, 4, {
      transactionalId,
      transactionTimeoutMs: 60_000,
    });
    const ids = { transactionalId, producerId, producerEpoch };
    const request = { ...ids, groupId, topics: topicsWith(committedOffset) };
    const { topics } = await kafka.send(txnOffsetCommitApi, 5, request);
    equal(topics[0]?.partitions[0]?.errorCode, 0);
    equal((await kafka.send(endTxnApi, 5, { ...ids, committed: true })).errorCode, 0);
  }

  /** Resolves to the offset and its metadata. */
  async fetch(groupId: string): Promise<[number, string | null]> {
    using kafka = await this.#connect();
    const topics = [{ name: 'orders', partitionIndexes: [0] }];
    const response = await kafka.send(offsetFetchApi, 7, { groupId, topics, requireStable: true });
    const result = response.topics[0]?.partitions[0];
    ok(result?.errorCode === 0);
    return [result.committedOffset, result.metadata];
  }

  /** Creates the groups' coordinator if there is none, and gives it time to load. */
  async #connect() {
    const kafka = await this.#cluster.connectKafka(1);
    await kafka.send(findCoordinatorApi, 0, { key: 'any' });
    await this.#cluster.world.sleep(1_000);
    return kafka;
  }
}

function topicsWith(committedOffset: number) {
  return [{ name: 'orders', partitions: [{ committedOffset, committedMetadata: 'note' }] }];
}

/** Starts one node, whose topic `orders` has three records. */
export async function startWithOrders(overrides?: Parameters<typeof startCluster>[2]) {
  const coordinators = { partitions: 1, segmentBytes: 1_048_576 };
  const started = await startCluster(['broker,controller'], 2_000, { coordinators, ...overrides });
  const { world, cluster, client } = started;
  const run = <Value>(work: Promise<Value>) => world.time.complete(work, 60_000);
  await run(client.admin.createTopic({ name: 'orders', partitions: 1 }));
  await run(
    client.producer().sendBatch(['a', 'b', 'c'].map((value) => ({ topic: 'orders', value }))),
  );
  const restart = async (): Promise<void> => {
    cluster.node(1)?.kill();
    cluster.node(1)?.start();
    await world.time.advance(3_000);
  };
  return { ...started, run, restart, offsets: new KafkaOffsets(cluster) };
}

export async function expectNegativeOffsetKept(
  negative: number,
  method: 'commit' | 'commitInTransaction',
): Promise<void> {
  const { run, restart, offsets } = await startWithOrders();
  const message = `rule negative-offsets-are-kept: offset ${negative} was not returned`;
  await run(offsets.commit('billing', 3));
  await run(offsets[method]('billing', negative));
  deepStrictEqual(await run(offsets.fetch('billing')), [negative, 'note'], message);
  await restart();
  deepStrictEqual(
    await run(offsets.fetch('billing')),
    [negative, 'note'],
    `${message} after a restart`,
  );
}

export async function expectRetentionTimeKept(): Promise<void> {
  const settings = { 'offsets-retention-ms': '20000' };
  const { world, run, restart, offsets } = await startWithOrders({ settings });
  const retentions = { none: -1, shorter: 1, longer: 200_000 };
  for (const [group, ms] of Object.entries(retentions)) await run(offsets.commit(group, 3, ms));
  const fetchAll = async () => {
    const found = [];
    for (const group of Object.keys(retentions)) found.push((await run(offsets.fetch(group)))[0]);
    return found;
  };
  await restart();
  deepStrictEqual(await fetchAll(), [3, 3, 3]);
  await world.time.advance(100_000);
  deepStrictEqual(await fetchAll(), [-1, -1, 3], 'rule offsets-outlast-retention');
  await world.time.advance(200_000);
  deepStrictEqual(await fetchAll(), [-1, -1, -1]);
}
