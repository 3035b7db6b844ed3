/** The most expensive forms of each kind of client state, and a client that fills a node with them. */
import { noTopicId } from '../../../../broker/api/hosted-partitions.ts';
import type { Client } from '../../../../client/index.ts';
import { fetchService, PartitionRead } from '../../../../proto/generated/highwater/v1/fetch.ts';
import { lockService } from '../../../../proto/generated/highwater/v1/lock.ts';
import { metadataService } from '../../../../proto/generated/highwater/v1/metadata.ts';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import {
  consumerGroupHeartbeatApi,
  joinGroupApi,
  offsetCommitApi,
} from '../../../../proto/kafka/messages/groups.ts';
import { initProducerIdApi } from '../../../../proto/kafka/messages/records.ts';
import { shareGroupHeartbeatApi } from '../../../../proto/kafka/messages/share-groups.ts';
import {
  addPartitionsToTxnApi,
  txnOffsetCommitApi,
} from '../../../../proto/kafka/messages/transactions.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { partitionNumber } from '../../../../proto/model/ids.ts';
import { revision } from '../../../../proto/model/offset.ts';
import type { RpcChannel, StreamMethod } from '../../../../proto/runtime/rpc.ts';
import { writers } from '../../../sim/scenarios/state-quotas.ts';
import type { KafkaTestClient } from '../../../support/kafka-client.ts';

export interface Connection {
  readonly client: Client;
  readonly kafka: KafkaTestClient;
  readonly channel: RpcChannel;
}

/** Adds one entry. Resolves to false if it was refused for lack of room, and rejects on any other error. */
export type Shape = (connection: Connection, name: string) => Promise<boolean>;

export const wideTopic = { name: 'wide', partitions: 200 };
const indexes = [...Array(wideTopic.partitions).keys()];
const longMs = 900_000;

/** A string that takes two bytes per character. */
const text = (length: number, seed = 0): string => `€${seed}`.padEnd(length, 'x');
const names = (count: number, length: number) =>
  Array.from({ length: count }, (_, at) => text(length, at));

function isAccepted(errorCode: number | undefined, refusal: keyof typeof kafkaErrors): boolean {
  if (errorCode === 0 || errorCode === kafkaErrors[refusal]) return errorCode === 0;
  throw new Error(`expected success or ${refusal}, but got error ${errorCode}`);
}

function succeeds(call: Promise<unknown>): Promise<boolean> {
  return call.then(
    () => true,
    (error: unknown) =>
      'limitBytes' in HighwaterError.from(error).details ? false : Promise.reject(error),
  );
}

function offsetsOf(count: number, committedMetadata: string) {
  const partitions = indexes
    .slice(0, count)
    .map((partitionIndex) => ({ partitionIndex, committedOffset: 2 ** 40, committedMetadata }));
  return [{ name: wideTopic.name, partitions }];
}

function commit(count: number, metadata: string): Shape {
  return async ({ kafka }, groupId) => {
    const { topics } = await kafka.send(offsetCommitApi, 8, {
      groupId,
      topics: offsetsOf(count, metadata),
    });
    return isAccepted(topics[0]?.partitions[0]?.errorCode, 'INVALID_COMMIT_OFFSET_SIZE');
  };
}

function subscribe(subscribedTopicNames: string[]): Shape {
  return async ({ kafka }, groupId) => {
    const request = {
      groupId,
      memberId: 'm',
      rebalanceTimeoutMs: longMs,
      subscribedTopicNames,
      topicPartitions: [],
    };
    return isAccepted(
      (await kafka.send(consumerGroupHeartbeatApi, 1, request)).errorCode,
      'GROUP_MAX_SIZE_REACHED',
    );
  };
}

function stream<Request, Response>(
  method: StreamMethod<Request, Response>,
  request: NoInfer<Request>,
): Shape {
  return ({ channel }) =>
    succeeds(
      new Promise((onMessage, onClose) =>
        channel.stream(method, { onMessage, onClose }).send(request),
      ),
    );
}

