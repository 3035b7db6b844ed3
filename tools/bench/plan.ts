/** The options of `highwater bench`, and the scenarios and timing that they select. */

import { acksLevels } from '../../proto/model/acks.ts';
import { compressionNames } from '../../proto/records/compression-id.ts';
import {
  durationOption,
  parseBoundedInteger,
  parseChoice,
  parseInteger,
} from '../lib/command-line/arguments.ts';
import {
  type CommandContext,
  type CommandOption,
  UsageError,
} from '../lib/command-line/command.ts';
import { toBaseUnit } from '../lib/command-line/units.ts';
import { type NetworkPreset, networkPresets } from '../testing/network.ts';
import { minRecordBytes } from './load/records.ts';
import { faults, type Scenario } from './result.ts';
import { workloadNames, workloads } from './workloads.ts';

/** A scenario before it is known which clusters run it. */
export type PlannedScenario = Omit<Scenario, 'cluster' | 'replicationFactor'> & {
  /** By default three, or fewer if a cluster is smaller. */
  readonly replicationFactor?: number;
};

export interface RunSettings {
  readonly kind: 'trade-off' | 'sweep' | 'find-max';
  readonly rounds: number;
  /** The length of one sample, unless the disk limit ends it sooner. */
  readonly durationMs: number;
  /** Unmeasured load on each cluster before the first round. */
  readonly warmUpMs: number;
  /** The latency of a full-speed workload is measured at this many records per second, for this long. */
  readonly latencyRate: number;
  readonly latencyMs: number;
  readonly generators: number;
  readonly maxDiskBytes: number;
  /** The existing topic to use instead of new ones. */
  readonly topic?: string | undefined;
  /** The limit of `--find-max`. */
  readonly maxP99Ms?: number | undefined;
}

export interface Plan {
  readonly scenarios: readonly PlannedScenario[];
  readonly settings: RunSettings;
}

const list = (name: string, value: string, description: string): CommandOption => ({
  name,
  value: `${value},…`,
  description,
});

const levels = ['leader', 'semi-sync', 'all'] as const;
const presets = Object.keys(networkPresets) as NetworkPreset[];
const tradeOffNetworks = ['local', 'zones', 'remote-replica'] as const;

export const planOptions: readonly CommandOption[] = [
  { name: 'quick', description: 'Take fewer and shorter samples.' },
  list('acks', 'LEVEL', `${acksLevels.join(', ')} (default all but none).`),
  list('network', 'NAME', `${presets.join(', ')}. Only on a cluster of its own.`),
  list('flush', 'MODE', "ack (flushed before the ack) or os. Default ack, or the workload's own."),
  list('workload', 'NAME', `${workloadNames.join(', ')}.`),
  list('record-bytes', 'SIZE', 'Size of each value.'),
  list('partitions', 'COUNT', 'Partitions of the topic.'),
  list(
    'replication-factor',
    'COUNT',
    'Replicas of each partition (default 3, or one per live broker).',
  ),
  list('producers', 'COUNT', 'Producers that write at once.'),
  list('compression', 'CODEC', `${compressionNames.join(', ')}. Values are then JSON.`),
  list('rate', 'NUMBER', 'Records per second, instead of full speed.'),
  list('fault', 'NAME', `${faults.join(', ')}. Only on a cluster of its own.`),
  { name: 'find-max', description: 'Search for the highest rate that meets --p99.' },
  { name: 'p99', value: 'DURATION', description: 'The limit for the p99 time to acknowledgement.' },
  {
    name: 'rounds',
    value: 'COUNT',
    description: 'Times that each figure is measured (default 3).',
  },
  {
    name: 'duration',
    value: 'DURATION',
    description: 'Length of each sample (default 1s, or 6s at a fixed rate).',
  },
  {
    name: 'warm-up',
    value: 'DURATION',
    description: 'Unmeasured load on each cluster (default 10s, or 60s with --kafka).',
  },
  { name: 'generators', value: 'COUNT', description: 'Processes that write.', default: '1' },
  {
    name: 'max-disk',
    value: 'SIZE',
    description:
      'Most data that a sample may write, over all replicas. It is deleted before the next.',
    default: '2GiB',
  },
  {
    name: 'topic',
    value: 'NAME',
    description: 'Write to this existing topic, as it is. The records stay there.',
  },
];

const maxScenarios = 200;
/** Fits the default `max.message.bytes` of both Highwater and Kafka. */
const maxRecordBytes = 1_000_000;
const minDiskBytes = 16 * 1024 * 1024;
const durationRangeMs = { min: 200, max: 3_600_000 };
/** A fault's effect on latency shows best at a rate that leaves the cluster room to recover. */
const faultRate = 1_000;
const minFaultDurationMs = 3_000;

