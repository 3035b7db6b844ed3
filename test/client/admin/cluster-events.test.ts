import { afterEach, describe, expect, it } from 'vitest';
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

describe('Admin.events', () => {
  it('ends a pending next() when return() is called on an idle stream', async () => {
    const events = await follow();
    const pending = events.next();
    await cluster.time.advance(1_000);
    expect(await cluster.run(Promise.resolve(events.return?.()), 100)).toEqual(end);
    expect(await cluster.run(pending, 100)).toEqual(end);
  });

  it('ends a pending next() when return() is called without an active controller', async () => {
    const events = await follow();
    cluster.hasController = false;
    const pending = events.next();
    await cluster.time.advance(1_000);
    expect(await cluster.run(Promise.resolve(events.return?.()), 100)).toEqual(end);
    expect(await cluster.run(pending, 100)).toEqual(end);
  });

  it('keeps streaming events after the client disconnects from a hung broker', async () => {
    cluster = new FakeCluster();
    const hw = await cluster.connect({ brokers: ['b1:9092'] });
    const events = hw.admin.events({ follow: true })[Symbol.asyncIterator]();
    const pending = events.next().catch((caught: unknown) => caught);
    await cluster.time.advance(1_000);
    cluster.hang(1);
    await cluster.run(hw.admin.describeCluster());
    await cluster.time.advance(5_000);
    await cluster.run(Promise.resolve(events.return?.()), 100);
    expect(await pending).toEqual(end);
  });

  it('ends a pending next() when throw() is called', async () => {
    const events = await follow();
    const pending = events.next();
    await cluster.time.advance(1_000);
    const thrown = rejection(
      Promise.resolve(events.throw?.(new HighwaterError('INTERNAL', 'disk full'))),
    );
    expect((await cluster.run(thrown, 100)).message).toBe('disk full');
    expect(await cluster.run(pending, 100)).toEqual(end);
  });

  /** Builds a journal event from `sequence@revision`. */
  function journalEvent(subject: string) {
    const [sequence = 0, at = 0] = subject.split('@').map(Number);
    const texts = { kind: 'leader-elected', subject, reason: '', details: new Map() };
    return { ...texts, sequence, revision: revision(at), timestampMs: 0 };
  }

  function breakConnections(): void {
    for (const id of [1, 2, 3]) cluster.network.disconnect('client', `b${id}`);
  }

  it.each([
    ['continues the sequence', ['1@5', '2@6', '3@6', '4@7'], ['3@6', '4@7']],
    ['restarts the sequence', ['1@8', '2@8'], ['1@8', '2@8']],
  ])('yields each event once when the next controller %s', async (_, retained, expected) => {
    const events = await follow();
    const next = async () => (await cluster.run(events.next())).value?.subject;
    cluster.events = ['1@5', '2@6'].map(journalEvent);
    expect([await next(), await next()]).toEqual(['1@5', '2@6']);
    cluster.events = retained.map(journalEvent);
    breakConnections();
    expect([await next(), await next()]).toEqual(expected);
  });

  it('survives repeated disconnects while there are no new events', async () => {
    const events = await follow();
    const pending = events.next().catch((caught: unknown) => caught);
    for (let restarts = 0; restarts < 4; restarts++) {
      await cluster.time.advance(20_000);
      breakConnections();
    }
    cluster.events = [journalEvent('1@5')];
    expect(await cluster.run(pending)).toMatchObject({ value: { subject: '1@5' } });
  });

  it('fails promptly with CLOSED if the client closes while waiting for a controller', async () => {
    const events = await follow();
    cluster.hasController = false;
    const pending = rejection(events.next());
    await cluster.time.advance(1_000);
    await cluster.close();
    expect((await cluster.run(pending, 1_000)).code).toBe('CLOSED');
  });
});
