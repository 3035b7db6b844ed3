/** Metrics of the process, under the names that Prometheus client libraries use where they exist. */
import { getHeapStatistics } from 'node:v8';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { fileDescriptorLimit, openFileDescriptors, residentBytes } from './file-descriptors.ts';
import { monitorLoopDelay } from './loop-delay.ts';
import type { MetricsRegistry, Sample } from './registry.ts';
import { processTicks } from './tick-monitor.ts';

/** One per process however many nodes it hosts, and on real time even if theirs is simulated. */
let readLoopDelayMs: (() => number) | undefined;

export function addProcessMetrics(registry: MetricsRegistry): void {
  readLoopDelayMs ??= monitorLoopDelay(nodeClock);
  const readDelayMs = readLoopDelayMs;
  registry.gauge(
    'highwater_event_loop_delay_p99_seconds',
    '99th percentile of event-loop delay since the last scrape.',
    () => readDelayMs() / 1_000,
  );
  registry.gauge(
    'highwater_tick_cpu_max_seconds',
    'CPU time of the longest event-loop tick since the node started.',
    () => processTicks.maxCpuMs / 1_000,
  );
  registry.counter(
    'highwater_long_ticks_total',
    'Event-loop ticks that used over 100 ms of CPU, by the operation that took most of the tick.',
    () => Array.from(processTicks.longTicks, ([operation, count]) => [{ operation }, count]),
  );
  registry.counter('process_cpu_seconds_total', 'User and system CPU time.', () => {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1e6;
  });
  registry.gauge('process_resident_memory_bytes', 'Resident memory.', () =>
    optional(residentBytes()),
  );
  registry.gauge('process_start_time_seconds', 'Start of the process, as a Unix timestamp.', () =>
    Math.round(performance.timeOrigin / 1_000),
  );
  registry.gauge('process_open_fds', 'Open file descriptors. Linux only.', () =>
    optional(openFileDescriptors()),
  );
  registry.gauge('process_max_fds', 'Limit on open file descriptors. Linux only.', () =>
    optional(fileDescriptorLimit()),
  );
  registry.gauge(
    'nodejs_heap_size_used_bytes',
    'JavaScript heap in use.',
    () => getHeapStatistics().used_heap_size,
  );
}

function optional(value: number | undefined): Sample[] {
  return value === undefined ? [] : [[{}, value]];
}
