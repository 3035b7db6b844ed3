/** How replication keeps up, for a scrape: in-sync sets that change, followers that lag, bytes that wait. */

import type { NodeMetricsSource } from '../../main/metrics-source.ts';
import { type FollowerLag, LagMeter, maxMeasuredLogs } from '../../replication/lag-measurement.ts';
import type { Partition } from '../../replication/partition.ts';
import { IsrChanges } from './isr-changes.ts';
import type { Labels, MetricsRegistry, Sample } from './registry.ts';

/** Followers named one by one in a scrape. */
const lagRowsMax = 2_000;
/** So long a scrape waits for the logs to tell their bytes. */
const measureMs = 1_000;

/** The followers of a partition that is led here. */
interface Followers {
  readonly replica: Partition;
  readonly lags: readonly (FollowerLag & { readonly labels: Labels })[];
}

export function addReplicationMetrics(registry: MetricsRegistry, source: NodeMetricsSource): void {
  const changes = new IsrChanges(source.nodeId);
  source.followImages((image) => changes.follow(image));
  registry.counter(
    'highwater_isr_shrinks_total',
    'Replicas that left an in-sync set. One node counts each, as a rule the leader.',
    () => changes.shrinks,
  );
  registry.counter(
    'highwater_isr_expands_total',
    'Replicas that joined an in-sync set, counted in the same way.',
    () => changes.expands,
  );
  addLagGauges(registry, source);
  registry.gauge(
    'highwater_queue_bytes',
    'Bytes that wait, by queue: `store` taken by logs and not stored, `followers` sent to them and not confirmed, `readers` read from the disk and not sent.',
    () => queuesOf(source),
  );
}

function addLagGauges(registry: MetricsRegistry, source: NodeMetricsSource): void {
  const all = registry.oncePerScrape(() => followersAt(source));
  const samples = (unit: 'records' | 'ms'): readonly Sample[] => {
    const lags = all().flatMap((followers) => followers.lags);
    return greatest(
      lags.map((lag) => [lag.labels, lag[unit]]),
      lagRowsMax,
    );
  };
  registry.gauge(
    'highwater_follower_lag_records',
    'Records that a follower has not stored, by partition led here; of one that this leader never heard, only those written under it.',
    () => samples('records'),
  );
  registry.gauge(
    'highwater_follower_lag_ms',
    'Time since a follower last had everything, by partition led here.',
    () => samples('ms'),
  );
  const lagBytes = new LagMeter(source.clock, measureMs);
  registry.gauge(
    'highwater_follower_lag_bytes',
    `Bytes that a follower has not stored, by partition led here; of partitions that lag, the ${maxMeasuredLogs} that lack the most records.`,
    () => bytesBehind(all(), lagBytes),
  );
}

/** All of them, or so many: where not each can be named, those that are well go unnamed. */
export function greatest<Thing>(
  samples: readonly (readonly [Thing, number])[],
  max: number,
): readonly (readonly [Thing, number])[] {
  if (samples.length <= max) return samples;
  return samples.toSorted(([, one], [, other]) => other - one).slice(0, max);
}

function followersAt(source: NodeMetricsSource): Followers[] {
  const led = [...source.replicas()].filter(({ isLeader }) => isLeader);
  return led.map((replica) => {
    const topic = source.image()?.topics.get(replica.topicId)?.name ?? replica.topicId;
    const { partition } = replica;
    const lags = replica
      .followerLags()
      .map((lag) => Object.assign({ labels: { topic, partition, follower: lag.nodeId } }, lag));
    return { replica, lags };
  });
}

/** A follower that lags and was not measured has no sample: 0 would say that it is well. */
async function bytesBehind(
  all: readonly Followers[],
  lagBytes: LagMeter,
): Promise<readonly Sample[]> {
  const byRecords = all.map(
    (one) => [one, Math.max(0, ...one.lags.map(({ records }) => records))] as const,
  );
  const measuring = greatest(byRecords, maxMeasuredLogs).map(([one]) => measured(one, lagBytes));
  const well = all.flatMap(({ lags }) => lags.filter(({ records }) => records === 0));
  const behind = (await Promise.all(measuring)).flat();
  return greatest([...behind, ...well.map(({ labels }): Sample => [labels, 0])], lagRowsMax);
}

async function measured({ replica, lags }: Followers, lagBytes: LagMeter): Promise<Sample[]> {
  const behind = lags.filter(({ records }) => records > 0);
  const stored = new Map(behind.map(({ nodeId, from }) => [nodeId, from]));
  const found = await new Promise<ReadonlyMap<number, number>>((resolve) => {
    lagBytes.measure(replica.log, stored, resolve);
  });
  return behind.flatMap(({ nodeId, labels }) => {
    const bytes = found.get(nodeId);
    return bytes === undefined ? [] : [[labels, bytes] as const];
  });
}

function queuesOf(source: NodeMetricsSource): Sample[] {
  let store = 0;
  let followers = 0;
  for (const { log, inFlightBytes } of source.replicas()) {
    store += log.unstoredBytes;
    followers += inFlightBytes;
  }
  const readers = source.traffic().unsentBytes;
  return Object.entries({ store, followers, readers }).map(([queue, bytes]) => [{ queue }, bytes]);
}
