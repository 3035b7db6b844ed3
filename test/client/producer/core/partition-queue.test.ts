import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { PartitionQueue } from '../../../../client/producer/core/partition-queue.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { QueueHarness } from './queue-harness.ts';

function createHarness(timeoutMs?: number): QueueHarness {
  return new QueueHarness(new PartitionQueue<number[]>(true), timeoutMs);
}

const brokerError = (code: ConstructorParameters<typeof HighwaterError>[0]) =>
  new HighwaterError(code, code);

describe('producer partition queue', () => {
  const notLeader = new HighwaterError('NOT_LEADER', 'not here');

  it('keeps at most five batches in flight', () => {
    const harness = createHarness();
    for (let index = 0; index < 8; index++) harness.append(1);
    harness.pump();
    expect(harness.requests).toHaveLength(5);
    harness.handle();
    harness.respond();
    harness.pump();
    expect(harness.requests).toHaveLength(5);
  });

  it('counts as ready to send only the bytes of batches within the in-flight limit', () => {
    const harness = createHarness();
    for (let index = 0; index < 8; index++) harness.append(1);
    const { byteLength } = harness.queue.batches()[0] ?? { byteLength: 0 };
    expect(byteLength).toBeGreaterThan(0);
    expect(harness.queue.bytesReady(0, Number.POSITIVE_INFINITY)).toBe(5 * byteLength);
    expect(harness.queue.bytesReady(0, byteLength + 1)).toBe(2 * byteLength);
    harness.pump();
    expect(harness.queue.bytesReady(0, Number.POSITIVE_INFINITY)).toBe(0);
  });

  it('preserves order when the first of five batches is retried', () => {
    const harness = createHarness();
    for (let index = 0; index < 5; index++) harness.append(2);
    harness.pump();
    harness.handle(brokerError('NOT_ENOUGH_REPLICAS'));
    harness.finish();
    expect(harness.log.values).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    expect(harness.outcomes.values().every((outcome) => outcome === 'written')).toBe(true);
  });

  it.each(['UNKNOWN_TOPIC', 'UNKNOWN_PARTITION'] as const)(
    'retries %s from a broker with outdated metadata',
    (code) => {
      const harness = createHarness();
      harness.append(2);
      harness.pump();
      harness.handle(brokerError(code));
      harness.finish();
      expect(harness.log.values).toEqual([0, 1]);
      expect(harness.outcomes.values().every((outcome) => outcome === 'written')).toBe(true);
    },
  );

  it('writes each batch once when responses are lost', () => {
    const harness = createHarness();
    for (let index = 0; index < 5; index++) harness.append(1);
    harness.pump();
    for (let index = 0; index < 5; index++) harness.handle();
    harness.disconnect(false);
    harness.finish();
    expect(harness.log.values).toEqual([0, 1, 2, 3, 4]);
    expect(harness.outcomes.values().every((outcome) => outcome === 'written')).toBe(true);
  });

  it('reports DUPLICATE_SEQUENCE as maybe-written', () => {
    const harness = createHarness();
    harness.append(1);
    harness.pump();
    harness.handle(brokerError('DUPLICATE_SEQUENCE'));
    harness.respond();
    expect(harness.outcomes.get(0)).toBe('maybe-written');
  });

  it('fails only the batches with an unknown outcome when the leader loses data', () => {
    const harness = createHarness();
    harness.append(1);
    harness.pump();
    harness.handle();
    harness.respond();
    harness.append(1);
    harness.append(1);
    harness.pump();
    harness.handle();
    harness.disconnect(false);
    harness.log.lose(2);
    harness.append(1);
    harness.finish();
    // 0 was acknowledged and is lost; 1 and 2 may have been written before the loss; 3 was never
    // sent.
    expect([...harness.outcomes]).toEqual([
      [0, 'written'],
      [1, 'maybe-written'],
      [2, 'maybe-written'],
      [3, 'written'],
    ]);
    expect(harness.log.values).toEqual([3]);
  });

  it('bumps the producer epoch after a batch is rejected permanently', () => {
    const harness = createHarness();
    for (let index = 0; index < 3; index++) harness.append(1);
    harness.pump();
    harness.handle(brokerError('RECORD_TOO_LARGE'));
    harness.finish();
    expect(harness.outcomes.get(0)).toBe('not-written');
    expect(harness.log.values).toEqual([1, 2]);
    expect(harness.queue.sequence.identity?.producerEpoch).toBeGreaterThan(0);
  });

  it('splits an oversized batch until it fits, without bumping the epoch', () => {
    const harness = createHarness();
    harness.append(5, 'all', false);
    harness.pump();
    harness.append(2);
    harness.pump();
    harness.handle(brokerError('RECORD_TOO_LARGE'));
    harness.handle();
    harness.respond();
    harness.respond();
    harness.pump();
    expect(harness.requests.map(({ batch }) => batch.recordCount)).toEqual([3, 2, 2]);
    harness.handle(brokerError('RECORD_TOO_LARGE'));
    harness.finish();
    expect(harness.log.values).toEqual([0, 1, 2, 3, 4, 5, 6]);
    expect(harness.outcomes.values().every((outcome) => outcome === 'written')).toBe(true);
    expect(harness.queue.sequence.identity?.producerEpoch).toBe(0);
  });

  it('does not split a batch that may have been written', () => {
    const harness = createHarness();
    harness.append(2, 'all', false);
    harness.pump();
    harness.disconnect(true);
    harness.pump();
    harness.handle(brokerError('RECORD_TOO_LARGE'));
    harness.respond();
    expect([...harness.outcomes.values()]).toEqual(['maybe-written', 'maybe-written']);
    expect(harness.queue.isEmpty).toBe(true);
  });

  it('expires a batch as not-written only if no attempt is in flight', () => {
    const harness = createHarness(100);
    harness.append(1);
    harness.expire(99);
    expect(harness.outcomes.size).toBe(0);
    harness.expire(1);
    expect(harness.outcomes.get(0)).toBe('not-written');
    harness.append(1);
    harness.pump();
    harness.expire(100);
    expect(harness.outcomes.get(1)).toBe('maybe-written');
  });

  it('does not resend an expired batch under a new sequence', () => {
    const harness = createHarness(100);
    harness.append(1);
    harness.expire(50);
    harness.append(1);
    harness.append(1);
    harness.pump();
    harness.handle(brokerError('NOT_ENOUGH_REPLICAS'));
    harness.handle();
    harness.handle();
    harness.respond();
    harness.respond();
    // 0 and 1 were rejected and 2 is in flight. Expiring 0 abandons the sequence of all three.
    harness.expire(100);
    expect([harness.outcomes.get(0), harness.outcomes.get(1)]).toEqual([
      'not-written',
      'not-written',
    ]);
    harness.finish();
    expect(harness.log.values).not.toContain(1);
  });

  it('keeps sending after a producer epoch bump while a batch with an unknown outcome is in flight', () => {
    const harness = createHarness(100);
    harness.append(1);
    harness.append(1);
    harness.pump();
    harness.handle(brokerError('LEADERSHIP_LOST'));
    harness.handle(brokerError('NOT_LEADER'));
    harness.respond();
    harness.respond();
    harness.pump(1);
    harness.expire(100);
    harness.append(1);
    harness.append(1);
    harness.finish();
    expect(harness.log.values).toEqual([0, 2, 3]);
  });

  it('backs off after a rejection until the leader changes', () => {
    const harness = createHarness();
    harness.append(1);
    const batch = harness.queue.next(0);
    if (batch === undefined) throw new Error('expected a ready batch');
    harness.queue.send(batch);
    harness.queue.reject(batch, brokerError('NOT_LEADER'), 0, 50);
    expect(harness.queue.next(49)).toBeUndefined();
    harness.queue.leaderChanged();
    expect(harness.queue.next(1)).toBe(batch);
  });

  it('without idempotence, sends batches one by one and never retries one that may have been written', () => {
    const harness = new QueueHarness(new PartitionQueue<number[]>(false));
    harness.append(1);
    harness.append(1);
    harness.pump();
    expect(harness.requests).toHaveLength(1);
    harness.disconnect(false);
    expect(harness.outcomes.get(0)).toBe('maybe-written');
    harness.pump();
    harness.handle(brokerError('NOT_LEADER'));
    harness.finish();
    expect(harness.log.values).toEqual([1]);
  });

  it("backs off after the current leader's rejection, but not a former leader's", () => {
    const harness = new QueueHarness(new PartitionQueue<number[]>(true));
    harness.append(1);
    const { queue } = harness;
    const batch = queue.next(0);
    if (batch === undefined) throw new Error('expected a ready batch');
    queue.send(batch);
    queue.leaderChanged();
    queue.reject(batch, notLeader, 0, 50);
    expect(queue.next(0)).toBe(batch);
    queue.send(batch);
    queue.reject(batch, notLeader, 0, 50);
    expect(queue.next(49)).toBeUndefined();
  });
});

