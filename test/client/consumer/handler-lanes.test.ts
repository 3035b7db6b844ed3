import { expect, it } from 'vitest';
import {
  copyRecordsTogether,
  HandlerLanes,
  type HandlerLanesOptions,
  laneForKey,
} from '../../../client/consumer/handler-lanes.ts';
import { OwnedPartition } from '../../../client/consumer/owned-partition.ts';
import type { Delivery } from '../../../client/consumer/record-source.ts';
import { EventLoopGuard } from '../../../client/reader/event-loop-guard.ts';
import type { ReadRecord } from '../../../client/reader/read-record.ts';
import { retainedBytes } from '../../../proto/model/buffer-retention.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { VirtualTime } from '../../support/runtime/virtual-time.ts';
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

function lanesOf(lanes: number, handle: HandlerLanesOptions['handle']): HandlerLanes {
  const nothing = (): void => undefined;
  const others = {
    guard: new EventLoopGuard(new VirtualTime().clockFor('member')),
    onRequeued: nothing,
    onFailure: nothing,
  };
  return new HandlerLanes({ lanes, maxQueuedBytes: 1e6, handle, ...others });
}

/** A key for each of so many lanes. */
function keysOf(lanes: number): Buffer[] {
  const keys = Array.from({ length: 100 }, (_, index) => Buffer.from(`key ${index}`));
  return Array.from({ length: lanes }, (_, lane) => {
    const key = keys.find((one) => laneForKey(one, lanes) === lane);
    if (key === undefined) throw new Error(`no key for lane ${lane}`);
    return key;
  });
}

const yielding = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

it('a record that finds room when its partition is let go waits for no handler of another', async () => {
  const [slow, leaving] = [partition(0), partition(1)];
  let goOn = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    goOn = resolve;
  });
  const handled: number[] = [];
  const lanes = lanesOf(1, async ({ owned }) => {
    handled.push(owned.partition);
    await held;
  });
  await lanes.push(delivery(slow, 0));
  for (let at = 0; at < 16; at++) await lanes.push(delivery(leaving, at));
  const pushed = lanes.push(delivery(leaving, 16));
  leaving.close();
  lanes.requeue();
  await pushed;
  expect(leaving.tracker.inFlight).toBe(0);
  goOn();
  await lanes.stop();
  expect(handled).toEqual([0]);
});

it('a record whose partition is let go while a lane is full of another waits no longer', async () => {
  const [slow, leaving] = [partition(0), partition(1)];
  let goOn = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    goOn = resolve;
  });
  const lanes = lanesOf(1, () => held);
  for (let at = 0; at < 17; at++) await lanes.push(delivery(slow, at));
  const pushed = lanes.push(delivery(leaving, 0));
  leaving.close();
  lanes.requeue();
  await pushed;
  expect(leaving.tracker.inFlight).toBe(0);
  goOn();
  await lanes.stop();
});

it('a handler that does not end keeps no more than so many records of its partition', async () => {
  const stuck = partition(0);
  let end = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    end = resolve;
  });
  const lanes = lanesOf(2, ({ offset: at }) => (at === 0 ? held : Promise.resolve()));
  for (let at = 0; at < 100_000; at++) await lanes.push(delivery(stuck, at));
  let hasRoom = false;
  const pushed = lanes.push(delivery(stuck, 100_000)).then(() => {
    hasRoom = true;
  });
  await yielding();
  expect(hasRoom).toBe(false);
  end();
  await pushed;
  expect(stuck.tracker.handled?.offset).toBeGreaterThanOrEqual(100_000);
  await lanes.stop();
});

it('a partition that goes on elsewhere leaves its place in a full lane', async () => {
  const [moved, other] = [partition(0), partition(1)];
  const lanes = lanesOf(1, () => new Promise(() => undefined));
  for (let at = 0; at < 17; at++) await lanes.push(delivery(moved, at));
  const pushed = lanes.push(delivery(other, 0));
  moved.moveTo({ offset: offset(50), epoch: undefined });
  lanes.requeue();
  await pushed;
  expect(other.tracker.inFlight).toBe(1);
});

