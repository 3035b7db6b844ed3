import { describe, expect, it } from 'vitest';
import { MetricsRegistry } from '../../../broker/metrics/registry.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';

describe('MetricsRegistry', () => {
  it('renders counters, labelled gauges and histograms in the Prometheus text format', async () => {
    const registry = new MetricsRegistry();
    registry.counter('highwater_appends_total', 'Batches appended.', () => 3);
    registry.gauge('highwater_lag_bytes', 'Lag of a follower.', () => [
      [{ topic: 'a"b', node: 2 }, 7],
    ]);
    const counted = { bounds: [1, 2], counts: [3, 1, 2], sum: 12 };
    registry.histogram('highwater_produce_ms', 'Latency.', () => [[{}, counted]]);
    registry.histogram('highwater_request_ms', 'Latency.', () => [[{ method: 'Fetch' }, counted]]);
    const lines = (await registry.render()).split('\n');
    expect(lines).toContain('# TYPE highwater_appends_total counter');
    expect(lines).toContain('highwater_appends_total 3');
    expect(lines).toContain('highwater_lag_bytes{topic="a\\"b",node="2"} 7');
    expect(lines).toContain('highwater_produce_ms_bucket{le="1"} 3');
    expect(lines).toContain('highwater_produce_ms_bucket{le="2"} 4');
    expect(lines).toContain('highwater_produce_ms_bucket{le="+Inf"} 6');
    expect(lines).toContain('highwater_produce_ms_sum 12');
    expect(lines).toContain('highwater_produce_ms_count 6');
    expect(lines).toContain('highwater_request_ms_bucket{method="Fetch",le="2"} 4');
    expect(lines).toContain('highwater_request_ms_count{method="Fetch"} 6');
  });

  it('rejects a duplicate metric name', () => {
    const registry = new MetricsRegistry();
    registry.counter('a', 'First.', () => 0);
    expect(() => registry.gauge('a', 'Second.', () => 0)).toThrow('registered twice');
  });

  it('reads slow metrics in different ticks', async () => {
    const registry = new MetricsRegistry();
    let reads = 0;
    for (const name of ['a', 'b', 'c']) registry.gauge(name, 'Takes 50 ms.', () => ++reads);
    const rendering = registry.render(undefined, { ...nodeClock, now: () => 50 * reads });
    expect(reads).toBe(1);
    expect(await rendering).toContain('c 3');
  });

  it('formats a metric with very many series over several ticks', async () => {
    const registry = new MetricsRegistry();
    const samples = Array.from({ length: 30_000 }, (_, id) => [{ id }, 1] as const);
    registry.gauge('a', 'One series per queue partition.', () => samples);
    let formatted = 0;
    const rendering = registry.render(() => ++formatted > 0, { ...nodeClock, now: () => 0 });
    await Promise.resolve();
    expect(formatted).toBeLessThan(samples.length);
    expect((await rendering).match(/^a\{/gm)).toHaveLength(samples.length);
  });
});