describe('producer partition queue under random faults', () => {
  const loss = fc.record({
    kind: fc.constant('lose' as const),
    count: fc.integer({ min: 1, max: 4 }),
  });

  const step = fc.oneof(
    { weight: 6, arbitrary: fc.constant({ kind: 'append' as const }) },
    { weight: 3, arbitrary: fc.constant({ kind: 'gather' as const }) },
    { weight: 6, arbitrary: fc.constant({ kind: 'pump' as const }) },
    { weight: 3, arbitrary: fc.constant({ kind: 'trickle' as const }) },
    { weight: 8, arbitrary: fc.constant({ kind: 'handle' as const }) },
    { weight: 8, arbitrary: fc.constant({ kind: 'respond' as const }) },
    {
      weight: 2,
      arbitrary: fc
        .constantFrom('NOT_LEADER', 'NOT_ENOUGH_REPLICAS', 'RECORD_TOO_LARGE')
        .map((code) => ({ kind: 'reject' as const, code })),
    },
    { weight: 1, arbitrary: fc.boolean().map((late) => ({ kind: 'disconnect' as const, late })) },
    { weight: 1, arbitrary: fc.constant({ kind: 'straggle' as const }) },
    { weight: 1, arbitrary: fc.constant({ kind: 'expire' as const }) },
  );

  type Step = typeof step | typeof loss extends fc.Arbitrary<infer One> ? One : never;

  function run(steps: readonly Step[]): QueueHarness {
    const harness = createHarness(40);
    for (const action of steps) {
      if (action.kind === 'append') harness.append(1);
      else if (action.kind === 'gather') harness.append(3, 'all', false);
      else if (action.kind === 'pump') harness.pump();
      else if (action.kind === 'trickle') harness.pump(1);
      else if (action.kind === 'handle') harness.handle();
      else if (action.kind === 'respond') harness.respond();
      else if (action.kind === 'reject') harness.handle(brokerError(action.code));
      else if (action.kind === 'disconnect') harness.disconnect(action.late);
      else if (action.kind === 'straggle') harness.straggle();
      else if (action.kind === 'expire') harness.expire(15);
      else harness.log.lose(action.count);
    }
    harness.finish();
    while (harness.stragglers.length > 0) harness.straggle();
    const { values } = harness.log;
    expect(new Set(values).size, 'no record twice').toBe(values.length);
    expect(values, 'in the order of sending').toEqual(values.toSorted((a, b) => a - b));
    for (const [value, outcome] of harness.outcomes) {
      if (outcome === 'not-written')
        expect(values, `${value} was reported as not written`).not.toContain(value);
    }
    expect(harness.queue.isEmpty, 'every batch completed').toBe(true);
    return harness;
  }

  it('never duplicates, reorders or misreports a record', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 120 }), (steps) => {
        const harness = run(steps);
        for (const [value, outcome] of harness.outcomes) {
          if (outcome === 'written') expect(harness.log.values, `${value}`).toContain(value);
        }
      }),
      { numRuns: 500 },
    );
  });

  it('keeps unaffected records ordered and free of duplicates when the leader loses data', async () => {
    const any = fc.oneof({ weight: 20, arbitrary: step }, { weight: 1, arbitrary: loss });
    await fc.assert(
      fc.property(fc.array(any, { maxLength: 120 }), (steps) => {
        run(steps);
      }),
      { numRuns: 500 },
    );
  });
});

describe('producer partition queue at sequence number wraparound', () => {
  /** `left` sequence numbers remain before 0, and the log has forgotten the producer. */
  function nearWraparound(left: number): QueueHarness {
    const harness = new QueueHarness(new PartitionQueue<number[]>(true));
    harness.queue.sequence.take(2 ** 31 - left);
    return harness;
  }

  it.each([1, 2, 3])('does not let sequence 0 overtake the %i batches before it', (left) => {
    const harness = nearWraparound(left);
    for (let index = 0; index < 5; index++) harness.append(1);
    harness.finish();
    expect(harness.log.values).toEqual([0, 1, 2, 3, 4]);
    expect([...harness.outcomes.values()]).toEqual(Array(5).fill('written'));
  });

  it('does not let the second half of a split batch overtake the first', () => {
    const harness = nearWraparound(1);
    harness.append(2, 'all', false);
    harness.pump();
    harness.handle(new HighwaterError('RECORD_TOO_LARGE', 'the topic takes less by now'));
    harness.finish();
    expect(harness.log.values).toEqual([0, 1]);
  });
});
