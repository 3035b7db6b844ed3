/**
 * Consumer lag metrics. A group's coordinator exports them, so each series comes from one node. It
 * measures on its own replica if that is in sync, and otherwise asks the partition's leader.
 */
import type {
  ConsumerLag,
  ConsumerPosition,
} from '../../proto/generated/highwater/peer/v1/telemetry.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { type NodeId, parsePartitionKey } from '../../proto/model/ids.ts';
import type { Steps } from '../../proto/model/primitives/steps.ts';
import type { PeerAddress } from '../../proto/runtime/link.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { runSteps } from '../../proto/runtime/sliced-work.ts';
import {
  type PartitionLag,
  snapshotPositions,
  withByteAndTimeLag,
  withRecordLag,
} from '../api/group/group-lag.ts';
import { measureLargestLags } from '../replication/lag-measurement.ts';
import type { NodeView } from './node-view.ts';
import type { MetricsRegistry, Sample } from './registry.ts';
import { keepLargest } from './replication-metrics.ts';

/** Per lag metric. Above this, only the largest values are reported. */
const maxSeries = 2_000;
/** Limits the work of one scrape. */
const maxPositions = 20_000;
/** How long a measurement reads record timestamps from the logs. */
const readBudgetMs = 500;
const maxConcurrentMeasurements = 16;

export interface LagPeers {
  measureLag(
    address: PeerAddress,
    positions: readonly ConsumerPosition[],
  ): Promise<readonly ConsumerLag[]>;
}

interface LagRow extends ConsumerPosition {
  readonly labels: { readonly group: string; readonly topic: string; readonly partition: number };
  /** The node that can measure the lag, if any. */
  readonly source: NodeId | undefined;
  lag?: ConsumerLag | undefined;
}

interface Positions {
  readonly rows: readonly LagRow[];
  /** Groups that did not fit within `maxPositions`. */
  readonly skipped: readonly string[];
}

interface LagReport {
  readonly records: readonly Sample[];
  readonly seconds: readonly Sample[];
  readonly incompleteGroups: number;
}

export function addGroupMetrics(registry: MetricsRegistry, node: NodeView, peers?: LagPeers): void {
  const meter = new ConsumerLagMeter(node);
  // Overlapping scrapes share one measurement.
  let inFlight: Promise<LagReport> | undefined;
  const report = (): Promise<LagReport> => {
    inFlight ??= measureGroups(node, meter, peers).finally(() => {
      inFlight = undefined;
    });
    return inFlight;
  };
  registry.gauge(
    'highwater_group_lag_records',
    'Records after the committed offset, by group, topic and partition. Reported by the coordinator of the group.',
    async () => (await report()).records,
  );
  registry.gauge(
    'highwater_group_lag_seconds',
    'Age of the oldest record after the committed offset, by group, topic and partition.',
    async () => (await report()).seconds,
  );
  registry.gauge(
    'highwater_groups_incomplete',
    `Groups with missing lag series, because a partition could not be measured or a limit was reached. Each lag metric reports its ${maxSeries} largest values.`,
    async () => [[{}, (await report()).incompleteGroups]],
  );
}

function* summarize({ rows, skipped }: Positions): Steps<LagReport> {
  const records = largest(rows, 'lagRecords').map(([{ labels }, lag]): Sample => [labels, lag]);
  yield rows.length;
  const timed = largest(rows, 'lagMs');
  yield rows.length;
  const shown = new Set(timed.map(([row]) => row));
  const partial = rows.filter((row) => !shown.has(row)).map(({ labels }) => labels.group);
  return {
    records,
    seconds: timed.map(([{ labels }, ms]) => [labels, ms / 1_000]),
    incompleteGroups: new Set([...partial, ...skipped]).size,
  };
}

/** An unmeasured lag gets no sample, since 0 would look healthy. */
function largest(rows: readonly LagRow[], unit: keyof ConsumerLag) {
  const samples: (readonly [LagRow, number])[] = [];
  for (const row of rows) {
    const value = row.lag?.[unit];
    if (value !== undefined) samples.push([row, value]);
  }
  return keepLargest(samples, maxSeries);
}

