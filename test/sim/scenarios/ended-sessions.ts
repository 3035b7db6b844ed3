/**
 * Scenarios in which a client's session ends while one of its requests waits
 * (rule sessions-end-with-credentials). The node's principals are in a tokens file, because checking a
 * password takes real time.
 */
import { equal } from 'node:assert/strict';
import { openClient } from '../../../client/client.ts';
import { deliveryService } from '../../../proto/generated/highwater/v1/delivery.ts';
import { fetchService, PartitionRead } from '../../../proto/generated/highwater/v1/fetch.ts';
import { lockService } from '../../../proto/generated/highwater/v1/lock.ts';
import { saslAuthenticateApi, saslHandshakeApi } from '../../../proto/kafka/messages/connection.ts';
import { findCoordinatorApi, joinGroupApi } from '../../../proto/kafka/messages/groups.ts';
import { fetchApi, initProducerIdApi, produceApi } from '../../../proto/kafka/messages/records.ts';
import { shareFetchApi } from '../../../proto/kafka/messages/share-groups.ts';
import { partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { BatchBuilder, unsequenced } from '../../../proto/records/batch-builder.ts';
import type { UnaryMethod } from '../../../proto/runtime/rpc.ts';
import { acl } from '../../support/acls.ts';
import type { KafkaTestClient } from '../../support/kafka-client.ts';
import { createCluster } from './setup.ts';

const maxWaitMs = 50_000;
const sessionMs = 20_000;
const rights = ['all topic *', 'all group *', 'all lock *', 'all transactional-id *'].map((right) =>
  acl(right),
);

export async function signIn(kafka: KafkaTestClient, token: string): Promise<KafkaTestClient> {
  await kafka.send(saslHandshakeApi, 1, { mechanism: 'OAUTHBEARER' });
  const authBytes = Buffer.from(`n,,\u0001auth=Bearer ${token}\u0001\u0001`);
  equal((await kafka.send(saslAuthenticateApi, 2, { authBytes })).errorCode, 0);
  return kafka;
}

/** Starts one node with the topic `wages`, an operator, and a tenant who may use everything. */
export async function startScene(settings: Record<string, string> = {}) {
  const { world, cluster } = createCluster(['broker,controller'], {
    settings: { 'tokens-file': '/tokens', ...settings },
    coordinators: { partitions: 1, segmentBytes: 1_048_576 },
  });
  const run = <Value>(work: Promise<Value>) => world.time.complete(work, 120_000);
  const listTokens = (tenant: string): void =>
    cluster.node(1)?.writeFile('/tokens', `operator operator admin\n${tenant}`);
  const connect = (token: string) =>
    openClient(cluster.clientRuntime(token), { brokers: cluster.addresses, token });
  listTokens('tenant tenant none');
  cluster.node(1)?.start();
  await world.time.advance(2_000);
  const operator = await run(connect('operator'));
  const { topicId } = await run(operator.admin.createTopic({ name: 'wages', partitions: 1 }));
  await run(operator.admin.acls.alter({ add: rights }));
  const channel = cluster.clientRuntime('stock').connector.connect('host-1:9092', 'tenant');
  return {
    ...{ world, cluster, run, operator, connect, listTokens },
    wages: { topicId: topicId as TopicId, partition: partitionNumber(0) },
    write: () => operator.producer().send({ topic: 'wages', value: 'secret' }),
    connectKafka: async (token = 'tenant') => signIn(await cluster.connectKafka(1), token),
    /** Makes a unary call as the tenant. */
    call: <Request, Response>(method: UnaryMethod<Request, Response>, request: Partial<Request>) =>
      channel.unary(
        method,
        { ...method.request.decode(Buffer.alloc(0)), ...request },
        { headers: { authorization: 'Bearer tenant' }, timeoutMs: 2 * maxWaitMs },
      ),
  };
}

type Scene = Awaited<ReturnType<typeof startScene>>;

/** A request of the tenant that is waiting. */
interface Wait {
  /** Whether the tenant got what it waited for. It may reject instead. */
  readonly isServed: Promise<boolean>;
  /** Makes that available. */
  supply(): Promise<unknown>;
}

/** Whether a response has the bytes of the record, wherever it keeps them. */
function hasSecret(response: unknown): boolean {
  if (response instanceof Uint8Array) return Buffer.from(response).includes('secret');
  return typeof response === 'object' && Object.values(response ?? {}).some(hasSecret);
}

export function fetchWages(kafka: KafkaTestClient): Promise<boolean> {
  const topics = [{ topic: 'wages', partitions: [{ partitionMaxBytes: 1_000 }] }];
  return kafka.send(fetchApi, 4, { maxWaitMs, minBytes: 1, topics }).then(hasSecret);
}

const grpcFetch =
  (method: typeof fetchService.fetch | typeof fetchService.fetchRecords) =>
  ({ call, wages, write }: Scene): Promise<Wait> => {
    const partitions = [{ ...PartitionRead.decode(Buffer.alloc(0)), ...wages }];
    const response = call(method as typeof fetchService.fetch, { partitions, maxWaitMs });
    return Promise.resolve({ isServed: response.then(hasSecret), supply: write });
  };

export const waits = {
  async 'Kafka fetch'({ connectKafka, write }) {
    return { isServed: fetchWages(await connectKafka()), supply: write };
  },
  async 'Kafka share fetch'({ operator, connectKafka, wages, write }) {
    await operator.admin.createQueue({ name: 'pay', topics: ['wages'] });
    const response = (await connectKafka()).send(shareFetchApi, 1, {
      ...{ groupId: 'pay', memberId: 'worker', maxWaitMs, maxRecords: 10, maxBytes: 1_000 },
      topics: [{ topicId: wages.topicId, partitions: [{ partitionIndex: 0 }] }],
    });
    return { isServed: response.then(hasSecret), supply: write };
  },
  async 'Kafka join'({ world, connectKafka }) {
    const [first, second] = [await connectKafka('operator'), await connectKafka()];
    await first.send(findCoordinatorApi, 0, { key: 'pay' });
    await world.sleep(1_000);
    const request = {
      ...{ groupId: 'pay', protocolType: 'custom', protocols: [{ name: 'only' }] },
      ...{ sessionTimeoutMs: maxWaitMs, rebalanceTimeoutMs: maxWaitMs },
    };
    const { memberId } = await first.send(joinGroupApi, 3, request);
    return {
      isServed: second.send(joinGroupApi, 3, request).then(({ errorCode }) => errorCode === 0),
      supply: async () =>
        (await connectKafka('operator')).send(joinGroupApi, 3, { ...request, memberId }),
    };
  },
  'gRPC fetch': grpcFetch(fetchService.fetch),
  'gRPC fetch of plain records': grpcFetch(fetchService.fetchRecords),
  async 'gRPC receive'({ operator, call, wages, write }) {
    await operator.admin.createQueue({ name: 'pay', topics: ['wages'] });
    const request = { queue: 'pay', memberId: 'worker', partitions: [wages], maxWaitMs };
    return { isServed: call(deliveryService.receive, request).then(hasSecret), supply: write };
  },
  async 'request for a lock'({ operator, call }) {
    const held = await operator.lock('pay');
    const request = { name: 'pay', claimId: 'claim', ttlMs: maxWaitMs, maxWaitMs };
    const response = call(lockService.acquireLock, request);
    return { isServed: response.then(({ token }) => token > 0n), supply: () => held.release() };
  },
  async 'watch of a lock'({ operator, call }) {
    const held = await operator.lock('pay');
    const response = call(lockService.watchLock, {
      name: 'pay',
      knownToken: held.token,
      maxWaitMs,
    });
    return { isServed: response.then(() => true), supply: () => held.release() };
  },
  async reader({ connect, write }) {
    const reader = (await connect('tenant')).reader({ topic: 'wages', from: 'earliest' });
    const first = reader[Symbol.asyncIterator]().next();
    return { isServed: first.then(({ done }) => done !== true), supply: write };
  },
  async 'queue worker'({ operator, connect, write }) {
    await operator.admin.createQueue({ name: 'pay', topics: ['wages'] });
    const first = (await connect('tenant')).queue('pay')[Symbol.asyncIterator]().next();
    return { isServed: first.then(({ done }) => done !== true), supply: write };
  },
} satisfies Record<string, (scene: Scene) => Promise<Wait>>;

const events = {
  "another's token is added": ({ listTokens }) => listTokens('tenant tenant none\nnew new none'),
  'its token is removed': ({ listTokens }) => listTokens(''),
  'its ACLs are removed': ({ run, operator }) => run(operator.admin.acls.alter({ remove: rights })),
  'its SASL session expires': ({ world }) => world.time.advance(sessionMs),
} satisfies Record<string, (scene: Scene) => unknown>;

/** Whether a waiting request is served, if the event happens before there is anything to deliver. */
export async function isServedAfter(
  wait: keyof typeof waits,
  event: keyof typeof events,
): Promise<boolean> {
  const scene = await startScene({ 'sasl-session-ms': String(sessionMs) });
  const { world, run } = scene;
  const waiting = await run<Wait>(waits[wait](scene));
  let isServed: boolean | undefined;
  void waiting.isServed.then(
    (result) => (isServed = result),
    () => (isServed = false),
  );
  await world.time.advance(3_000);
  equal(isServed, undefined, `the ${wait} did not wait`);
  await events[event](scene);
  await run(waiting.supply());
  await world.time.advance(5_000);
  return isServed ?? false;
}

export async function expectNotServed(
  ...scenario: Parameters<typeof isServedAfter>
): Promise<void> {
  const [wait, event] = scenario;
  const message = `rule sessions-end-with-credentials: a ${wait} was served after ${event}`;
  equal(await isServedAfter(wait, event), false, message);
}

function batchWith(seal: Parameters<BatchBuilder['seal']>[0]): Buffer {
  const builder = new BatchBuilder({ maxBytes: 1_000 });
  builder.append(0, undefined, Buffer.from('forged'), []);
  return builder.seal(seal);
}

/** Each starts a write, and resolves once the rest of it has to wait. */
const waitingWrites = {
  async 'its transaction'({ world, cluster, run, connectKafka }: Scene) {
    const [kafka, transactionalId] = [await run(connectKafka()), 'pay'];
    await run(kafka.send(findCoordinatorApi, 3, { key: transactionalId, keyType: 1 }));
    await world.time.advance(1_000);
    const request = { transactionalId, transactionTimeoutMs: maxWaitMs };
    const { producerId, producerEpoch } = await run(kafka.send(initProducerIdApi, 4, request));
    const seal = {
      ...unsequenced,
      producerId,
      producerEpoch,
      baseSequence: 0,
      isTransactional: true,
    };
    const topicData = [{ name: 'wages', partitionData: [{ records: batchWith(seal) }] }];
    cluster.node(1)?.slowDown(500);
    void kafka.send(produceApi, 12, { transactionalId, acks: -1, timeoutMs: maxWaitMs, topicData });
    await world.time.advance(100);
  },
  async 'its next turn'(scene: Scene) {
    const kafka = await scene.run(scene.connectKafka());
    const partitionData = Array.from({ length: 2_000 }, () => ({
      records: batchWith(unsequenced),
    }));
    const topicData = [{ name: 'wages', partitionData }];
    void kafka.send(produceApi, 9, { acks: -1, timeoutMs: maxWaitMs, topicData });
    await scene.world.time.runUntil(() => logEnd(scene) > 0, 1_000);
  },
};

function logEnd({ cluster, wages }: Scene): number {
  return cluster.replica(1, wages.topicId, 0)?.log.logEndOffset ?? 0;
}

/** Whether a waiting write is appended after the event. */
export async function isAppendedAfter(
  wait: keyof typeof waitingWrites,
  event: keyof typeof events,
): Promise<boolean> {
  const scene = await startScene();
  await waitingWrites[wait](scene);
  const before = logEnd(scene);
  await events[event](scene);
  await scene.world.time.advance(5_000);
  return logEnd(scene) > before;
}

export async function expectNotAppended(wait: keyof typeof waitingWrites): Promise<void> {
  const message = `rule sessions-end-with-credentials: a write that waited for ${wait} was appended`;
  equal(await isAppendedAfter(wait, 'its token is removed'), false, message);
}
