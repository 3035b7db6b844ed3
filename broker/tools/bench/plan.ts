/** The options of `highwater bench`, and the scenarios and timing that they select. */
import {
  durationOption,
  parseBoundedInteger,
  parseChoice,
  parseInteger,
} from '../../../client/cli/arguments.ts';
import {
  type CommandContext,
  type CommandOption,
  UsageError,
} from '../../../client/cli/command.ts';
import { minRecordBytes } from '../../../client/cli/load/records.ts';
import { toBaseUnit } from '../../../client/cli/units.ts';
import { compressionNames } from '../../../proto/records/compression-id.ts';
import { faults, levels, type RunSettings, type Scenario } from './result.ts';
import { workloadNames, workloads } from './workloads.ts';

/** A scenario before it is known which clusters run it. */
export type PlannedScenario = Omit<Scenario, 'cluster' | 'replicationFactor'> & {
  /** By default three, or fewer if a cluster is smaller. */
  readonly replicationFactor?: number;
};

export interface Plan {
  readonly scenarios: readonly PlannedScenario[];
  readonly settings: RunSettings;
}

const list = (name: string, value: string, description: string): CommandOption => ({
  name,
  value: `${value},…`,
  description,
});

export const planOptions: readonly CommandOption[] = [
  { name: 'quick', description: 'Take fewer and shorter samples.' },
  list('workload', 'NAME', `${workloadNames.join(', ')} (default bulk).`),
  list('acks', 'LEVEL', `${levels.join(', ')} (default all three).`),
  list(
    'flush',
    'MODE',
    "ack (flushed before the ack), os (not flushed). Default both, or the workload's own.",
  ),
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
  list('fault', 'NAME', `${faults.join(', ')}. Implies --own-cluster.`),
  {
    name: 'rounds',
    value: 'COUNT',
    description: 'Times that each figure is measured (default 3).',
  },
  {
    name: 'duration',
    value: 'DURATION',
    description: 'Length of each sample (default 1500ms, or 6s at a fixed rate).',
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

/** The options that make no sense together. */
const conflicts = [
  ['topic', ['partitions', 'replication-factor', 'flush', 'fault', 'kafka', 'own-cluster']],
  ['fault', ['kafka', 'brokers', 'profile']],
  ['own-cluster', ['brokers', 'profile']],
  ['data', ['brokers', 'profile', 'topic']],
] as const;

export function parsePlan(context: CommandContext): Plan {
  for (const [name, others] of conflicts) {
    const other = others.find((candidate) => context.has(candidate));
    if (context.has(name) && other !== undefined)
      throw new UsageError(`--${name} cannot be used with --${other}`);
  }
  const scenarios = parseScenarios(context);
  if (context.has('fault') && scenarios.some(({ replicationFactor = 3 }) => replicationFactor < 3))
    throw new UsageError('--fault needs a --replication-factor of at least 3');
  const settings = parseSettings(context, scenarios);
  const { generators } = settings;
  if (context.has('producers') && scenarios.some(({ producers }) => producers < generators))
    throw new UsageError(`--generators ${generators} needs at least as many --producers`);
  const withProducers = (scenario: PlannedScenario): PlannedScenario => ({
    ...scenario,
    producers: Math.max(scenario.producers, generators),
  });
  return { scenarios: scenarios.map(withProducers), settings };
}

/** Every combination of the listed values. Those listed last vary fastest. */
function parseScenarios(context: CommandContext): PlannedScenario[] {
  const names = listOption(context, 'workload', oneOf(workloadNames));
  const isLevelComparison = names === undefined && !context.has('topic') && !context.has('fault');
  let scenarios = (names ?? ['bulk' as const]).map((workload): PlannedScenario => {
    const content = context.has('compression') ? { content: 'json' as const } : {};
    const rate = context.has('fault') ? { rate: faultRate } : {};
    const flush = names === undefined ? { flush: 'ack' as const } : {};
    return { ...rate, ...workloads[workload], ...content, ...flush, workload, ...unswept };
  });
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
  const modes = ['ack', 'os'] as const;
  sweep(
    'flush',
    listOption(context, 'flush', oneOf(modes)) ?? (isLevelComparison ? modes : undefined),
  );
  sweep('acks', listOption(context, 'acks', parseAcks) ?? levels);
  return scenarios;
}

const unswept = { acks: 'all', fault: 'none' } as const;

function parseSettings(
  context: CommandContext,
  scenarios: readonly PlannedScenario[],
): RunSettings {
  const isQuick = context.has('quick');
  const choose = <Value>(quick: Value, full: Value): Value => (isQuick ? quick : full);
  const count = (name: string, max: number, fallback: number): number =>
    parseBoundedInteger(context.option(name) ?? String(fallback), `--${name}`, max);
  const minMs = context.has('fault') ? minFaultDurationMs : durationRangeMs.min;
  const isFixedRate = scenarios.every(({ rate }) => rate !== undefined);
  const durationMs =
    durationOption(context, 'duration') ??
    (isFixedRate ? choose(minFaultDurationMs, 6_000) : choose(700, 1_500));
  if (durationMs < minMs || durationMs > durationRangeMs.max)
    throw new UsageError(
      `--duration "${context.option('duration')}": expected ${minMs}ms to 1h, such as 30s`,
    );
  const maxDisk = toBaseUnit(context.option('max-disk') ?? '', 'bytes', '--max-disk');
  return {
    rounds: count('rounds', 100, choose(context.has('fault') ? 1 : 2, 3)),
    durationMs,
    warmUpMs:
      durationOption(context, 'warm-up') ?? choose(3_000, 10_000) * (context.has('kafka') ? 6 : 1),
    latencyRate: 500,
    // The table has no place for these samples.
    loadShares:
      context.has('report') || context.has('json') ? choose([0.5], [0.25, 0.5, 0.75]) : [],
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
  if (text === '1' || text === '-1') return text === '1' ? 'leader' : 'all';
  return parseChoice(text, label, levels);
}

function upTo(max: number): Parser<number> {
  return (text, label) => parseBoundedInteger(text, label, max);
}

function parseRecordBytes(text: string, label: string): number {
  const bytes = Number(toBaseUnit(text, 'bytes', label));
  if (bytes >= minRecordBytes && bytes <= maxRecordBytes) return bytes;
  throw new UsageError(`${label} "${text}": expected ${minRecordBytes} to ${maxRecordBytes} bytes`);
}
