/** Tiered storage metrics. Each broker reports on the partitions that it leads. */

import type { NodeView } from './node-view.ts';
import type { MetricsRegistry, Sample } from './registry.ts';
import { keepLargest } from './replication-metrics.ts';

const maxTopicSeries = 1_000;

interface TopicTotals {
  bytes: number;
  lagRecords: number;
  lagSeconds: number;
  failing: number;
}

export function addTieringMetrics(registry: MetricsRegistry, node: NodeView): void {
  const topics = registry.oncePerScrape(() => totalsByTopic(node));
  const byTopic = (key: keyof TopicTotals) => () =>
    keepLargest(
      Array.from(topics(), ([topic, totals]): Sample => [{ topic }, totals[key]]),
      maxTopicSeries,
    );
  registry.gauge(
    'highwater_remote_size_bytes',
    'Size in remote storage of the partitions that this broker leads, by topic.',
    byTopic('bytes'),
  );
  registry.gauge(
    'highwater_remote_upload_lag_records',
    'Committed records that this leader has not uploaded yet, by topic.',
    byTopic('lagRecords'),
  );
  registry.gauge(
    'highwater_remote_upload_lag_seconds',
    'Longest time that a committed record has been waiting for this leader to upload it, by topic. Normally at most remote.upload.interval.ms.',
    byTopic('lagSeconds'),
  );
  registry.gauge(
    'highwater_remote_upload_failing_partitions',
    'Partitions whose last upload from this leader failed, by topic.',
    byTopic('failing'),
  );
  registry.counter(
    'highwater_remote_uploaded_bytes_total',
    'Record bytes uploaded to remote storage.',
    () => node.tieringCounts?.uploadedBytes ?? 0,
  );
  registry.counter(
    'highwater_remote_downloaded_bytes_total',
    'Bytes downloaded from remote storage for readers.',
    () => node.tieringCounts?.downloadedBytes ?? 0,
  );
  registry.counter(
    'highwater_remote_failures_total',
    'Failed operations on remote storage, by operation: upload, read or cleanup.',
    () =>
      Object.entries(node.tieringCounts?.failures ?? {}).map(
        ([operation, count]): Sample => [{ operation }, count],
      ),
  );
}

function totalsByTopic(node: NodeView): Map<string, TopicTotals> {
  const topics = new Map<string, TopicTotals>();
  for (const { topicId, reader } of node.replicas()) {
    const status = reader.remote?.uploadStatus;
    if (status === undefined) continue;
    const name = node.image()?.topics.get(topicId)?.name ?? topicId;
    const totals = topics.getOrInsert(name, { bytes: 0, lagRecords: 0, lagSeconds: 0, failing: 0 });
    totals.bytes += reader.remote?.bytes ?? 0;
    totals.lagRecords += status.lagRecords;
    totals.lagSeconds = Math.max(totals.lagSeconds, status.lagMs / 1_000);
    if (status.problem !== undefined) totals.failing++;
  }
  return topics;
}
