/** Metrics for compaction's progress and backlog. */
import type { NodeView } from './node-view.ts';
import type { MetricsRegistry } from './registry.ts';
import { keepLargest } from './replication-metrics.ts';

const maxBacklogSeries = 100;

export function addCompactionMetrics(registry: MetricsRegistry, node: NodeView): void {
  const counters = [
    ['passes', 'Compaction passes.', 'passes'],
    ['bytes', 'Bytes processed by compaction.', 'bytes'],
    ['records_dropped', 'Records removed by compaction.', 'recordsDropped'],
  ] as const;
  for (const [name, help, key] of counters) {
    const read = () => node.storage()?.maintenance.compaction.counts[key] ?? 0;
    registry.counter(`highwater_compaction_${name}_total`, help, read);
  }
  const backlog = () => node.storage()?.maintenance.compaction.backlog() ?? [];
  registry.gauge(
    'highwater_compaction_backlog_bytes',
    'Uncompacted bytes in the logs that are due for compaction.',
    () => backlog().reduce((sum, { dirtyBytes }) => sum + dirtyBytes, 0),
  );
  registry.gauge(
    'highwater_topic_compaction_backlog_bytes',
    `The compaction backlog of the ${maxBacklogSeries} topics that have the largest, by topic.`,
    () => {
      const bytes = new Map<string, number>();
      for (const { topicId, dirtyBytes } of backlog()) {
        const topic = node.image()?.topics.get(topicId)?.name ?? topicId;
        bytes.set(topic, (bytes.get(topic) ?? 0) + dirtyBytes);
      }
      return keepLargest([...bytes], maxBacklogSeries).map(([topic, sum]) => [{ topic }, sum]);
    },
  );
  registry.gauge(
    'highwater_compaction_delay_seconds',
    'The longest time for which a log has been due for compaction without catching up.',
    () => backlog().reduce((longest, { delayMs }) => Math.max(longest, delayMs), 0) / 1_000,
  );
  registry.gauge(
    'highwater_compaction_blocked_logs',
    'Logs that cannot be compacted because of corruption, a full disk or an I/O error.',
    () => backlog().filter(({ isBlocked }) => isBlocked).length,
  );
}