async function measureGroups(
  node: NodeView,
  meter: ConsumerLagMeter,
  peers: LagPeers | undefined,
): Promise<LagReport> {
  const image = node.image();
  // A node that is cut off may have been replaced as coordinator, and would report old offsets.
  if (image === undefined || !node.isInTouch())
    return { records: [], seconds: [], incompleteGroups: 0 };
  const lane = schedulerOf(node.clock).background;
  const positions = await runSteps(lane, listPositions(node, image));
  const measurements = Array.from(
    image.brokers.values(),
    async ({ nodeId, peerHost: host, peerPort: port }) => {
      const rows = positions.rows.filter(({ source }) => source === nodeId);
      if (rows.length === 0) return;
      const lags = await (nodeId === node.nodeId
        ? meter.measure(rows)
        : peers?.measureLag({ nodeId, host, port }, rows));
      for (const [index, row] of rows.entries()) row.lag = lags?.[index];
    },
  );
  await Promise.allSettled(measurements);
  return runSteps(lane, summarize(positions));
}

function* listPositions(node: NodeView, image: MetadataImage): Steps<Positions> {
  const rows: LagRow[] = [];
  const skipped: string[] = [];
  let remaining = maxPositions;
  // A copy, because a coordinator may unload between two steps.
  for (const state of [...node.groups()]) {
    const { group } = state;
    const positions = remaining > 0 ? snapshotPositions(state, image) : [];
    for (const { key, committedOffset } of positions.slice(0, remaining)) {
      const { topicId, partition } = parsePartitionKey(key);
      const topic = image.topics.get(topicId);
      if (topic === undefined) continue;
      const replica = node.replica(topicId, partition);
      const isLocal = replica?.status.isInIsr === true && replica.reader.isHighWatermarkCurrent;
      const source = isLocal ? node.nodeId : topic.partitions.get(partition)?.leader;
      rows.push({
        topicId,
        partition,
        committedOffset,
        source,
        labels: { group, topic: topic.name, partition },
      });
    }
    remaining -= Math.max(1, positions.length);
    if (remaining < 0) skipped.push(group);
    yield 1 + positions.length;
  }
  return { rows, skipped };
}

function* countLags(node: NodeView, positions: readonly ConsumerPosition[]): Steps<PartitionLag[]> {
  const lags: PartitionLag[] = [];
  for (const { topicId, partition, committedOffset } of positions) {
    const position = { topicId, topic: '', partition, memberId: '', committedOffset };
    lags.push(withRecordLag(position, node.replica(topicId, partition)));
    yield 5;
  }
  return lags;
}

/** Measures lag on this node's replicas. If the disk is too slow, only record counts are returned. */
export class ConsumerLagMeter {
  readonly #node: NodeView;
  #inFlight = 0;

  constructor(node: NodeView) {
    this.#node = node;
  }

  /** Resolves to one lag per position, in order. */
  async measure(positions: readonly ConsumerPosition[]): Promise<readonly ConsumerLag[]> {
    const node = this.#node;
    const { clock } = node;
    const lane = schedulerOf(clock).background;
    const counted = await runSteps(lane, countLags(node, positions));
    if (this.#inFlight >= maxConcurrentMeasurements) return counted;
    this.#inFlight++;
    const deadline = { clock, endMs: clock.now() + readBudgetMs };
    const timed = measureLargestLags(
      counted,
      deadline,
      ({ lagRecords = 0 }) => lagRecords,
      async (lag) => {
        // Reads from the tail cache never wait, so they would otherwise block the event loop.
        if (lane.mustYield()) await lane.yield();
        return withByteAndTimeLag(lag, node.replica(lag.topicId, lag.partition), clock);
      },
    );
    return new Promise((resolve, reject) => {
      const timer = clock.after(2 * readBudgetMs, () => resolve(counted));
      void timed.then(resolve, reject).finally(() => {
        timer.cancel();
        this.#inFlight--;
      });
    });
  }
}
