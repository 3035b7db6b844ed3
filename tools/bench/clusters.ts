/** The clusters under test: how a load reaches each, and how its topics are created and removed. */

import type { Client, PartitionInfo } from '../../client/index.ts';
import { createTopicsApi, deleteTopicsApi } from '../../proto/kafka/messages/admin.ts';
import { describeClientQuotasApi } from '../../proto/kafka/messages/security.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { listenForAbort, throwIfAborted } from '../../proto/runtime/abort.ts';
import type { CliConnectOptions } from '../lib/command-line/connection.ts';
import { overKafkaProtocol } from '../lib/command-line/kafka-connection.ts';
import { checkKafkaResult, isKafkaError, toKafkaError } from '../lib/kafka-client/errors.ts';
import {
  KafkaClient,
  type KafkaClientOptions,
  kafkaTimeoutMs,
} from '../lib/kafka-client/kafka-client.ts';
import { until } from '../testing/cluster-view.ts';
import type { LoadConnection } from './load/generator.ts';
import type { Scenario } from './result.ts';

export interface ClusterFacts {
  readonly name: string;
  readonly brokers: readonly string[];
  readonly brokerCount: number;
  readonly protocol: 'grpc' | 'kafka';
  readonly isStartedByBench: boolean;
  /** False also if the principal may not list them. */
  readonly hasQuotas: boolean;
}

export interface BenchCluster {
  readonly facts: ClusterFacts;
  readonly connection: LoadConnection;
  readonly hasSemiSync: boolean;
  /** `replicas` places every partition on these nodes. */
  createTopic(name: string, scenario: Scenario, replicas?: readonly number[]): Promise<void>;
  describeReplicas(topic: string): Promise<ReplicaState>;
  /** Succeeds if the topic does not exist. */
  deleteTopic(name: string): Promise<void>;
}

interface ReplicaState {
  /** By partition. */
  readonly leaders: readonly (number | undefined)[];
  /** Whether every partition has a leader and a full ISR. */
  readonly isInSync: boolean;
}

const deleteTimeoutMs = 10_000;
const inSyncTimeoutMs = 120_000;

/** The settings that cluster-wide defaults must not change, and that both systems have. */
function sharedConfig({ replicationFactor }: Scenario): Record<string, string> {
  return {
    'cleanup.policy': 'delete',
    'compression.type': 'producer',
    'max.message.bytes': '1048588',
    'min.insync.replicas': String(Math.min(2, replicationFactor)),
    // If the command is killed before it can delete a topic, the data still goes.
    'retention.ms': String(3 * 3_600_000),
    'retention.bytes': '-1',
  };
}

function highwaterConfig(scenario: Scenario): Record<string, string> {
  return {
    ...sharedConfig(scenario),
    flush: scenario.flush,
    'kafka.acks.one': scenario.acks === 'semi-sync' ? 'semi-sync' : 'leader',
    'remote.storage.enable': 'false',
  };
}

export async function highwaterCluster(
  { admin }: Client,
  options: CliConnectOptions,
  { protocol, isStartedByBench }: Pick<ClusterFacts, 'protocol' | 'isStartedByBench'>,
): Promise<BenchCluster> {
  const brokers = (await admin.describeCluster()).brokers.filter(({ state }) => state === 'active');
  const quotas = await admin.quotas.list().catch(() => []);
  const describeReplicas = async (topic: string): Promise<ReplicaState> => {
    const { partitions } = await admin.describeTopic(topic);
    return {
      leaders: partitions.map(({ leader }) => leader),
      isInSync: !partitions.some(isIncomplete),
    };
  };
  return {
    facts: {
      name: 'Highwater',
      brokers: options.brokers,
      brokerCount: brokers.length,
      protocol,
      isStartedByBench,
      hasQuotas: quotas.length > 0,
    },
    connection:
      protocol === 'grpc'
        ? { protocol, options }
        : { protocol, options: overKafkaProtocol(options) },
    hasSemiSync: true,
    describeReplicas,
    async createTopic(name, scenario, replicas) {
      const { partitions, replicationFactor } = scenario;
      const placement = replicas
        ? { assignment: Array.from({ length: partitions }, () => replicas) }
        : { partitions, replicationFactor };
      await admin.createTopic({ name, ...placement, config: highwaterConfig(scenario) });
      await until(
        async () => (await describeReplicas(name)).isInSync,
        Boolean,
        `a leader and a full ISR for every partition of "${name}"`,
        inSyncTimeoutMs,
      );
    },
    deleteTopic: (name) =>
      admin.deleteTopic(name, { timeoutMs: deleteTimeoutMs }).catch((caught: unknown) => {
        if (HighwaterError.from(caught).code !== 'UNKNOWN_TOPIC') throw caught;
      }),
  };
}

