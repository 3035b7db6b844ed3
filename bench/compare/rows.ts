/** Defines the rows of the throughput comparison: their workloads, contestants and figures. */
import { median } from '../harness/rounds.ts';
import {
  batchBytesInFlight,
  type Contestant,
  kafkaJava,
  kafkaNode,
  type Load,
  natsNode,
  ours,
  Runner,
} from './contestants.ts';
import type { Systems } from './systems.ts';

/** One workload, on which the best configurations of the systems are compared. */
export interface Row {
  /** Prefix of the row's sample keys. */
  readonly name: string;
  readonly load: string;
  readonly valueBytes: number;
  readonly runners: readonly Runner[];
  /** The ratios to report, each with the system that Highwater is divided by. */
  readonly figures: ReadonlyArray<{ readonly key: string; readonly against: 'kafka' | 'nats' }>;
}

const partitionCounts = [1, 6];
const recordByRecord = [100, 2_000];
/** Concurrent 1 KB sends for the Highwater producer in the `default` row. */
const defaultInFlight = 10_000;

export function makeRows(systems: Systems): Row[] {
  return [
    batchRow(systems, 'os_1KB', { valueBytes: 1024, flush: 'os' }),
    batchRow(systems, 'os_100B', { valueBytes: 100, flush: 'os' }),
    batchRow(systems, 'ack_1KB', { valueBytes: 1024, flush: 'ack' }),
    defaultRow(systems),
    singleRow(systems),
  ];
}

/** Batches, tuned clients, 1 and 6 partitions. */
function batchRow(systems: Systems, name: string, load: Omit<Load, 'partitions'>): Row {
  const { kafka } = systems;
  const form = { form: 'batch', inFlight: batchBytesInFlight } as const;
  const contestants = partitionCounts.flatMap((partitions) => {
    const own = { ...load, partitions };
    const peers =
      'missing' in kafka ? [] : [kafkaJava(kafka, own, 'tuned'), kafkaNode(kafka, own, form)];
    return [ours(systems, own, form), ...peers].map((contestant) => ({
      ...contestant,
      name: `${contestant.name}, ${partitions} p`,
    }));
  });
  return {
    name,
    load: `${load.valueBytes} B, flush ${load.flush}, batches, 1 and 6 partitions`,
    valueBytes: load.valueBytes,
    runners: createRunners(systems, load.valueBytes, contestants),
    figures: [{ key: `${name}_vs_kafka_best`, against: 'kafka' }],
  };
}

/** One send per record, with default client settings. */
function defaultRow(systems: Systems): Row {
  const { kafka } = systems;
  const load = { valueBytes: 1024, flush: 'os', partitions: 1 } as const;
  return {
    name: 'default',
    load: '1024 B, flush os, 1 partition, record by record, clients at their defaults',
    valueBytes: 1024,
    runners: createRunners(systems, load.valueBytes, [
      ours(systems, load, { form: 'send', inFlight: defaultInFlight }),
      ...('missing' in kafka ? [] : [kafkaJava(kafka, load, 'default')]),
    ]),
    figures: [{ key: 'os_1KB_vs_kafka_default', against: 'kafka' }],
  };
}

/** One send per record, with the Node client of each system. */
function singleRow(systems: Systems): Row {
  const { kafka, nats } = systems;
  const load = { valueBytes: 1024, flush: 'os', partitions: 1 } as const;
  return {
    name: 'single',
    load: '1024 B, flush os, 1 partition, record by record, Node clients, 100 and 2,000 in flight',
    valueBytes: 1024,
    runners: createRunners(
      systems,
      load.valueBytes,
      recordByRecord.flatMap((inFlight) => [
        ours(systems, load, { form: 'send', inFlight }),
        ...('missing' in kafka ? [] : [kafkaNode(kafka, load, { form: 'send', inFlight })]),
        ...('missing' in nats ? [] : [natsNode(nats, 1024, inFlight)]),
      ]),
    ),
    figures: [
      { key: 'single_1KB_vs_kafka_node', against: 'kafka' },
      { key: 'single_1KB_vs_nats', against: 'nats' },
    ],
  };
}

function createRunners(
  { ours: side }: Systems,
  valueBytes: number,
  contestants: readonly Contestant[],
): Runner[] {
  return contestants.map(
    (contestant) => new Runner(contestant, (records) => side.warm(records * valueBytes)),
  );
}

/** Returns a system's best median in records per second, or undefined if it did not run. */
export function bestMedian(row: Row, system: Contestant['system']): number | undefined {
  const medians = row.runners
    .filter(({ contestant }) => contestant.system === system)
    .map(({ measurements }) =>
      median(measurements.map(({ recordsPerSecond }) => recordsPerSecond)),
    );
  return medians.length === 0 ? undefined : Math.max(...medians);
}
