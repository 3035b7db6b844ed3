import { afterEach, describe, expect, it } from 'vitest';
import { type Client, openClient } from '../../../client/client.ts';
import type { Consumer } from '../../../client/consumer/consumer.ts';
import type { Reader } from '../../../client/reader/reader.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { VirtualClock } from '../../../tools/testing/virtual/virtual-clock.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

let cluster: FakeCluster;
let hw: Client;

afterEach(async () => {
  await cluster.run(hw.close());
  await cluster.close();
});

/** `compute` simulates blocking the event loop: time passes, but no timer or message is handled. */
async function busyMember(sessionTimeoutMs = 2_000) {
  cluster = new FakeCluster(1);
  cluster.createTopic('orders');
  const runtime = cluster.clientRuntime();
  const baseClock = runtime.clock as VirtualClock;
  const outside = cluster.time.clockFor('outside');
  let busyUntilMs = 0;
  const now = (): number => Math.max(baseClock.now(), busyUntilMs);
  const after: Clock['after'] = (ms, callback) =>
    baseClock.after(now() - baseClock.now() + ms, callback);
  const clock: Clock = { now, after, wall: () => baseClock.wall(), soon: (then) => after(0, then) };
  hw = await cluster.run(openClient({ ...runtime, clock }, { brokers: cluster.addresses }));
  const events: string[] = [];
  const consumer = hw.consumer({
    group: 'billing',
    topics: ['orders'],
    from: 'earliest',
    autoCommit: true,
    sessionTimeoutMs,
    onEvent: ({ kind }) => events.push(kind),
  });
  const producer = (await cluster.connect()).producer();
  await cluster.time.advance(100);
  return {
    consumer,
    events,
    compute: (ms: number): void => {
      busyUntilMs = now() + ms;
      baseClock.pause();
      outside.after(busyUntilMs - baseClock.now(), () => {
        if (baseClock.now() >= busyUntilMs) baseClock.resume();
      });
    },
    wait: (ms = 0) => new Promise<void>((resolve) => after(ms, resolve)),
    write: (count: number) => {
      const records = Array.from({ length: count }, (_, at) => ({
        topic: 'orders',
        partition: 0,
        key: `key ${Math.floor(at / 4)}`,
        value: 'v',
      }));
      return cluster.run(producer.sendBatch(records, { atomic: true }));
    },
  };
}

async function loopOver(items: AsyncIterable<unknown>, handle: () => void): Promise<void> {
  for await (const _ of items) handle();
}

describe('a consumer in a CPU-bound process', () => {
  it.each([
    ['a loop', loopOver],
    ['a run', (consumer: Consumer, handle: () => void) => consumer.run(handle)],
  ])(
    'keeps its session when %s spends longer than the timeout across many records',
    async (_, take) => {
      const { consumer, events, compute, write } = await busyMember();
      let handled = 0;
      void take(consumer, () => {
        compute(50);
        handled++;
      });
      await write(60);
      await cluster.time.advance(10_000);
      expect({ events, handled }).toEqual({ events: ['assigned'], handled: 60 });
      expect(cluster.commits.at(-1)).toBe(60);
    },
  );

  it.each([
    ['synchronous handler', false],
    ['async handler with queued records', true],
  ])(
    'keeps its session when each record blocks for over half the timeout (%s)',
    async (_, waits) => {
      const { consumer, events, compute, wait, write } = await busyMember(8_000);
      void consumer.run(async () => {
        if (waits) await wait();
        compute(4_500);
      });
      await write(6);
      await cluster.time.advance(30_000);
      expect(events).toEqual(['assigned']);
      expect(cluster.commits.at(-1)).toBe(6);
    },
  );

  it('yields to the event loop between concurrent handlers that become ready together', async () => {
    const { consumer, events, compute, wait, write } = await busyMember(8_000);
    const handle = (): Promise<void> => {
      compute(4_500);
      return wait(200);
    };
    void consumer.run(handle, { concurrency: { byKey: 16 } });
    await write(16);
    await cluster.time.advance(80_000);
    expect(events.filter((kind) => kind !== 'slow-handler')).toEqual(['assigned']);
    expect(cluster.commits.at(-1)).toBe(16);
  });

  it('does not drop a coordinator whose response it was too busy to read', async () => {
    const { consumer, events, compute } = await busyMember(15_000);
    void consumer.run(() => undefined);
    await cluster.time.advance(100);
    // Overdue timers come before what was received, as in Node.
    cluster.network.hold('b1', 'client');
    await cluster.time.advance(1_100);
    compute(3_000);
    await cluster.time.advance(3_010);
    cluster.network.release('b1', 'client');
    await cluster.time.advance(5_000);
    expect(events).toEqual(['assigned']);
  });

  it('rejoins before delivering a batch that arrived after its session expired', async () => {
    const { consumer, events, compute, write } = await busyMember();
    void loopOver(consumer.batches(), () => events.push('batch'));
    await cluster.time.advance(10);
    compute(3_000);
    await write(1);
    await cluster.time.advance(5_000);
    expect(events).toEqual(['assigned', 'lost', 'assigned', 'batch']);
  });

  it.each([
    ['records of one batch', 1, (reader: Reader) => reader],
    ['batches', 60, (reader: Reader) => reader.batches()],
  ])(
    'keeps its session while a reader in the same process works through %s',
    async (_, batches, itemsOf) => {
      const { consumer, events, compute, write } = await busyMember();
      void consumer.run(() => undefined);
      for (let at = 0; at < batches; at++) await write(60 / batches);
      const reader = hw.reader({ topic: 'orders', follow: false });
      await cluster.run(loopOver(itemsOf(reader), () => compute(50)));
      await cluster.time.advance(5_000);
      expect(events).toEqual(['assigned']);
    },
  );
});