function isIncomplete(partition: PartitionInfo): boolean {
  return partition.leader === undefined || partition.isr.length < partition.replicas.length;
}

/** Rejects if the cluster cannot be reached. */
export async function kafkaCluster(
  options: KafkaClientOptions,
  signal: AbortSignal,
): Promise<BenchCluster> {
  const { brokerCount, isHighwater, hasQuotas } = await inspect(options, signal);
  const withClient = async <Result>(attempt: (client: KafkaClient) => Promise<Result>) => {
    using client = new KafkaClient(options);
    return await client.retry(() => attempt(client));
  };
  return {
    facts: {
      name: isHighwater ? 'Other Highwater' : 'Kafka',
      brokers: options.brokers,
      brokerCount,
      protocol: 'kafka',
      isStartedByBench: false,
      hasQuotas,
    },
    connection: { protocol: 'kafka', options },
    hasSemiSync: isHighwater,
    describeReplicas: (topic) => withClient((client) => describeKafkaReplicas(client, topic)),
    createTopic: (name, scenario) =>
      withClient(async (client) => {
        const config = isHighwater ? highwaterConfig(scenario) : kafkaConfig(scenario);
        const error = await createKafkaTopic(client, name, scenario, config);
        // The name is random, so the topic can only come from an attempt whose response was lost.
        if (error && !isKafkaError(error, 'TOPIC_ALREADY_EXISTS')) throw error;
      }),
    deleteTopic: (name) =>
      withClient(async (client) => {
        const request = { topics: [{ name }], topicNames: [name], timeoutMs: deleteTimeoutMs };
        for (const result of (await client.sendToController(deleteTopicsApi, request)).responses) {
          const error = toKafkaError(`deleting topic "${name}"`, result);
          if (error && !isKafkaError(error, 'UNKNOWN_TOPIC_OR_PARTITION')) throw error;
        }
      }),
  };
}

function kafkaConfig(scenario: Scenario): Record<string, string> {
  return { ...sharedConfig(scenario), ...(scenario.flush === 'ack' && { 'flush.messages': '1' }) };
}

/** Only Highwater knows the setting `flush`. Kafka refuses any value, and some others ignore any. */
async function inspect(options: KafkaClientOptions, signal: AbortSignal) {
  using client = new KafkaClient(options);
  listenForAbort(signal, () => client.close());
  throwIfAborted(signal);
  const { brokers } = await client.metadata();
  const accepts = async (flush: string): Promise<boolean> => {
    const shape = { partitions: 1, replicationFactor: 1, validateOnly: true };
    return (
      (await createKafkaTopic(client, 'highwater-bench-probe', shape, { flush })) === undefined
    );
  };
  const quotas = await client.sendToController(describeClientQuotasApi, {}).catch(() => undefined);
  return {
    brokerCount: brokers.length,
    isHighwater: (await accepts('os')) && !(await accepts('unknown')),
    hasQuotas: (quotas?.entries?.length ?? 0) > 0,
  };
}

/** Returns the broker's error, if any. */
async function createKafkaTopic(
  client: KafkaClient,
  name: string,
  shape: Pick<Scenario, 'partitions' | 'replicationFactor'> & { readonly validateOnly?: boolean },
  config: Record<string, string>,
): Promise<HighwaterError | undefined> {
  const { partitions: numPartitions, replicationFactor, validateOnly = false } = shape;
  const configs = Object.entries(config).map(([key, value]) => ({ name: key, value }));
  const { topics } = await client.sendToController(createTopicsApi, {
    topics: [{ name, numPartitions, replicationFactor, configs }],
    timeoutMs: kafkaTimeoutMs,
    validateOnly,
  });
  return topics[0] && toKafkaError(`creating topic "${name}"`, topics[0]);
}

async function describeKafkaReplicas(client: KafkaClient, topic: string): Promise<ReplicaState> {
  const { topics } = await client.metadata([topic]);
  for (const described of topics) checkKafkaResult(`describing topic "${topic}"`, described);
  const partitions = topics
    .flatMap((at) => at.partitions)
    .sort((a, b) => a.partitionIndex - b.partitionIndex);
  return {
    leaders: partitions.map(({ leaderId }) => leaderId),
    isInSync: partitions.every((at) => at.isrNodes.length === at.replicaNodes.length),
  };
}
