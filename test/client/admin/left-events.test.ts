import { afterEach, expect, it } from 'vitest';
import type { ClusterEvent } from '../../../client/admin/cluster-events.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { revision } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

async function follow(): Promise<AsyncIterator<ClusterEvent, undefined>> {
  cluster = new FakeCluster();
  const hw = await cluster.connect();
  return hw.admin.events({ follow: true })[Symbol.asyncIterator]();
}

const end = { value: undefined, done: true };

it('who follows the events leaves while nothing happens', async () => {
  const events = await follow();
  const asked = events.next();
  await cluster.time.advance(1_000);
  expect(await cluster.run(Promise.resolve(events.return?.()), 100)).toEqual(end);
  expect(await cluster.run(asked, 100)).toEqual(end);
});

it('who follows the events leaves while no controller tells them', async () => {
  const events = await follow();
  cluster.hasController = false;
  const asked = events.next();
  await cluster.time.advance(1_000);
  expect(await cluster.run(Promise.resolve(events.return?.()), 100)).toEqual(end);
  expect(await cluster.run(asked, 100)).toEqual(end);
});

it('who follows the events goes on when the client gives up a broker that hangs', async () => {
  cluster = new FakeCluster();
  const hw = await cluster.connect({ brokers: ['b1:9092'] });
  const events = hw.admin.events({ follow: true })[Symbol.asyncIterator]();
  const asked = events.next().catch((caught: unknown) => caught);
  await cluster.time.advance(1_000);
  cluster.hang(1);
  await cluster.run(hw.admin.describeCluster());
  await cluster.time.advance(5_000);
  await cluster.run(Promise.resolve(events.return?.()), 100);
  expect(await asked).toEqual(end);
});

it('a stream that is made of events lets go of them when it fails', async () => {
  const events = await follow();
  const asked = events.next();
  await cluster.time.advance(1_000);
  const told = rejection(
    Promise.resolve(events.throw?.(new HighwaterError('INTERNAL', 'no room'))),
  );
  expect((await cluster.run(told, 100)).message).toBe('no room');
  expect(await cluster.run(asked, 100)).toEqual(end);
});

/** An event of the journal, as `sequence@revision`. */
function recorded(subject: string) {
  const [sequence = 0, at = 0] = subject.split('@').map(Number);
  const texts = { kind: 'leader-elected', subject, reason: '', evidence: new Map() };
  return { ...texts, sequence, revision: revision(at), wallMs: 0 };
}

function breakConnections(): void {
  for (const id of [1, 2, 3]) cluster.network.disconnect('client', `b${id}`);
}

it.each([
  ['goes on with the numbers', ['1@5', '2@6', '3@6', '4@7'], ['3@6', '4@7']],
  ['numbers anew', ['1@8', '2@8'], ['1@8', '2@8']],
])('each event is given once, where the next controller %s', async (_, kept, wanted) => {
  const events = await follow();
  const next = async () => (await cluster.run(events.next())).value?.subject;
  cluster.events = ['1@5', '2@6'].map(recorded);
  expect([await next(), await next()]).toEqual(['1@5', '2@6']);
  cluster.events = kept.map(recorded);
  breakConnections();
  expect([await next(), await next()]).toEqual(wanted);
});

it('who follows the events outlasts one restart after the other while nothing happens', async () => {
  const events = await follow();
  const asked = events.next().catch((caught: unknown) => caught);
  for (let restarts = 0; restarts < 4; restarts++) {
    await cluster.time.advance(20_000);
    breakConnections();
  }
  cluster.events = [recorded('1@5')];
  expect(await cluster.run(asked)).toMatchObject({ value: { subject: '1@5' } });
});

it('who waits for a controller to tell events is told at once that the client is closed', async () => {
  const events = await follow();
  cluster.hasController = false;
  const asked = rejection(events.next());
  await cluster.time.advance(1_000);
  await cluster.close();
  expect((await cluster.run(asked, 1_000)).code).toBe('CLOSED');
});
