/** Streams and links that end while frames wait. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { limits } from '../../../proto/model/limits.ts';
import { acceptAll, recorder } from './link-world.ts';
import { createMemoryWorld, type MemoryWorld } from './memory-world.ts';

const wholeCredit = [Buffer.alloc(limits.linkStreamCreditBytes)];

let world: MemoryWorld;
beforeEach(() => {
  world = createMemoryWorld();
});
afterEach(async () => {
  await world.close();
});

test('a stream that is closed without credit delivers nothing behind a frame that it dropped', async () => {
  const [a, b] = [await world.node(1), await world.node(2)];
  const accepted = acceptAll(b, 'metadata', { consume: false });
  const stream = a.endpoint.open(b.address, 'metadata', recorder());
  stream.send(Buffer.from('first'), wholeCredit);
  stream.send(Buffer.from('second'), [Buffer.of(1)]);
  stream.send(Buffer.from('that was all'));
  stream.close();
  await world.until(() => accepted[0]?.seen.closed.length === 1);
  expect(accepted[0]?.seen.frames.map(({ header }) => header)).toEqual(['first']);
  expect(accepted[0]?.seen.closed).toEqual(['closed']);
});

test('a user that sends too much when it is told of room loses the link, and the process goes on', async () => {
  const [a, b] = [await world.node(1), await world.node(2)];
  acceptAll(b, 'replication');
  const seen = recorder();
  const stream = a.endpoint.open(b.address, 'replication', {
    ...seen,
    onDrain() {
      for (let count = 0; count < 5; count++) stream.send(Buffer.of(1), wholeCredit);
    },
  });
  while (stream.send(Buffer.alloc(limits.maxLinkHeaderBytes)));
  await world.until(() => seen.closed.length === 1);
  expect(seen.closed).toEqual(['local']);
});

test('streams that come and go faster than their frames leave do not cost the others the link', async () => {
  const [a, b] = [await world.node(1), await world.node(2)];
  const accepted = acceptAll(b, 'raft');
  acceptAll(b, 'control');
  const seen = recorder();
  const lasting = a.endpoint.open(b.address, 'raft', seen);
  for (let count = 0; count < limits.maxLinkStreams; count++)
    a.endpoint.open(b.address, 'control', recorder()).close();
  await world.settle();
  expect(seen.closed).toEqual([]);
  lasting.send(Buffer.from('vote'));
  const later = recorder();
  a.endpoint.open(b.address, 'control', later);
  await world.until(() => accepted[0]?.seen.frames.length === 1 && later.opened.length === 1);
});

test('an endpoint that is closed while it dials itself leaves no timer behind', async () => {
  const a = await world.node(1);
  const seen = recorder();
  a.endpoint.open(a.address, 'control', seen);
  await world.time.complete(a.endpoint.close(), 100);
  await world.settle();
  expect(seen.closed).toEqual(['local']);
  expect(world.time.isIdle).toBe(true);
});

test.each([
  ['the way is free', 'silent'],
  ['its time is over', 'closed'],
  ['the endpoint is closed', 'closed'],
])('the wire of a silent link waits with its goodbye until %s', async (ending, reason) => {
  const a = await world.node(1, { timings: { hangUpMs: 10_000 } });
  const b = await world.node(2, { timings: { silentMs: 60_000 } });
  const accepted = acceptAll(b, 'control');
  const seen = recorder();
  a.endpoint.open(b.address, 'control', seen);
  await world.settle();
  world.network.cutBoth(a.address.nodeId, b.address.nodeId);
  await world.time.advance(5_000);
  // That the peer is heard again does not mean that it has read the goodbye.
  world.network.heal(b.address.nodeId, a.address.nodeId);
  await world.time.advance(ending === 'its time is over' ? 6_000 : 1_000);
  if (ending === 'the endpoint is closed') void a.endpoint.close();
  world.network.healAll();
  await world.time.advance(1_000);
  expect([seen.closed, accepted[0]?.seen.closed]).toEqual([['silent'], [reason]]);
});

test('who waits in vain for a hello says goodbye to a peer that took its own', async () => {
  const a = await world.node(1, { timings: { hangUpMs: 10_000 } });
  const b = await world.node(2);
  const downs: string[] = [];
  b.endpoint.watch({ onUp() {}, onDown: (_, reason) => downs.push(reason) });
  const delay = (thereMs: number, backMs: number): void => {
    world.network.setDelay(a.address.nodeId, b.address.nodeId, { latencyMs: thereMs, jitterMs: 0 });
    world.network.setDelay(b.address.nodeId, a.address.nodeId, { latencyMs: backMs, jitterMs: 0 });
  };
  delay(100, 100);
  const seen = recorder();
  a.endpoint.open(b.address, 'control', seen);
  // The dial has been answered; the hellos are late.
  await world.time.advance(150);
  delay(4_000, 4_000);
  await world.time.advance(1_000);
  delay(100, 4_000);
  await world.time.advance(10_000);
  expect([seen.closed, downs]).toEqual([['unreachable'], ['silent']]);
});
