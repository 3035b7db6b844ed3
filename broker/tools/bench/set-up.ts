/** Finds or starts the clusters of a run, and fits the plan to them. */
import { type CommandContext, UsageError } from '../../../client/cli/command.ts';
import {
  type CliConnectOptions,
  connectOptions,
  hasBrokers,
} from '../../../client/cli/connection.ts';
import { plural } from '../../../client/cli/output.ts';
import { type Client, connect } from '../../../client/index.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { loadCompression } from '../../../proto/records/compression/codecs.ts';
import { type BenchCluster, highwaterCluster } from './clusters.ts';
import { LocalCluster } from './local-cluster.ts';
import type { Plan } from './plan.ts';
import type { RunSettings, Scenario } from './result.ts';

export interface SetUp {
  /** Highwater comes first. */
  readonly clusters: readonly BenchCluster[];
  readonly scenarios: readonly Scenario[];
  readonly settings: RunSettings;
  readonly client: Client;
  /** Set if the command started the Highwater cluster. */
  readonly local: LocalCluster | undefined;
}

const defaultReplicas = 3;
/** A cluster on this machine's default port answers at once, or is not there. */
const probeTimeoutMs = 1_500;

/** Calls `run`, and then stops whatever was started for it. */
export async function withSetUp<Result>(
  context: CommandContext,
  plan: Plan,
  peer: BenchCluster | undefined,
  run: (setUp: SetUp) => Promise<Result>,
): Promise<Result> {
  for (const { compression } of plan.scenarios) await loadCompression(compression);
  const running = await findRunning(context);
  const nodes = Math.max(defaultReplicas, ...plan.scenarios.map((at) => at.replicationFactor ?? 0));
  if (running === undefined)
    context.output.note(`Starting a cluster of ${nodes} nodes for this run`);
  await using local = running ? undefined : await LocalCluster.start(context, nodes);
  const options = running?.options ?? localOptions(local?.brokers ?? []);
  await using client = running?.client ?? (await connect({ ...options, signal: context.signal }));
  const ours = await highwaterCluster(client, options, {
    protocol: peer === undefined ? 'grpc' : 'kafka',
    isStartedByBench: local !== undefined,
  });
  const clusters = peer === undefined ? [ours] : [ours, peer];
  const scenarios = await fitScenarios(plan, clusters, client);
  const freeBytes = local?.disk.diskFreeBytes ?? Number.POSITIVE_INFINITY;
  // The files of one sample may still be there when the next begins.
  const maxDiskBytes = Math.min(plan.settings.maxDiskBytes, Math.floor(freeBytes / 4));
  return await run({
    clusters,
    scenarios,
    settings: { ...plan.settings, maxDiskBytes },
    client,
    local,
  });
}

function localOptions(brokers: readonly string[]): CliConnectOptions {
  return { brokers, clientId: 'highwater-cli', connectTimeoutMs: 30_000 };
}

/** Connects to the cluster that the user has named, or else to the default address if it answers. */
async function findRunning(
  context: CommandContext,
): Promise<{ readonly client: Client; readonly options: CliConnectOptions } | undefined> {
  if (['own-cluster', 'data', 'fault'].some((name) => context.has(name))) return undefined;
  const options = await connectOptions(context);
  const isRequired = hasBrokers(context) || context.has('topic');
  const connectTimeoutMs = isRequired ? options.connectTimeoutMs : probeTimeoutMs;
  const address = options.brokers.join(',');
  try {
    const client = await connect({ ...options, connectTimeoutMs, signal: context.signal });
    context.output.note(`Measuring the cluster at ${address}`);
    return { client, options };
  } catch (caught) {
    if (isRequired || HighwaterError.from(caught).code !== 'CONNECTION_LOST') throw caught;
    context.output.note(`No Highwater cluster is running at ${address}`);
    return undefined;
  }
}

/** Repeats each scenario for every cluster that has its acks level. */
async function fitScenarios(
  { scenarios, settings }: Plan,
  clusters: readonly BenchCluster[],
  client: Client,
): Promise<Scenario[]> {
  const existing = settings.topic === undefined ? {} : await shapeOf(client, settings.topic);
  const smallest = Math.min(defaultReplicas, ...clusters.map(({ facts }) => facts.brokerCount));
  return scenarios.flatMap(({ replicationFactor = smallest, ...scenario }) =>
    clusters.flatMap(({ facts: { name, brokerCount }, hasSemiSync }) => {
      if (replicationFactor > brokerCount)
        throw new UsageError(
          `--replication-factor ${replicationFactor}: ${name} has only ${plural(brokerCount, 'broker')}`,
        );
      if (scenario.acks === 'semi-sync' && !hasSemiSync) return [];
      return { cluster: name, ...scenario, replicationFactor, ...existing };
    }),
  );
}

async function shapeOf({ admin }: Client, topic: string): Promise<Partial<Scenario>> {
  const { partitions, config } = await admin.describeTopic(topic);
  if (config['cleanup.policy'].includes('compact'))
    throw new UsageError(`--topic "${topic}" is compacted, so its records could not be counted`);
  return {
    partitions: partitions.length,
    replicationFactor: partitions[0]?.replicas.length ?? 1,
    flush: config.flush,
  };
}
