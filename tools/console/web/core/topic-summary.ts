/** Sums partitions and the brokers' usage reports into one row per topic. */
import type { TopicRow, UsageResponse } from '../../messages.ts';
import type { PartitionView } from './cluster-state.ts';
import {
  type Health,
  healthWorstFirst,
  partitionHealth,
  partitionProgress,
} from './partition-health.ts';
import { counterDelta } from './rates.ts';

/** Figures are undefined while they are unknown. */
export interface TopicSummary extends TopicRow {
  partitions: number;
  readonly replicas: number;
  /** The health of the worst partition. */
  health: Health;
  /** From the start of each log to its high watermark. Transaction markers and compacted records count too. */
  offsets: number | undefined;
  /** All replicas together. */
  sizeBytes?: number;
  /** Only for a tiered topic. */
  remoteBytes?: number;
  /** This and the next two are rates per second. */
  recordsIn?: number;
  bytesIn?: number;
  bytesOut?: number;
}

export function summarizeTopics(
  partitions: readonly PartitionView[],
  usage?: UsageResponse,
  previous?: UsageResponse,
): TopicSummary[] {
  const topics = new Map<string, TopicSummary>();
  for (const view of partitions) {
    const health = partitionHealth(view);
    const progress = partitionProgress(view);
    const topic: TopicSummary = topics.get(view.topic.name) ?? {
      ...view.topic,
      partitions: 0,
      replicas: view.row.replicas.length,
      health,
      offsets: 0,
    };
    topics.set(topic.name, topic);
    topic.partitions++;
    if (healthWorstFirst.indexOf(health) < healthWorstFirst.indexOf(topic.health))
      topic.health = health;
    if (topic.offsets !== undefined)
      topic.offsets =
        progress && topic.offsets + Math.max(0, progress.watermark - progress.logStart);
  }
  if (usage !== undefined) addUsage(topics, usage, previous ?? usage);
  return [...topics.values()];
}

/** Rates are computed per broker, so that one that leaves or returns causes no spike. */
function addUsage(
  topics: ReadonlyMap<string, TopicSummary>,
  usage: UsageResponse,
  previous: UsageResponse,
): void {
  for (const broker of usage.brokers) {
    const baseline = previous.brokers.find(({ node }) => node === broker.node) ?? broker;
    const seconds = (broker.sampledMs - baseline.sampledMs) / 1_000;
    const earlier = new Map(baseline.topics.map((row) => [row.topic, row]));
    for (const row of broker.topics) {
      const topic = topics.get(row.topic);
      if (topic === undefined) continue;
      topic.sizeBytes = (topic.sizeBytes ?? 0) + row.sizeBytes;
      if (row.remoteBytes !== undefined)
        topic.remoteBytes = (topic.remoteBytes ?? 0) + row.remoteBytes;
      const before = earlier.get(row.topic);
      if (before === undefined || seconds <= 0) continue;
      for (const counter of ['recordsIn', 'bytesIn', 'bytesOut'] as const)
        topic[counter] =
          (topic[counter] ?? 0) + counterDelta(row[counter], before[counter]) / seconds;
    }
  }
}
