/** How the event loop is shared between control work, clients and background work (rule fair-event-loop). */
import { describe, expect, it } from 'vitest';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { type Lane, schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';

const numbers = Array.from({ length: 40 }, (_, at) => at);

/** A scheduler on a fake clock that advances only when work runs or a timer waits. */
function fakeScheduler(isMemoryLow = false) {
  const due: (() => void)[] = [];
  let nowMs = 0;
  const soon = (run: () => void) => void due.push(run);
  const after = (ms: number, run: () => void) => {
    const atMs = nowMs + ms;
    const poll = (): void => {
      nowMs += 1 / 64;
      if (nowMs >= atMs) run();
      else soon(poll);
    };
    soon(poll);
    return { cancel() {} };
  };
  const clock = { ...nodeClock, now: () => nowMs, soon, after };
  const scheduler = schedulerOf(clock);
  const openLane = scheduler.openServer(() => isMemoryLow);
  const charged = new Map<string, number>();
  const connectAs = (name: string, bytes = 0) => {
    const payer = {
      name,
      isTrusted: false,
      delayMs: () => undefined,
      charge: (ms: number) => void charged.set(name, (charged.get(name) ?? 0) + ms),
      onDelayed() {},
    };
    const own = openLane({}, () => payer);
    /** Schedules work of the given cost and reports how long it was queued. */
    return (costMs: number, then: (waitedMs: number) => void = () => {}): void => {
      const queuedAtMs = nowMs;
      own.start(bytes, () => {
        const waitedMs = nowMs - queuedAtMs;
        nowMs += costMs;
        then(waitedMs);
      });
    };
  };
  const finish = (): void => {
    for (const run of due) run();
  };
  /** Runs `count` steps of a millisecond in a lane, and reports each. */
  const loop = (lane: Lane, count: number, onStep = (): void => {}): void => {
    for (let left = count; left > 0; left--) {
      if (lane.mustYield()) return lane.soon(() => loop(lane, left, onStep));
      nowMs++;
      onStep();
    }
  };
  return {
    clock,
    scheduler,
    loop,
    connection: () => connectAs('anonymous'),
    connectAs,
    charged,
    finish,
  };
}

describe('the scheduler, between clients', () => {
  it("runs one connection's cheap calls ahead of many connections' slow calls", () => {
    const { clock, connection, finish } = fakeScheduler();
    for (const slow of numbers.map(connection)) for (const _ of numbers) slow(10);
    const quick = connection();
    const waits: number[] = [];
    const again = (): void => {
      for (const at of numbers)
        quick(0.01, (waitedMs) => {
          waits.push(waitedMs);
          if (at === numbers.at(-1) && waits.length < 400) clock.soon(again);
        });
    };
    again();
    finish();
    expect(waits).toHaveLength(400);
    // With no usage history yet, it waits for one call per connection and the oldest-first ticks.
    expect(Math.max(...waits)).toBeLessThan(10 * numbers.length * 1.5);
    expect(Math.max(...waits.slice(numbers.length))).toBeLessThan(100);
  });

  it('bounds the wait of a steady client that needs more than an equal share', () => {
    const { clock, connection, finish } = fakeScheduler();
    const [clientCount, slowMs, everyMs, calls] = [200, 3, 40, 250];
    const steady = connection();
    const waits: number[] = [];
    let sent = 0;
    for (const slow of Array.from({ length: clientCount }, connection)) {
      const again = (): void => {
        for (; sent < calls && sent * everyMs < clock.now(); sent++)
          steady(0.5, (waitedMs) => waits.push(waitedMs));
        if (waits.length < calls) slow(slowMs, () => clock.soon(again));
      };
      again();
    }
    finish();
    expect(waits).toHaveLength(calls);
    expect(Math.max(...waits)).toBeLessThan(2 * clientCount * slowMs);
  });

  it('does not starve an existing connection while new ones keep arriving', () => {
    const { clock, connection, finish } = fakeScheduler();
    const old = connection();
    let left = numbers.length;
    let dialled = 0;
    const dial = (): void => {
      if (left > 0 && ++dialled < 10_000) connection()(30, () => clock.soon(dial));
    };
    for (const _ of numbers) old(30, () => left--);
    for (let at = 0; at < 4; at++) dial();
    finish();
    expect(dialled).toBeLessThan(10_000);
  });

  it('gives a principal with one connection as much time as one with hundreds', () => {
    const { clock, connectAs, charged, finish } = fakeScheduler();
    for (let index = 0; index < 400; index++) connectAs('shop')(5);
    const hr = connectAs('hr');
    let doneAtMs = 0;
    for (let index = 0; index < 200; index++) hr(1, () => (doneAtMs = clock.now()));
    finish();
    expect(doneAtMs).toBeLessThan(3 * 200);
    expect(Object.fromEntries(charged)).toEqual({ shop: 2_000, hr: 200 });
  });

  it('shortens the turns of a principal only while another one is active', () => {
    const firstTickMs = (other: string): number => {
      const { clock, connectAs } = fakeScheduler();
      connectAs(other)(0);
      for (const _ of numbers) connectAs('shop')(1);
      return clock.now();
    };
    expect([firstTickMs('shop'), firstTickMs('hr')]).toEqual([25, 5]);
  });

  it('leaves a third of the time free while another principal is active', () => {
    const { clock, connectAs, finish } = fakeScheduler();
    connectAs('hr')(0);
    const endsMs: number[] = [];
    for (const _ of numbers) connectAs('shop')(10, () => endsMs.push(clock.now()));
    finish();
    const gapsMs = endsMs.map((ms, index) => Math.round(ms - (endsMs[index - 1] ?? 0) - 10));
    expect([gapsMs[1], gapsMs[2], ...gapsMs.slice(-3)]).toEqual([5, 5, 0, 0, 0]);
  });

  it('runs beyond the budget while memory is low, but only work that is cheap for its size', () => {
    const { clock, connectAs } = fakeScheduler(true);
    for (const _ of numbers) connectAs('shop', 100)(20);
    expect(clock.now()).toBe(80);
    for (const _ of numbers) connectAs('hr', 1_000_000)(2);
    expect(clock.now()).toBe(80 + 2 * numbers.length);
  });
});

describe('the scheduler, between kinds of work', () => {
  it('gives clients and background work one budget together', () => {
    const { clock, scheduler, loop, connection } = fakeScheduler();
    loop(scheduler.background, 100);
    expect(clock.now()).toBe(10);
    for (const _ of numbers) connection()(1);
    expect(clock.now()).toBe(25);
  });

  it('runs control work before all queued requests, even if their turns were scheduled earlier', () => {
    const { scheduler, connection, finish } = fakeScheduler();
    const order: string[] = [];
    const onRequest = (): void => {
      if (order.push('request') === 30) scheduler.control.soon(() => order.push('control'));
    };
    for (const _ of numbers) connection()(1, onRequest);
    finish();
    expect(order.indexOf('control')).toBe(30);
  });

  it('lets control work run in a tick whose budget clients have spent', () => {
    const { clock, scheduler, loop, connection } = fakeScheduler();
    for (const _ of numbers) connection()(1);
    loop(scheduler.background, 100);
    expect(clock.now()).toBe(25);
    loop(scheduler.control, 100);
    expect(clock.now()).toBe(35);
  });

  it('serves clients while control work has a long backlog', () => {
    const { scheduler, loop, connection, finish } = fakeScheduler();
    loop(scheduler.control, 1_000);
    const waits: number[] = [];
    for (const _ of numbers) connection()(1, (waitedMs) => waits.push(waitedMs));
    finish();
    expect(waits).toHaveLength(numbers.length);
    expect(Math.max(...waits)).toBeLessThan(100);
  });

  it('gives background work its turns however many principals flood the node', () => {
    const { clock, scheduler, loop, connectAs, finish } = fakeScheduler();
    for (const name of numbers) for (const _ of numbers) connectAs(String(name))(5);
    const stepsAtMs: number[] = [];
    loop(scheduler.background, 500, () => stepsAtMs.push(clock.now()));
    finish();
    expect(stepsAtMs).toHaveLength(500);
    expect(Math.max(...stepsAtMs.map((ms, at) => ms - (stepsAtMs[at - 1] ?? 0)))).toBeLessThan(60);
  });

  it('lets a request that has started continue although its principal is over its quota', async () => {
    const time = new VirtualTime();
    const scheduler = schedulerOf(time.clock);
    let delayMs = 0;
    const payer = {
      name: 'a',
      isTrusted: false,
      delayMs: () => delayMs,
      charge() {},
      onDelayed() {},
    };
    let hasContinued = false;
    scheduler
      .openServer(() => false)({}, () => payer)
      .start(0, () => {
        delayMs = 8_000;
        scheduler.current.soon(() => (hasContinued = true));
      });
    await time.advance(1);
    expect(hasContinued).toBe(true);
  });

  it('rests background work between its slices while a principal is active', () => {
    const durationMs = (isActive: boolean): number => {
      const { clock, scheduler, loop, connection, finish } = fakeScheduler();
      if (isActive) connection()(0);
      loop(scheduler.background, 30);
      finish();
      return Math.round(clock.now());
    };
    expect([durationMs(false), durationMs(true)]).toEqual([30, 40]);
  });

  it('ends the slices of producers by their estimates alone, and lets them take turns', async () => {
    const time = new VirtualTime();
    const { encoding } = schedulerOf(time.clock);
    let encoded = '';
    const encode = async (name: string): Promise<void> => {
      for (let left = 6; left > 0; left--) {
        encoded += name;
        if (encoding.mustYield(400)) await encoding.yield();
      }
    };
    await time.complete(Promise.all([encode('a'), encode('b')]), 1);
    expect(encoded).toBe('aaabaaabbbbb');
  });

  it.each(['control', 'background', 'encoding'] as const)(
    'makes %s work wait for as long as the simulator preempts it',
    async (name) => {
      const time = new VirtualTime();
      const waitsMs = [undefined, 7];
      const lane = schedulerOf(time.clockFor('node', { preempt: () => waitsMs.shift() }))[name];
      expect([lane.mustYield(), lane.mustYield()]).toEqual([false, true]);
      await time.complete(lane.yield(), 100);
      expect(time.now()).toBe(7);
    },
  );
});