it('behind a handler that does not end wait many records, the others are handled, and memory is bounded', async () => {
  const [stuck, other] = [partition(0), partition(1)];
  const [hot, key] = keysOf(2);
  let end = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    end = resolve;
  });
  const lanes = lanesOf(2, ({ owned }) => (owned === stuck ? held : Promise.resolve()));
  // 100 times 10 kB is what may wait.
  const value = Buffer.alloc(10_000);
  for (let at = 0; at < 90; at++) {
    await lanes.push(delivery(stuck, at, { key: hot, value }));
    await lanes.push(delivery(other, at, { key, value }));
  }
  await yielding();
  expect(other.tracker.handled?.offset).toBe(90);
  let pushed = 90;
  const pushing = (async () => {
    for (; pushed < 200; pushed++) await lanes.push(delivery(stuck, pushed, { key: hot, value }));
  })();
  await yielding();
  expect(pushed).toBeLessThanOrEqual(101);
  end();
  await pushing;
  await yielding();
  expect(stuck.tracker.handled?.offset).toBe(200);
});

it('what waits is bounded by its bytes, however many lanes there are, and keeps no lane idle', async () => {
  const stuck = partition(0);
  const keys = keysOf(8);
  const value = Buffer.alloc(500_000);
  let [begun, pushed] = [0, 0];
  const lanes = lanesOf(8, () => {
    begun++;
    return new Promise(() => undefined);
  });
  void (async () => {
    for (; pushed < 100; pushed++)
      await lanes.push(delivery(stuck, pushed, { key: keys[pushed % 8], value }));
  })();
  await yielding();
  expect(begun).toBe(8);
  // 1 MB may wait.
  expect(pushed).toBe(10);
});

it('a record that waits for long keeps its own bytes, not those of its batch', async () => {
  const stuck = partition(0);
  const [hot] = keysOf(2);
  const batch = Buffer.alloc(1_000_000, 'v');
  const lanes = lanesOf(2, () => new Promise(() => undefined));
  const waiting = Array.from({ length: 50 }, (_, at) =>
    delivery(stuck, at, { key: hot, value: batch.subarray(at, at + 10) }),
  );
  for (const one of waiting) await lanes.push(one);
  const values = waiting.map(({ item }) => item.value);
  expect(values.map(String)).toEqual(values.map(() => 'v'.repeat(10)));
  expect(values.filter((value) => value?.buffer === batch.buffer).length).toBeLessThan(20);
});

it('a few records in front of each lane do not keep a message each', async () => {
  const stuck = partition(0);
  const keys = keysOf(8);
  const lanes = lanesOf(8, () => new Promise(() => undefined));
  const all = Array.from({ length: 8 * 16 }, (_, at) =>
    delivery(stuck, at, { key: keys[at % 8], value: Buffer.alloc(100_000, at).subarray(0, 2) }),
  );
  for (const one of all) await lanes.push(one);
  const fields = all.map(({ item }) => [item.key, item.value]);
  expect(fields).toEqual(all.map((_, at) => [keys[at % 8], Buffer.of(at, at)]));
  const values = all.slice(8).flatMap(({ item }) => item.value ?? []);
  expect(retainedBytes(values)).toBeLessThan(2e6);
});

it('what waits of a paused partition makes room for others, and is handled in order once it goes on', async () => {
  const [paused, other] = [partition(0), partition(1)];
  let end = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    end = resolve;
  });
  const handled: string[] = [];
  const lanes = lanesOf(1, async ({ owned, offset: at }) => {
    handled.push(`${owned.partition}:${at}`);
    if (at === 0) await held;
  });
  for (let at = 0; at < 17; at++) await lanes.push(delivery(paused, at));
  const pushed = lanes.push(delivery(paused, 17));
  paused.pause();
  lanes.requeue();
  await pushed;
  for (let at = 1; at < 17; at++) await lanes.push(delivery(other, at));
  // One that was at hand when its partition was paused does not wait for room either.
  await lanes.push(delivery(paused, 18));
  end();
  await yielding();
  expect(handled).toEqual(['0:0', ...Array.from({ length: 16 }, (_, at) => `1:${at + 1}`)]);
  handled.length = 0;
  paused.resume(0);
  lanes.requeue();
  await lanes.push(delivery(paused, 19));
  await yielding();
  expect(handled).toEqual(Array.from({ length: 19 }, (_, at) => `0:${at + 1}`));
  await lanes.stop();
});

it('records that are given memory of their own keep each key, value and header, also those that are none', () => {
  const made = () =>
    [
      { key: null, value: Buffer.from('v'), headers: [{ key: 'a', value: null }] },
      { key: Buffer.from('k'), value: null, headers: [{ key: 'b', value: Buffer.from('h') }] },
      { key: Buffer.alloc(0), value: Buffer.from('w'), headers: [] },
    ] as unknown as ReadRecord[];
  const records = made();
  const header = records[1]?.headers[0]?.value;
  copyRecordsTogether(records);
  expect(records).toEqual(made());
  expect(records[1]?.headers[0]?.value?.buffer).not.toBe(header?.buffer);
});
