/** `highwater bench`: measures what each acks level buys and costs, on one cluster or beside Kafka. */

import { HighwaterError } from '../../proto/model/errors.ts';
import { whenAborted } from '../../proto/runtime/abort.ts';
import { type Command, type CommandContext, exitCodes } from '../lib/command-line/command.ts';
import { clusterOptions } from '../lib/command-line/connection.ts';
import { kafkaConnectOptions, kafkaOptions } from '../lib/command-line/kafka-connection.ts';
import { plural } from '../lib/command-line/output.ts';
import { type BenchCluster, type ClusterFacts, kafkaCluster } from './clusters.ts';
import { describeShared } from './labels.ts';
import { measureBusyShare } from './machine.ts';
import { parsePlan, planOptions } from './plan.ts';
import { checkReportPath, presentResult } from './report.ts';
import type { BenchResult, Scenario } from './result.ts';
import { Run } from './run.ts';
import { Sampler } from './sampler.ts';
import { Schedule } from './schedule.ts';
import { findNamedCluster, type SetUp, withSetUp } from './set-up.ts';
import { findWarnings } from './warnings.ts';

export const benchCommand: Command = {
  options: [
    { name: 'report', value: 'FILE', description: 'Also write a self-contained HTML report.' },
    ...planOptions,
    {
      name: 'own-cluster',
      description: 'Start a cluster, even if a profile or variable names one.',
    },
    {
      name: 'data',
      value: 'DIR',
      description: 'Where that cluster keeps its data until the end. Implies --own-cluster.',
    },
    {
      name: 'kafka',
      value: 'HOST:PORT,…',
      description: "Also measure this Kafka-compatible cluster. Both then get Kafka's protocol.",
    },
    ...kafkaOptions('kafka'),
    ...clusterOptions.map((option) =>
      option.name === 'brokers'
        ? {
            ...option,
            description: 'Measure this cluster (default $HIGHWATER_BROKERS, or start one).',
          }
        : option,
    ),
  ],
  examples: [
    'highwater bench --report bench.html',
    'highwater bench --network regions --acks none,leader,semi-sync,all',
    'highwater bench --find-max --p99 20ms --acks all --brokers highwater-1:9092',
    'highwater bench --workload awaited,keyed --acks all --json > result.json',
    'highwater bench --record-bytes 100,1KiB,16KiB --acks all --flush ack',
    'highwater bench --fault slow-follower,kill-leader --report faults.html',
    'highwater bench --kafka kafka-1:9092 --brokers highwater-1:9092 --warm-up 5m',
  ],
  async run(context) {
    const plan = parsePlan(context, context.has('kafka') ? '--kafka' : findNamedCluster(context));
    checkReportPath(context.option('report'));
    const run = new Run(plan.settings.kind, context.output, 'short');
    const peer = await findKafka(context);
    if (peer === 'unreachable') return exitCodes.unreachable;
    const busyBefore = await measureBusyShare();
    const { result, ...facts } = await withSetUp(context, plan, peer, async (setUp) => ({
      result: await measure(context, setUp, run),
      settings: setUp.settings,
      clusters: setUp.clusters.map((cluster) => cluster.facts),
    }));
    if (context.signal.aborted) return exitCodes.interrupted;
    const machine = {
      ...result.machine,
      busyShare: Math.max(busyBefore, await measureBusyShare()),
    };
    const warnings = findWarnings({ ...result, ...facts, machine });
    return presentResult(context, { ...result, machine, warnings });
  },
};

async function findKafka(
  context: CommandContext,
): Promise<BenchCluster | 'unreachable' | undefined> {
  const options = await kafkaConnectOptions(context, 'kafka');
  try {
    return options && (await kafkaCluster(options, context.signal));
  } catch (caught) {
    const { code, message } = HighwaterError.from(caught);
    if (code !== 'CONNECTION_LOST' || context.signal.aborted) throw caught;
    context.output.note(`highwater bench: --kafka: ${message} [${code}]`);
    context.output.note(
      message.includes('cannot connect')
        ? 'Check that a broker listens at that address.'
        : 'The broker may require TLS (--kafka-tls) or a user (--kafka-user).',
    );
    return 'unreachable';
  }
}

async function measure(
  { output, signal }: CommandContext,
  setUp: SetUp,
  run: Run,
): Promise<BenchResult> {
  const { clusters, scenarios, settings, client, local } = setUp;
  const samplers = new Map(
    clusters.map((cluster) => [
      cluster.facts.name,
      new Sampler({ cluster, settings, client, local }),
    ]),
  );
  const assigned = scenarios.flatMap((scenario): [Scenario, Sampler][] => {
    const sampler = samplers.get(scenario.cluster);
    return sampler ? [[scenario, sampler]] : [];
  });
  try {
    const schedule = new Schedule(run, new Map(assigned), settings);
    await Promise.race([schedule.takeAll(output), whenAborted(signal)]);
  } finally {
    output.status('');
    if (signal.aborted) {
      run.invalid('it was interrupted');
      output.note('Stopping, and removing what the benchmark has written');
    }
    for (const [name, sampler] of samplers) {
      const left = (await sampler.close()).join(', ');
      if (left !== '') output.note(`Warning: could not delete these topics from ${name}: ${left}`);
    }
  }
  return run.finish(describeConditions(setUp), local?.disk);
}

function describeConditions({ clusters, scenarios, settings }: SetUp): BenchResult['conditions'] {
  const { kind, rounds, durationMs, warmUpMs, latencyRate, generators, maxDiskBytes, topic } =
    settings;
  const isSearch = kind === 'find-max';
  const repeats = isSearch ? '' : rounds === 1 ? 'One round. ' : `Medians of ${rounds} rounds. `;
  const hasRate = scenarios.map(({ rate }) => isSearch || rate !== undefined);
  const exception = hasRate.includes(true) ? ' unless the row has a rate' : '';
  const at = hasRate.includes(false) ? `, at ${latencyRate} records/s${exception}` : '';
  const shared = describeShared(scenarios, isSearch ? ['acks', 'rate'] : ['acks']);
  return {
    Load: `${shared && `${shared}.\n`}${repeats}Latency is in milliseconds${at}.`,
    ...Object.fromEntries(clusters.map(({ facts }) => [facts.name, describeCluster(facts)])),
    Processes: `${plural(generators, 'writing process', 'writing processes')} and 1 reading process`,
    Topics: topic === undefined ? 'A new one for each sample' : `The existing topic ${topic}`,
    Samples: `After ${warmUpMs / 1_000} s of warm-up, each lasts ${durationMs / 1_000} s or stores ${Math.round(maxDiskBytes / 2 ** 20)} MiB, and is read back`,
  };
}

function describeCluster({
  brokerCount,
  brokers,
  protocol,
  isStartedByBench,
}: ClusterFacts): string {
  const place = isStartedByBench
    ? 'started for this run, sharing the cores and the disk with the load'
    : `at ${brokers.join(', ')}`;
  const client = protocol === 'grpc' ? 'the TypeScript client' : "the command's own Kafka client";
  return `${plural(brokerCount, 'broker')} ${place}, reached with ${client}`;
}
