/** A workload that calls every public gRPC method, including some calls that fail. */

import { once } from 'node:events';
import { type Client, connect } from '../../../client/index.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { offset, revision } from '../../../proto/model/offset.ts';
import { leaderRateSetting } from '../../../proto/model/settings/broker-settings.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import type { RpcChannel } from '../../../proto/runtime/rpc.ts';
import { waitForLeader } from '../../../tools/testing/cluster-view.ts';

const topic = 'golden';
const topicPartition = { topic, partition: 0 };
const group = 'golden-group';
const timeoutMs = 10_000;

/** Voters are nodes 1 to 3; node 4 is a broker only. */
export async function callEveryMethod(brokers: readonly string[]): Promise<void> {
  const client = await connect({ brokers });
  try {
    await changeTopics(client);
    await writeAndRead(client);
    await useGroup(client);
    await useTransactions(client);
    await useLocks(client);
    await changeAccess(client);
    const leader = await waitForLeader(client, topicPartition, 3);
    await plainCalls(brokers[leader - 1] ?? '');
    await administerCluster(client, leader);
    for await (const event of client.admin.events()) void event;
  } finally {
    await client.close();
  }
}

async function changeTopics({ admin }: Client): Promise<void> {
  await admin.createTopic({ name: topic, partitions: 1, replicationFactor: 3 });
  await admin.createTopic({ name: 'gone', partitions: 2, replicationFactor: 1 });
  await admin.alterTopic(topic, { 'retention.ms': '-1' });
  await admin.addPartitions('gone', 3);
  await admin.deleteTopic('gone');
  await expectRejection('INVALID_TOPIC', admin.createTopic({ name: 'no/name' }));
  await expectRejection('UNKNOWN_TOPIC', admin.describeTopic('gone'));
}

async function writeAndRead(client: Client): Promise<void> {
  const producer = client.producer();
  for (const acks of ['none', 'leader', 'semi-sync', 'all'] as const)
    for (let count = 0; count < 3; count++)
      await producer.send(
        { ...topicPartition, key: `key ${count}`, value: `${acks} ${count}`, headers: { acks } },
        { acks },
      );
  const early = await producer.send({ ...topicPartition, value: 'early' }, { acks: 'leader' });
  await early.reached('all');
  await expectRejection(
    'OFFSET_MISMATCH',
    producer.sendBatch([{ ...topicPartition, value: 'no' }], { expectedOffset: 1n }),
  );
  await producer.close();
  for (const from of ['earliest', { timestamp: 0 }, { last: 2 }] as const)
    for await (const record of client.reader({ ...topicPartition, from, to: 'latest' }))
      void record;
  await client.admin.deleteRecords({ ...topicPartition, before: 2n });
  await client.admin.describeTopic(topic);
  await client.admin.describeTopicDefaults();
}

async function useGroup(client: Client): Promise<void> {
  const consumer = client.consumer({ group, topics: [topic], from: 'earliest' });
  for await (const record of consumer) {
    await consumer.commit(record);
    break;
  }
  await client.groups.list();
  await client.groups.describe(group);
  await consumer.close();
  await client.groups.reset(group, { topic, to: 'earliest' });
  await client.groups.delete(group);
}

async function useTransactions(client: Client): Promise<void> {
  const transactionalId = 'golden-teller';
  await using producer = client.producer({ transactionalId });
  await producer.transaction((tx) => tx.send({ ...topicPartition, value: 'committed' }));
  const aborted = producer.transaction(async (tx) => {
    await tx.send({ ...topicPartition, value: 'aborted' });
    await client.transactions.list();
    await client.transactions.describe(transactionalId);
    await client.transactions.abort(transactionalId);
  });
  await Promise.allSettled([aborted]);
}

async function useLocks(client: Client): Promise<void> {
  const name = 'golden-lock';
  await using producer = client.producer();
  const lock = await client.lock(name);
  await lock.fence(topic);
  await producer.send({ ...topicPartition, value: 'guarded' }, { guard: lock });
  await client.locks.list();
  await client.locks.describe(name);
  for await (const holder of client.watchLock(name)) if (holder !== undefined) break;
  await lock.release();
  // A holder learns of a revocation when it next renews its lease.
  const revoked = await client.lock(name);
  await Promise.all([once(revoked.signal, 'abort'), client.locks.release(revoked)]);
}

