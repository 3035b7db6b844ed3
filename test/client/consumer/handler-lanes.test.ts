import { describe, expect, it } from 'vitest';
import { maxLookAhead } from '../../../client/consumer/core/finished-records.ts';
import {
  copyRecordsTogether,
  HandlerLanes,
  laneForKey,
  type RecordDelivery,
} from '../../../client/consumer/handler-lanes.ts';
import { OwnedPartition } from '../../../client/consumer/owned-partition.ts';
import type { Delivery } from '../../../client/consumer/record-source.ts';
import { EventLoopGuard } from '../../../client/reader/event-loop-guard.ts';
import type { ReadRecord } from '../../../client/records/read-record.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { retainedBytes } from '../../../proto/model/primitives/buffer-retention.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { orders } from '../support/orders-cluster.ts';

function partition(number: number): OwnedPartition {
  return new OwnedPartition(orders, number, 1, { offset: offset(0), epoch: undefined });
}

function delivery(
  owned: OwnedPartition,
  at: number,
  { key, value }: { key?: Buffer | undefined; value?: Buffer } = {},
): Delivery<ReadRecord> {
  const { tracker } = owned;
  tracker.begin(offset(at), leaderEpoch(1), 0);
  const bytes = { key: key ?? null, value: value ?? null };
  const item = { ...bytes, headers: [] as const } as unknown as ReadRecord;
  return { item, owned, tracker, offset: offset(at), first: offset(at) };
}

function createLanes(
  lanes: number,
  handle: (delivery: RecordDelivery) => Promise<void>,
): HandlerLanes {
  const nothing = (): void => undefined;
  const clock = new VirtualTime().clockFor('member');
  return new HandlerLanes({
    lanes,
    clock,
    maxRecords: 1,
    maxWaitMs: 0,
    maxQueuedBytes: 1e6,
    guard: new EventLoopGuard(clock),
    handle: ({ deliveries }) => handle(deliveries[0] as RecordDelivery),
    onRequeued: nothing,
    onFailure: nothing,
  });
}

const nextTick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

function keyPerLane(lanes: number): Buffer[] {
  const keys = Array.from({ length: 100 }, (_, index) => Buffer.from(`key ${index}`));
  return Array.from({ length: lanes }, (_, lane) => {
    const key = keys.find((entry) => laneForKey(entry, lanes) === lane);
    if (key === undefined) throw new Error(`no key for lane ${lane}`);
    return key;
  });
}