/** Few enough that they wait for the network, and not for the machine's CPUs. */
const tradeOffSenders = 4;
/** The options that replace the default run with a load of the user's choice. */
const loadOptions = [
  'workload',
  'record-bytes',
  'partitions',
  'replication-factor',
  'producers',
  'compression',
  'rate',
  'fault',
];

/** The options that make no sense together. */
const conflicts = [
  ['topic', ['partitions', 'replication-factor', 'flush', 'kafka', 'own-cluster', 'find-max']],
  ['find-max', ['rate', 'fault', 'rounds']],
  ['own-cluster', ['brokers', 'profile']],
  ['data', ['brokers', 'profile', 'topic']],
] as const;

/** `namedCluster` says how the user has named a cluster, which is then measured as it is. */
export function parsePlan(context: CommandContext, namedCluster: string | undefined): Plan {
  checkCombination(context, namedCluster);
  const isSweep = loadOptions.some((name) => context.has(name));
  const kind = context.has('find-max') ? 'find-max' : isSweep ? 'sweep' : 'trade-off';
  const scenarios = parseScenarios(context, kind, namedCluster === undefined);
  if (scenarios.some(({ acks }) => acks === 'none'))
    for (const name of ['kafka', 'find-max'])
      if (context.has(name)) throw new UsageError(`--acks none cannot be used with --${name}`);
  if (context.has('fault') && scenarios.some(({ replicationFactor = 3 }) => replicationFactor < 3))
    throw new UsageError('--fault needs a --replication-factor of at least 3');
  const settings = parseSettings(context, kind, scenarios);
  const { generators } = settings;
  if (context.has('producers') && scenarios.some(({ producers }) => producers < generators))
    throw new UsageError(`--generators ${generators} needs at least as many --producers`);
  const withProducers = (scenario: PlannedScenario): PlannedScenario => ({
    ...scenario,
    producers: Math.max(scenario.producers, generators),
  });
  return { scenarios: scenarios.map(withProducers), settings };
}

function checkCombination(context: CommandContext, namedCluster: string | undefined): void {
  for (const [name, others] of conflicts) {
    const other = others.find((candidate) => context.has(candidate));
    if (context.has(name) && other !== undefined)
      throw new UsageError(`--${name} cannot be used with --${other}`);
  }
  for (const name of ['network', 'fault'])
    if (context.has(name) && namedCluster !== undefined)
      throw new UsageError(
        `--${name} works only on a cluster that the command starts, and ${namedCluster} names another. Leave one of them out${namedCluster.startsWith('--') ? '' : ', or add --own-cluster'}`,
      );
  if (context.has('find-max') !== context.has('p99'))
    throw new UsageError('--find-max and --p99 need each other, as in --find-max --p99 20ms');
}

function baseScenarios(context: CommandContext, kind: RunSettings['kind'], isOwn: boolean) {
  const unswept = { acks: 'all', fault: 'none' } as const;
  const pipelined = { ...workloads.bulk, ...unswept, workload: 'bulk', flush: 'ack' } as const;
  if (kind === 'trade-off') {
    const awaited = {
      ...pipelined,
      ...workloads.flushed,
      workload: 'awaited',
      producers: tradeOffSenders,
    };
    return [awaited, pipelined, ...(isOwn ? [{ ...pipelined, fault: 'cut-off' } as const] : [])];
  }
  const names = listOption(context, 'workload', oneOf(workloadNames));
  const content = context.has('compression') ? { content: 'json' as const } : {};
  const bases = names?.map((workload) => ({ ...workloads[workload], ...unswept, workload }));
  return (bases ?? [pipelined]).map((base) => ({ ...base, ...content }));
}