async function changeAccess({ admin: { acls, quotas, users } }: Client): Promise<void> {
  const principal = 'User:golden';
  await users.set('golden', { password: 'golden-password' });
  await acls.grant({ principal, topic, operations: ['read'] });
  await quotas.set(principal, { connections: 7 });
  await Promise.all([users.list(), acls.list(), quotas.list()]);
}

/** Calls the unary methods directly, as a client in another language would. */
async function plainCalls(leader: string): Promise<void> {
  const channel = new GrpcConnector({ clock: nodeClock }).connect(leader, 'golden');
  try {
    await plainWrite(channel);
    const read = { topicId: noTopicId, topic, partition: partitionNumber(0), offset: offset(2) };
    const bounds = { maxWaitMs: 100, minBytes: 1, maxBytes: 100_000 };
    await channel.unary(
      fetchService.fetch,
      { partitions: [{ ...read, maxBytes: 10_000 }], ...bounds, level: 'linearizable' },
      { timeoutMs },
    );
    await channel.unary(
      metadataService.getMetadata,
      { topics: [topic], minRevision: revision(1), linearizable: true },
      { timeoutMs },
    );
    const group = { group: 'tuned' };
    const set = new Map([['consumer.session.timeout.ms', '10000']]);
    await channel.unary(
      adminService.alterGroup,
      { ...group, requestId: 'tune', set, reset: [] },
      { timeoutMs },
    );
    await channel.unary(adminService.describeGroupConfig, group, { timeoutMs });
    await channel.unary(
      adminService.alterBroker,
      { requestId: 'throttle', set: new Map([[leaderRateSetting, '1000000']]), reset: [] },
      { timeoutMs },
    );
  } finally {
    await channel.close();
  }
}

async function plainWrite(channel: RpcChannel): Promise<void> {
  const record = {
    key: Buffer.from('plain'),
    value: Buffer.from('written by hand'),
    headers: [{ key: 'some', value: Buffer.from('header') }],
    timestamp: 1_700_000_000_000,
  };
  await channel.unary(
    produceService.produce,
    {
      requestId: 7,
      acks: 'all',
      timeoutMs: 5_000,
      partitions: [
        {
          topicId: noTopicId,
          topic,
          partition: partitionNumber(0),
          batchBytes: 0,
          records: [record],
        },
      ],
      batches: [],
    },
    { timeoutMs },
  );
}

/** Left empty, so that the topic is identified by name. */
const noTopicId = '' as TopicId;

async function administerCluster({ admin }: Client, leader: number): Promise<void> {
  const [info] = (await admin.describeTopic(topic)).partitions;
  const replicas = info?.replicas ?? [];
  await admin.electLeader(topicPartition, { leader: otherThan(leader, replicas) });
  await admin.drainBroker(4);
  await admin.drainBroker(4, { undo: true });
  await admin.reassignPartition(topicPartition, replicas.toReversed());
  const { controller = 1 } = await admin.describeCluster();
  await admin.transferController(otherThan(controller, [1, 2, 3]));
  await expectRejection('INVALID_VOTERS', admin.addVoter(4, { timeoutMs: 5_000 }));
  await admin.finalizeFeatures();
  await admin.repairCoordinator({ topic: '__groups', partition: 0 });
  await admin.setLogLevel('reset', { nodes: [1] });
  await admin.removeBroker(4);
}

function otherThan(excluded: number, nodes: readonly number[]): number {
  return nodes.find((node) => node !== excluded) ?? excluded;
}

async function expectRejection(code: string, call: Promise<unknown>): Promise<void> {
  const rejection = await call.then(
    () => undefined,
    (error: unknown) => error,
  );
  if ((rejection as { code?: string } | undefined)?.code !== code)
    throw new Error(`expected the call to fail with ${code}`, { cause: rejection });
}