const watch = (topics: string[]) =>
  stream(metadataService.watchMetadata, { revision: revision(0), topics, acceptsChunks: false });

function lock(value: string): Shape {
  return ({ client }, name) =>
    succeeds(
      client.context.calls.call(lockService.acquireLock, {
        name,
        claimId: 'c',
        clientId: '',
        value,
        ttlMs: longMs,
        maxWaitMs: 0,
        onlyIfFree: false,
      }),
    );
}

async function initProducer(kafka: KafkaTestClient, transactionalId: string) {
  const response = await kafka.send(initProducerIdApi, 4, {
    transactionalId,
    transactionTimeoutMs: longMs,
  });
  return isAccepted(response.errorCode, 'POLICY_VIOLATION')
    ? { ...response, transactionalId }
    : undefined;
}

export const shapes = {
  smallGroups: commit(1, ''),
  // One more than a power of two leaves a map half empty.
  offsets: commit(129, ''),
  offsetMetadata: commit(20, text(4_096)),
  moreOffsets: commit(30, text(4_096)),
  pendingOffsets: async ({ kafka }, groupId) => {
    const producer = await initProducer(kafka, groupId);
    const { topics } = await kafka.send(txnOffsetCommitApi, 5, {
      ...producer,
      groupId,
      topics: offsetsOf(129, ''),
    });
    return isAccepted(topics[0]?.partitions[0]?.errorCode, 'INVALID_COMMIT_OFFSET_SIZE');
  },
  members: subscribe([]),
  assignments: subscribe([wideTopic.name]),
  subscriptions: subscribe(names(200, 240)),
  classicMembers: async ({ kafka }, groupId) => {
    const protocols = names(32, 200).map((name) => ({ name, metadata: Buffer.alloc(1) }));
    const request = {
      groupId,
      sessionTimeoutMs: longMs,
      rebalanceTimeoutMs: longMs,
      protocolType: 'x',
      protocols,
    };
    return isAccepted(
      (await kafka.send(joinGroupApi, 3, request)).errorCode,
      'GROUP_MAX_SIZE_REACHED',
    );
  },
  workers: async ({ kafka }, groupId) => {
    const request = { groupId, memberId: 'm', subscribedTopicNames: names(129, 8) };
    return isAccepted(
      (await kafka.send(shareGroupHeartbeatApi, 1, request)).errorCode,
      'GROUP_MAX_SIZE_REACHED',
    );
  },
  transactionalIds: async ({ kafka }, name) => (await initProducer(kafka, name)) !== undefined,
  participants: async ({ kafka }, name) => {
    const producer = await initProducer(kafka, name);
    if (producer === undefined) return false;
    const topics = [{ name: wideTopic.name, partitions: indexes }];
    const { resultsByTopic } = await kafka.send(addPartitionsToTxnApi, 3, { ...producer, topics });
    return isAccepted(
      resultsByTopic[0]?.resultsByPartition[0]?.partitionErrorCode,
      'COORDINATOR_LOAD_IN_PROGRESS',
    );
  },
  locks: lock(''),
  lockValues: lock(text(1_000)),
  queuePartitions: ({ client }, name) =>
    succeeds(client.admin.createQueue({ name, topics: [wideTopic.name] })),
  settings: ({ client }, name) => succeeds(writers.settings(client, name)),
  streams: watch(['-']),
  watchedNames: watch(names(1_025, 240)),
  fetchedPartitions: stream(fetchService.fetchStream, {
    start: indexes.map((at) => ({
      ...PartitionRead.decode(Buffer.alloc(0)),
      topicId: noTopicId,
      topic: wideTopic.name,
      partition: partitionNumber(at),
    })),
    stop: [],
    creditBytes: 1,
    level: 'session',
    maxMessageBytes: 0,
  }),
} satisfies Record<string, Shape>;
