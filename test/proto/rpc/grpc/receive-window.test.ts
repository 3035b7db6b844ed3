import { EventEmitter } from 'node:events';
import { describe, expect, it } from 'vitest';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { ReceiveWindow, type WindowSession } from '../../../../proto/rpc/grpc/receive-window.ts';
import { MemoryBudget } from '../../../../proto/runtime/memory-budget.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';

const MiB = 1024 * 1024;

/** A sender that fills half of its window in each round trip, as far as the bandwidth allows. */
class Link extends EventEmitter implements WindowSession {
  readonly window: ReceiveWindow;
  destroyed = false;
  isSending = true;
  answersPings = true;
  windowBytes: number = limits.rpcWindowBytes;
  roundTripMs: number;
  readonly #bytesPerMs: number;
  readonly #time: VirtualTime;

  constructor(
    time: VirtualTime,
    path: { roundTripMs: number; megabytesPerSecond: number },
    memory?: ConstructorParameters<typeof ReceiveWindow>[2],
  ) {
    super();
    this.#time = time;
    this.roundTripMs = path.roundTripMs;
    this.#bytesPerMs = path.megabytesPerSecond * 1_000;
    this.window = new ReceiveWindow(this, time.clock, memory);
    this.#send();
  }

  get megabytesPerSecond(): number {
    return Math.min(this.#bytesPerMs, this.windowBytes / 2 / this.roundTripMs) / 1_000;
  }

  /** A ping waits behind whatever part of the window the link cannot carry. */
  get pingMs(): number {
    return Math.max(this.roundTripMs, this.windowBytes / this.#bytesPerMs);
  }

  ping(done: (error: null) => void): void {
    if (this.answersPings) this.#time.clock.after(this.pingMs, () => done(null));
  }

  setLocalWindowSize(bytes: number): void {
    this.windowBytes = bytes;
  }

  #send(): void {
    const stepMs = Math.max(1, this.roundTripMs / 10);
    if (this.isSending) this.window.onData(this.megabytesPerSecond * 1_000 * stepMs);
    this.#time.clock.after(stepMs, () => this.#send());
  }
}

const far = { roundTripMs: 80, megabytesPerSecond: 1_000 };

describe('the receive window of a connection', () => {
  it.each([20, 80, 150])(
    'fills a link of 100 MB/s and %i ms within ten round trips',
    async (ms) => {
      const time = new VirtualTime();
      const link = new Link(time, { roundTripMs: ms, megabytesPerSecond: 100 });
      await time.advance(10 * ms);
      expect(link.megabytesPerSecond).toBe(100);
    },
  );

  it('grows when the link becomes longer under load', async () => {
    const time = new VirtualTime();
    const link = new Link(time, { ...far, roundTripMs: 1 });
    await time.advance(1_000);
    link.roundTripMs = 80;
    await time.advance(5_000);
    expect(link.windowBytes).toBe(limits.maxRpcWindowBytes);
  });

  it.each([0.05, 0.2, 1, 10])('keeps pings prompt on a link of %f MB/s', async (speed) => {
    const time = new VirtualTime();
    const link = new Link(time, { roundTripMs: 300, megabytesPerSecond: speed });
    await time.advance(30_000);
    for (let second = 0; second < 10; second++) {
      await time.advance(1_000);
      expect(link.pingMs).toBeLessThan(0.6 * limits.rpcKeepaliveTimeoutMs);
      expect(link.megabytesPerSecond).toBe(speed);
    }
  });

  it('shrinks before its first ping returns on a very slow link', async () => {
    const time = new VirtualTime();
    const link = new Link(time, { roundTripMs: 300, megabytesPerSecond: 0.1 });
    await time.advance(limits.rpcKeepaliveMs / 2);
    expect(link.pingMs).toBeLessThan(limits.rpcKeepaliveTimeoutMs / 2);
  });

  it.each(['isSending', 'answersPings'] as const)(
    'returns its memory once %s is false for the peer',
    async (behaviour) => {
      const time = new VirtualTime();
      const budget = new MemoryBudget(64 * MiB);
      const link = new Link(time, far, { budget, account: budget.open('a') });
      await time.advance(1_000);
      expect(budget.used).toBe(limits.maxRpcWindowBytes - limits.rpcWindowBytes);
      link[behaviour] = false;
      await time.advance(4_000);
      expect([link.windowBytes, budget.used]).toEqual([limits.rpcWindowBytes, 0]);
    },
  );

  it("stays within the server's budget, of which a late principal gets its share", async () => {
    const time = new VirtualTime();
    const budget = new MemoryBudget(32 * MiB);
    const open = (name: string, index: number) =>
      new Link(time, far, { budget, account: budget.open(`${name}${index}`, { name }) });
    const crowd = Array.from({ length: 40 }, (_, index) => open('crowd', index));
    const growth = () =>
      crowd.reduce((sum, link) => sum + link.windowBytes - limits.rpcWindowBytes, 0);
    await time.advance(500);
    expect(growth()).toBeLessThanOrEqual(budget.limit);
    const late = open('late', 0);
    await time.advance(1_000);
    expect(late.windowBytes).toBe(16 * MiB);
    expect(growth()).toBeLessThanOrEqual(budget.limit / 2);
  });

  it.each([
    ['lacks pings', {}],
    ['throws on a ping', { ping: () => JSON.parse('not implemented') as unknown }],
  ])('keeps its initial size on a runtime that %s', (_, methods) => {
    const session = { destroyed: false, once: () => undefined, ...methods };
    const window = new ReceiveWindow(session, new VirtualTime().clock);
    window.onData(100 * MiB);
    expect(window.bytes).toBe(limits.rpcWindowBytes);
  });
});
