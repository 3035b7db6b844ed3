import { describe, expect, test } from 'vitest';
import { presentComparison } from '../../../bench/compare/presentation.ts';

describe('presentComparison', () => {
  const figures = { kafka_consume_MB_per_s: 600.4, same_client_consume_MB_per_s: 300.2 };
  const { table } = presentComparison({ figures, samples: {}, parity: {} });

  test('omits unmeasured rows and marks unmeasured systems', () => {
    expect(table?.slice(1)).toEqual([['Read (MB/s)', '300', '–', '–', '600', '–']]);
  });

  test('lists higher rates and lower costs as wins for Kafka', () => {
    const costs = {
      kafka_kill_gap_ms: 9,
      same_client_kill_gap_ms: 1,
      kafka_latency_p99_ms: 1,
      same_client_latency_p99_ms: 9,
    };
    const { summary } = presentComparison({
      figures: { ...figures, ...costs },
      samples: {},
      parity: {},
    });
    expect(summary).toContain(': *Read*; *Write latency at half load, p99*.');
  });

  test("keeps a minor row in the README's table only if a peer wins it", () => {
    const won = { same_client_lz4_per_s: 3, kafka_lz4_per_s: 2 };
    const lost = { same_client_zstd_per_s: 2, kafka_zstd_per_s: 3 };
    const { highlights } = presentComparison({
      figures: { ...won, ...lost },
      samples: {},
      parity: {},
    });
    expect(highlights?.slice(1).map(([title]) => title)).toEqual(['Write with zstd (records/s)']);
  });

  test("lists a row that Kafka wins only against the image's version of Node", () => {
    const rates = { same_client_lz4_per_s: 3, kafka_lz4_per_s: 2, image_lz4_per_s: 1 };
    const { summary } = presentComparison({ figures: rates, samples: {}, parity: {} });
    expect(summary).toContain(': *Write with lz4* (only on Node 24).');
  });
});
