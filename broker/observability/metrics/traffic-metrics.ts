/** What clients send and read, for a scrape. */
import type { MetricsRegistry } from './registry.ts';
import type { TrafficStats } from './traffic.ts';

/** Adds them; a node without the broker role has none of it and tells zeros. */
export function addTrafficMetrics(registry: MetricsRegistry, traffic: TrafficStats): void {
  registry.counter(
    'highwater_produced_bytes_total',
    'Bytes taken from producers.',
    () => traffic.producedBytes,
  );
  registry.counter(
    'highwater_produced_records_total',
    'Records taken from producers.',
    () => traffic.producedRecords,
  );
  registry.counter(
    'highwater_fetched_bytes_total',
    'Bytes sent to readers, followers aside.',
    () => traffic.fetchedBytes,
  );
  registry.histogram(
    'highwater_produce_ms',
    'Time from a produce request to its answer, in milliseconds.',
    () => [[{}, traffic.produceMs]],
  );
  registry.histogram(
    'highwater_request_ms',
    'Time from a call to its answer, by each method that was called; that of Fetch with its wait for records.',
    () =>
      [...traffic.requestMs]
        .filter(([, { counts }]) => counts.some((count) => count > 0))
        .map(([method, latencies]) => [{ method }, latencies]),
  );
}
