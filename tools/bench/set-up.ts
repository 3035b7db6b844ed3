/** Finds or starts the clusters of a run, and fits the plan to them. */

import { type Client, connect } from '../../client/index.ts';
import { loadCompression } from '../../proto/records/compression/codecs.ts';
import { type CommandContext, UsageError } from '../lib/command-line/command.ts';
import { connectOptions, hasBrokers } from '../lib/command-line/connection.ts';
import { plural } from '../lib/command-line/output.ts';
import { withoutSettings } from '../testing/process-cluster.ts';
import { type BenchCluster, highwaterCluster } from './clusters.ts';
import { LocalCluster } from './local-cluster.ts';
import type { Plan, RunSettings } from './plan.ts';
import type { Scenario } from './result.ts';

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

/** Says how the user has named the Highwater cluster, if at all. */
export function findNamedCluster(context: CommandContext): string | undefined {
  if (context.has('own-cluster') || context.has('data')) return undefined;
  const option = ['brokers', 'profile', 'topic'].find((name) => context.has(name));
  if (option !== undefined) return `--${option}`;
  return hasBrokers(context) ? 'HIGHWATER_BROKERS or the default profile' : undefined;
}

/** Calls `run`, and then stops whatever was started for it. */
export async function withSetUp<Result>(
  context: CommandContext,
  plan: Plan,
  peer: BenchCluster | undefined,
  run: (setUp: SetUp) => Promise<Result>,
): Promise<Result> {
  for (const { compression } of plan.scenarios) await loadCompression(compression);
  const isNamed = findNamedCluster(context) !== undefined;
  await using local = isNamed ? undefined : await startLocal(context, plan);
  const options = local?.connectOptions ?? (await connectOptions(context));
  if (isNamed) context.output.note(`Measuring the cluster at ${options.brokers.join(',')}`);
  await using client = await connect({ ...options, signal: context.signal });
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

function startLocal(context: CommandContext, { scenarios }: Plan): Promise<LocalCluster> {
  const nodes = Math.max(defaultReplicas, ...scenarios.map((at) => at.replicationFactor ?? 0));
  const isDisturbed = scenarios.some(({ fault, network }) => fault !== 'none' || network);
  const hasRemoteClient = scenarios.some(({ network }) => network === 'remote-client');
  context.output.note(`Starting a cluster of ${nodes} nodes for this run`);
  return LocalCluster.start(context.option('data'), {
    nodes,
    environment: withoutSettings(context.environment),
    signal: context.signal,
    // Repeated faults would count as flapping, and the cluster would route around those nodes.
    ...(isDisturbed && {
      settings: { 'auto-degrade': 'off' },
      network: hasRemoteClient ? 'remote-client' : 'local',
    }),
  });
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
