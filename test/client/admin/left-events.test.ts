import { afterEach, expect, it } from 'vitest';
import type { ClusterEvent } from '../../../client/admin/cluster-events.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

async function follow(): Promise<AsyncIterator<ClusterEvent>> {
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