describe('concurrent record handling in a consumer', () => {
  it("drops a revoked partition's queued records without waiting for another partition's handler", async () => {
    const [slow, revoked] = [partition(0), partition(1)];
    const { promise: held, resolve: unblock } = Promise.withResolvers<void>();
    const handled: number[] = [];
    const lanes = createLanes(1, async ({ owned }) => {
      handled.push(owned.partition);
      await held;
    });
    await lanes.push(delivery(slow, 0));
    for (let at = 0; at < 16; at++) await lanes.push(delivery(revoked, at));
    const pushed = lanes.push(delivery(revoked, 16));
    revoked.close();
    lanes.requeue();
    await pushed;
    expect(revoked.tracker.inFlight).toBe(0);
    unblock();
    await lanes.stop();
    expect(handled).toEqual([0]);
  });

  it('stops waiting to add a record to a full queue when its partition is revoked', async () => {
    const [slow, revoked] = [partition(0), partition(1)];
    const { promise: held, resolve: unblock } = Promise.withResolvers<void>();
    const lanes = createLanes(1, () => held);
    for (let at = 0; at < 17; at++) await lanes.push(delivery(slow, at));
    const pushed = lanes.push(delivery(revoked, 0));
    revoked.close();
    lanes.requeue();
    await pushed;
    expect(revoked.tracker.inFlight).toBe(0);
    unblock();
    await lanes.stop();
  });

  it('limits how far handlers run ahead of a stuck one', async () => {
    const stuck = partition(0);
    const { promise: held, resolve: end } = Promise.withResolvers<void>();
    const lanes = createLanes(2, ({ offset: at }) => (at === 0 ? held : Promise.resolve()));
    for (let at = 0; at < maxLookAhead; at++) await lanes.push(delivery(stuck, at));
    let isAccepted = false;
    const pushed = lanes.push(delivery(stuck, maxLookAhead)).then(() => {
      isAccepted = true;
    });
    await nextTick();
    expect(isAccepted).toBe(false);
    end();
    await pushed;
    expect(stuck.tracker.handled?.offset).toBeGreaterThanOrEqual(maxLookAhead);
    await lanes.stop();
  });

  it('frees queue capacity for other partitions when a seek discards queued records', async () => {
    const [moved, other] = [partition(0), partition(1)];
    const lanes = createLanes(1, () => new Promise(() => undefined));
    for (let at = 0; at < 17; at++) await lanes.push(delivery(moved, at));
    const pushed = lanes.push(delivery(other, 0));
    moved.moveTo({ offset: offset(50), epoch: undefined });
    lanes.requeue();
    await pushed;
    expect(other.tracker.inFlight).toBe(1);
  });

  it('keeps handling other keys while one handler is stuck, up to the buffer limit', async () => {
    const [stuck, other] = [partition(0), partition(1)];
    const [hot, key] = keyPerLane(2);
    const { promise: held, resolve: end } = Promise.withResolvers<void>();
    const lanes = createLanes(2, ({ owned }) => (owned === stuck ? held : Promise.resolve()));
    // The queue limit of 1 MB fits about 100 of these.
    const value = Buffer.alloc(10_000);
    for (let at = 0; at < 90; at++) {
      await lanes.push(delivery(stuck, at, { key: hot, value }));
      await lanes.push(delivery(other, at, { key, value }));
    }
    await nextTick();
    expect(other.tracker.handled?.offset).toBe(90);
    let pushed = 90;
    const pushing = (async () => {
      for (; pushed < 200; pushed++) await lanes.push(delivery(stuck, pushed, { key: hot, value }));
    })();
    await nextTick();
    expect(pushed).toBeLessThanOrEqual(101);
    end();
    await pushing;
    await nextTick();
    expect(stuck.tracker.handled?.offset).toBe(200);
  });

  it('shares one buffer limit among all handlers without starving any', async () => {
    const stuck = partition(0);
    const keys = keyPerLane(8);
    const value = Buffer.alloc(500_000);
    let [started, pushed] = [0, 0];
    const lanes = createLanes(8, () => {
      started++;
      return new Promise(() => undefined);
    });
    void (async () => {
      for (; pushed < 100; pushed++)
        await lanes.push(delivery(stuck, pushed, { key: keys[pushed % 8], value }));
    })();
    await nextTick();
    expect(started).toBe(8);
    // 8 records are in handlers, and 2 fill the 1 MB queue limit.
    expect(pushed).toBe(10);
  });

  it('copies records in a long queue so that they do not retain their batch', async () => {
    const stuck = partition(0);
    const [hot] = keyPerLane(2);
    const batch = Buffer.alloc(1_000_000, 'v');
    const lanes = createLanes(2, () => new Promise(() => undefined));
    const waiting = Array.from({ length: 50 }, (_, at) =>
      delivery(stuck, at, { key: hot, value: batch.subarray(at, at + 10) }),
    );
    for (const entry of waiting) await lanes.push(entry);
    const values = waiting.map(({ item }) => item.value);
    expect(values.map(String)).toEqual(values.map(() => 'v'.repeat(10)));
    expect(values.filter((value) => value?.buffer === batch.buffer).length).toBeLessThan(20);
  });

  it('copies records in short queues when they retain too much memory', async () => {
    const stuck = partition(0);
    const keys = keyPerLane(8);
    const lanes = createLanes(8, () => new Promise(() => undefined));
    const all = Array.from({ length: 8 * 16 }, (_, at) =>
      delivery(stuck, at, { key: keys[at % 8], value: Buffer.alloc(100_000, at).subarray(0, 2) }),
    );
    for (const entry of all) await lanes.push(entry);
    const fields = all.map(({ item }) => [item.key, item.value]);
    expect(fields).toEqual(all.map((_, at) => [keys[at % 8], Buffer.of(at, at)]));
    const values = all.slice(8).flatMap(({ item }) => item.value ?? []);
    expect(retainedBytes(values)).toBeLessThan(2e6);
  });

  it('holds the records of a paused partition and handles them in order on resume', async () => {
    const [paused, other] = [partition(0), partition(1)];
    const { promise: held, resolve: end } = Promise.withResolvers<void>();
    const handled: string[] = [];
    const lanes = createLanes(1, async ({ owned, offset: at }) => {
      handled.push(`${owned.partition}:${at}`);
      if (at === 0) await held;
    });
    for (let at = 0; at < 17; at++) await lanes.push(delivery(paused, at));
    const pushed = lanes.push(delivery(paused, 17));
    paused.pause();
    lanes.requeue();
    await pushed;
    for (let at = 1; at < 17; at++) await lanes.push(delivery(other, at));
    // A record delivered just before the pause does not wait for capacity either.
    await lanes.push(delivery(paused, 18));
    end();
    await nextTick();
    expect(handled).toEqual(['0:0', ...Array.from({ length: 16 }, (_, at) => `1:${at + 1}`)]);
    handled.length = 0;
    paused.resume(0);
    lanes.requeue();
    await lanes.push(delivery(paused, 19));
    await nextTick();
    expect(handled).toEqual(Array.from({ length: 19 }, (_, at) => `0:${at + 1}`));
    await lanes.stop();
  });

  it('preserves null and empty keys, values and headers when copying records', () => {
    const createRecords = () =>
      [
        { key: null, value: Buffer.from('v'), headers: [{ key: 'a', value: null }] },
        { key: Buffer.from('k'), value: null, headers: [{ key: 'b', value: Buffer.from('h') }] },
        { key: Buffer.alloc(0), value: Buffer.from('w'), headers: [] },
      ] as unknown as ReadRecord[];
    const records = createRecords();
    const header = records[1]?.headers[0]?.value;
    copyRecordsTogether(records);
    expect(records).toEqual(createRecords());
    expect(records[1]?.headers[0]?.value?.buffer).not.toBe(header?.buffer);
  });
});