/** Every combination of the listed values. Those listed last vary fastest. */
function parseScenarios(context: CommandContext, kind: RunSettings['kind'], isOwn: boolean) {
  let scenarios: PlannedScenario[] = baseScenarios(context, kind, isOwn);
  const sweep = <Key extends keyof PlannedScenario>(
    key: Key,
    values: readonly PlannedScenario[Key][] | undefined,
  ): void => {
    if (values === undefined) return;
    scenarios = scenarios.flatMap((base) => values.map((value) => ({ ...base, [key]: value })));
    if (scenarios.length > maxScenarios)
      throw new UsageError(`the lists select over ${maxScenarios} scenarios; shorten them`);
  };
  sweep('recordBytes', listOption(context, 'record-bytes', parseRecordBytes));
  sweep('partitions', listOption(context, 'partitions', upTo(10_000)));
  sweep('replicationFactor', listOption(context, 'replication-factor', upTo(9)));
  sweep('producers', listOption(context, 'producers', upTo(1_000)));
  sweep('compression', listOption(context, 'compression', oneOf(compressionNames)));
  sweep('rate', listOption(context, 'rate', upTo(10_000_000)));
  sweep('fault', listOption(context, 'fault', oneOf(faults)));
  sweep('flush', listOption(context, 'flush', oneOf(['ack', 'os'] as const)));
  const networks = listOption(context, 'network', oneOf(presets));
  sweep('network', networks ?? (kind === 'trade-off' && isOwn ? tradeOffNetworks : undefined));
  sweep('acks', listOption(context, 'acks', parseAcks) ?? levels);
  // A restart takes seconds, so a quick run cuts off only the last network's leader.
  const isSpared = ({ fault, network }: PlannedScenario): boolean =>
    kind === 'trade-off' &&
    context.has('quick') &&
    fault === 'cut-off' &&
    network !== scenarios.at(-1)?.network;
  const hasFaultRate = ({ fault }: PlannedScenario) => context.has('fault') && fault !== 'cut-off';
  return scenarios
    .filter((scenario) => !isSpared(scenario))
    .map((scenario) => (hasFaultRate(scenario) ? { rate: faultRate, ...scenario } : scenario));
}

function parseSettings(
  context: CommandContext,
  kind: RunSettings['kind'],
  scenarios: readonly PlannedScenario[],
): RunSettings {
  const isQuick = context.has('quick');
  const choose = <Value>(quick: Value, full: Value): Value => (isQuick ? quick : full);
  const count = (name: string, max: number, fallback: number): number =>
    parseBoundedInteger(context.option(name) ?? String(fallback), `--${name}`, max);
  const isFixedRate = scenarios.every(({ rate }) => rate !== undefined);
  const hasTimedFault = scenarios.some(({ fault }) => fault !== 'none' && fault !== 'cut-off');
  const minMs = hasTimedFault ? minFaultDurationMs : durationRangeMs.min;
  const given = durationOption(context, 'duration');
  const durationMs =
    given ??
    (isFixedRate || hasTimedFault ? choose(minFaultDurationMs, 6_000) : choose(500, 1_000));
  if (durationMs < minMs || durationMs > durationRangeMs.max)
    throw new UsageError(
      `--duration "${context.option('duration')}": expected ${minMs}ms to 1h, such as 30s`,
    );
  const maxDisk = toBaseUnit(context.option('max-disk') ?? '', 'bytes', '--max-disk');
  return {
    kind,
    rounds: count('rounds', 100, choose(context.has('fault') ? 1 : 2, 3)),
    durationMs,
    warmUpMs:
      durationOption(context, 'warm-up') ?? choose(3_000, 10_000) * (context.has('kafka') ? 6 : 1),
    latencyRate: 1_000,
    // A p99 needs 1,000 records, after the start of the sample, which is not timed.
    latencyMs: given ?? choose(700, 1_300),
    maxP99Ms: durationOption(context, 'p99'),
    generators: count('generators', 64, 1),
    maxDiskBytes: parseInteger(maxDisk, '--max-disk', minDiskBytes),
    topic: context.option('topic'),
  };
}

type Parser<Value> = (text: string, label: string) => Value;

/** Parses a comma-separated option, and drops repeated values. */
function listOption<Value>(
  context: CommandContext,
  name: string,
  parse: Parser<Value>,
): Value[] | undefined {
  const items = context.option(name)?.split(',');
  return items && [...new Set(items.map((item) => parse(item.trim(), `--${name}`)))];
}

function oneOf<Choice extends string>(choices: readonly Choice[]): Parser<Choice> {
  return (text, label) => parseChoice(text, label, choices);
}

/** Also takes Kafka's numbers. */
function parseAcks(text: string, label: string): Scenario['acks'] {
  const numbers: Record<string, string> = { '0': 'none', '1': 'leader', '-1': 'all' };
  return parseChoice(Object.hasOwn(numbers, text) ? `${numbers[text]}` : text, label, acksLevels);
}

function upTo(max: number): Parser<number> {
  return (text, label) => parseBoundedInteger(text, label, max);
}

function parseRecordBytes(text: string, label: string): number {
  const bytes = Number(toBaseUnit(text, 'bytes', label));
  if (bytes >= minRecordBytes && bytes <= maxRecordBytes) return bytes;
  throw new UsageError(`${label} "${text}": expected ${minRecordBytes} to ${maxRecordBytes} bytes`);
}
