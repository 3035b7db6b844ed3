import { describe, expect, test } from 'vitest';
import { presentComparison } from '../../../bench/compare/presentation.ts';
import { resultOfFigures } from '../../tools/bench/results.ts';

const present = (rows: Parameters<typeof resultOfFigures>[0]) =>
  presentComparison(resultOfFigures(rows));

describe('presentComparison', () => {
  const reads = { bulk_kafka: { read_MB_per_s: 600.4 }, bulk_highwater: { read_MB_per_s: 300.2 } };

  test('omits unmeasured rows and marks unmeasured systems', () => {
    expect(present(reads).table?.slice(1)).toEqual([['Read (MB/s)', '300', '–', '600', '–']]);
  });

  test('lists higher rates and lower costs as wins for Kafka', () => {
    const { summary } = present({
      ...reads,
      failover_kafka: { gap_ms: 9 },
      failover_highwater: { gap_ms: 1 },
      latency_kafka: { p99_ms: 1 },
      latency_highwater: { p99_ms: 9 },
    });
    expect(summary).toContain(': *Read*; *Write latency at half load, p99*.');
  });

  test("keeps a minor row in the README's table only if a peer wins it", () => {
    const won = { lz4_highwater: { per_s: 3 }, lz4_kafka: { per_s: 2 } };
    const lost = { zstd_highwater: { per_s: 2 }, zstd_kafka: { per_s: 3 } };
    const { highlights } = present({ ...won, ...lost });
    expect(highlights?.slice(1).map(([title]) => title)).toEqual(['Write with zstd (records/s)']);
  });
});
