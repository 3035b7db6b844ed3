import { describe, expect, it } from 'vitest';
import { EventQueryThrottle } from '../../../controller/events/event-query-throttle.ts';
import { World } from '../../sim/world.ts';

describe('EventQueryThrottle', () => {
  it('rejects large event queries that would miss their deadline while still serving small ones', async () => {
    const { time } = new World(1);
    const throttle = new EventQueryThrottle(time.clock);
    const pages = [
      ...Array.from({ length: 100 }, () => throttle.admit(500, 200)),
      throttle.admit(1, 200),
    ];
    const results = await time.complete(Promise.allSettled(pages), 1_000);
    expect(results.at(-2)).toMatchObject({ reason: { code: 'OVERLOADED' } });
    expect([results.at(5)?.status, results.at(-1)?.status]).toEqual(['fulfilled', 'fulfilled']);
    await time.complete(throttle.admit(500, 200), 1_000);
  });
});
