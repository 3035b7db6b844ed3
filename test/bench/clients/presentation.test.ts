import { describe, expect, test } from 'vitest';
import { presentClients } from '../../../bench/clients/presentation.ts';
import { resultOfFigures } from '../../tools/bench/results.ts';

describe('the comparison of clients', () => {
  const summary = presentClients(
    resultOfFigures({
      awaited_1_highwater: { per_s: 600, cpu_us: 100 },
      awaited_1_kafkajs: { per_s: 300, cpu_us: 200 },
      awaited_1_nats: { per_s: 1200, cpu_us: 400 },
      'added_1_highwater-queue': { per_s: 50 },
    }),
  );

  test('compares a cost with the lowest of the other clients', () => {
    expect(summary).toContain('| 100 | – | – | 200 | 400 | 2 |');
  });

  test('lists a lost row with its winner, and keeps it in the table', () => {
    expect(summary).toContain('in 1 of the 3 rows:\n\n- One awaited send (records/s): nats.js\n\n');
    expect(summary).toContain(
      '| One awaited send (records/s) | Neither | 600 | – | – | 300 | 1,200 | **0.5** |',
    );
  });

  test('claims no advantage where no other client ran', () => {
    expect(summary).toContain('| Added, one at a time (jobs/s) | Both | 50 | – | – |');
  });
});
