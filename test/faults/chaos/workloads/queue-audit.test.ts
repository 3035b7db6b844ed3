import { describe, expect, it } from 'vitest';
import { auditQueue, type QueueEvent } from './queue-audit.ts';

const log = ['a', 'b'].map((position) => ({ position, key: 'k' }));
const delivered = (position: string, requestedAtMs: number, atMs = requestedAtMs): QueueEvent => ({
  kind: 'delivered',
  position,
  requestedAtMs,
  atMs,
});
const handled = (
  position: string,
  atMs: number,
  kind: 'acked' | 'refused' = 'acked',
): QueueEvent[] => [
  delivered(position, atMs),
  { kind: 'acking', position, atMs: atMs + 2 },
  { kind, position, atMs: atMs + 4 },
];

describe('auditQueue', () => {
  it('accepts a dead letter, and an old delivery that a frozen worker reports late', () => {
    expect(
      auditQueue(
        log,
        [...handled('a', 10), delivered('a', 0, 99), delivered('b', 20)],
        new Set('b'),
      ),
    ).toEqual([]);
  });

  it.each([
    ['b was neither acknowledged', handled('b', 20, 'refused')],
    ['a was delivered after a confirmed', [delivered('a', 15), ...handled('b', 20)]],
    ['b was delivered before the previous job', handled('b', 11)],
  ])('reports that %s', (text, events) => {
    expect(auditQueue(log, [...handled('a', 10), ...events], new Set())).toEqual([
      expect.stringContaining(text),
    ]);
  });
});
