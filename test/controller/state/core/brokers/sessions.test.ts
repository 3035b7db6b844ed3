import { describe, expect, it } from 'vitest';
import {
  advanceSessionClock,
  brokerPresence,
  claimStampRenewal,
  createSessions,
  expiredSessions,
  msUntilNextExpiry,
  recordDisconnect,
  recordFailedProbe,
  recordRefusal,
  renewSession,
} from '../../../../../controller/state/core/brokers/sessions.ts';
import { nodeId } from '../../../../../proto/model/ids.ts';
import { brokerEpoch } from '../../../../../proto/model/offset.ts';
import { DecisionWorld } from '../../decision-world.ts';

function startSessions() {
  const world = new DecisionWorld();
  const sessions = createSessions({ sessionMs: 2000, reconnectGraceMs: 200 });
  const renewAll = () => {
    for (const id of [1, 2, 3]) renewSession(sessions, nodeId(id), world.broker(id).brokerEpoch);
  };
  const expired = () =>
    expiredSessions(sessions, world.image).map((session) => session.broker.nodeId);
  renewAll();
  return { world, sessions, renewAll, expired };
}

describe('broker session', () => {
  it('expires only after the timeout plus the drift margin', () => {
    const { sessions, expired, world } = startSessions();
    advanceSessionClock(sessions, 2100);
    expect(expired()).toEqual([]);
    renewSession(sessions, nodeId(1), world.broker(1).brokerEpoch);
    advanceSessionClock(sessions, 1);
    expect(expired()).toEqual([2, 3]);
  });

  it('does not count controller stalls towards its timeout', () => {
    const { sessions, expired } = startSessions();
    for (let stalls = 0; stalls < 100; stalls++) advanceSessionClock(sessions, 1);
    expect(expired()).toEqual([]);
  });

  it('expires shortly after a disconnect unless the broker makes contact again', () => {
    const { sessions, expired, world } = startSessions();
    recordDisconnect(sessions, nodeId(2), 0);
    recordDisconnect(sessions, nodeId(3), 0);
    advanceSessionClock(sessions, 199);
    expect(expired()).toEqual([]);
    renewSession(sessions, nodeId(3), world.broker(3).brokerEpoch);
    advanceSessionClock(sessions, 1);
    expect(expired()).toEqual([2]);
  });

  it.each([
    ['six more round trips to reconnect', 100, 800],
    ['no more than its timeout to reconnect', 1_000, 2_101],
    ['its whole timeout if its distance is unknown', undefined, 2_101],
  ])('gives a disconnected broker %s', (_, roundTripMs, endMs) => {
    const { sessions, expired } = startSessions();
    recordDisconnect(sessions, nodeId(2), roundTripMs);
    advanceSessionClock(sessions, endMs - 1);
    expect(expired()).toEqual([]);
    advanceSessionClock(sessions, 1);
    expect(expired()).toContain(2);
  });

  it.each([
    ['starts the round trips again', 100, 300, 900],
    ['does not delay the end for a near broker', 1, 50, 206],
  ])('%s when a probe fails', (_, roundTripMs, failedMs, endMs) => {
    const { sessions, expired } = startSessions();
    recordDisconnect(sessions, nodeId(2), roundTripMs);
    advanceSessionClock(sessions, failedMs);
    for (const node of [2, 3]) recordFailedProbe(sessions, nodeId(node), roundTripMs);
    advanceSessionClock(sessions, endMs - failedMs - 1);
    expect(expired()).toEqual([]);
    advanceSessionClock(sessions, 1);
    recordFailedProbe(sessions, nodeId(2), roundTripMs);
    expect(expired()).toEqual([2]);
  });

  it('expires immediately when a reconnect is refused', () => {
    const { sessions, expired } = startSessions();
    recordRefusal(sessions, nodeId(2));
    expect(expired()).toEqual([2]);
  });

  it('starts at the first expiry check if the controller has had no contact', () => {
    const { world } = startSessions();
    const sessions = createSessions({ sessionMs: 2000, reconnectGraceMs: 200 });
    advanceSessionClock(sessions, 50_000);
    expect(expiredSessions(sessions, world.image)).toEqual([]);
    advanceSessionClock(sessions, 2101);
    expect(expiredSessions(sessions, world.image).length).toBe(3);
  });

  it('counts from the last contact, not from the first expiry check', () => {
    const { sessions, expired } = startSessions();
    advanceSessionClock(sessions, 1500);
    expect(expired()).toEqual([]);
    advanceSessionClock(sessions, 601);
    expect(expired()).toEqual([1, 2, 3]);
  });

  it('is not renewed by an earlier incarnation', () => {
    const { sessions, expired, world } = startSessions();
    const old = world.broker(2).brokerEpoch;
    world.restart(2, 2);
    expect(brokerPresence(sessions, world.broker(2))).toBe('gone');
    renewSession(sessions, nodeId(2), world.broker(2).brokerEpoch);
    advanceSessionClock(sessions, 2101);
    renewSession(sessions, nodeId(2), old);
    expect(expired()).toContain(2);
    renewSession(sessions, nodeId(2), brokerEpoch(old));
    expect(brokerPresence(sessions, world.broker(2))).toBe('gone');
  });

  it('keeps a disconnected broker counted as alive until it expires', () => {
    const { sessions, renewAll, world } = startSessions();
    const live = () =>
      [1, 2, 3].filter((id) => brokerPresence(sessions, world.broker(id)) !== 'gone');
    advanceSessionClock(sessions, 5000);
    expect(live()).toEqual([]);
    renewAll();
    recordDisconnect(sessions, nodeId(2), 0);
    expect(live()).toEqual([1, 2, 3]);
    recordRefusal(sessions, nodeId(3));
    expect(live()).toEqual([1, 2]);
    advanceSessionClock(sessions, 1999);
    expect(live()).toEqual([1]);
  });

  it('is presumed alive, but unconfirmed, until the broker first contacts the controller', () => {
    const { sessions, renewAll, expired, world } = startSessions();
    world.restart(2, 2);
    expired();
    expect(brokerPresence(sessions, world.broker(2))).toBe('presumed');
    renewAll();
    expect(brokerPresence(sessions, world.broker(2))).toBe('confirmed');
  });

  it('is unaffected by a disconnect of the previous incarnation', () => {
    const { sessions, expired, world } = startSessions();
    recordRefusal(sessions, nodeId(2));
    world.restart(2, 2);
    expect(expired()).toEqual([]);
  });

  it('allows time to reconnect again once a broker that refused a connection is back', () => {
    const { sessions, renewAll, expired } = startSessions();
    advanceSessionClock(sessions, 1000);
    recordRefusal(sessions, nodeId(2));
    renewAll();
    recordDisconnect(sessions, nodeId(2), 0);
    expect(expired()).toEqual([]);
  });

  it('determines the next expiry time unless its broker is fenced', () => {
    const { sessions, world } = startSessions();
    advanceSessionClock(sessions, 100);
    recordDisconnect(sessions, nodeId(2), 0);
    expect(msUntilNextExpiry(sessions, world.image)).toBe(200);
    world.heartbeat(2, { diskFailing: true });
    expect(msUntilNextExpiry(sessions, world.image)).toBe(2000);
  });

  it('is not reported as expired for a fenced broker', () => {
    const { sessions, expired, world } = startSessions();
    world.commit(world.register(2, 2));
    advanceSessionClock(sessions, 5000);
    expect(expired()).toEqual([1, 3]);
  });

  it('issues one data directory stamp per minute', () => {
    const { sessions } = startSessions();
    advanceSessionClock(sessions, 59_999);
    expect(claimStampRenewal(sessions, nodeId(1))).toBe(false);
    advanceSessionClock(sessions, 1);
    expect([
      claimStampRenewal(sessions, nodeId(1)),
      claimStampRenewal(sessions, nodeId(1)),
    ]).toEqual([true, false]);
  });
});

describe('session expiry', () => {
  it('fences each expired broker in its own change and records the details', () => {
    const world = new DecisionWorld();
    world.createTopic('orders', { assignment: [[nodeId(1), nodeId(2), nodeId(3)]] });
    world.settle();
    advanceSessionClock(world.maintenance.sessions, 3000);
    renewSession(world.maintenance.sessions, nodeId(3), world.broker(3).brokerEpoch);
    expect(world.settle()).toBe(2);
    expect(world.partition('orders')).toMatchObject({ leader: undefined, isr: [3], elr: [2] });
    const fenced = world.events.filter(({ kind }) => kind === 'broker-fenced');
    expect(fenced.map(({ subject }) => subject)).toEqual(['broker 1', 'broker 2']);
    expect(fenced[0]).toMatchObject({
      reason: 'no heartbeat within the session timeout',
      details: { silentMs: 3000, leaderships: 1, inSync: 1 },
    });
  });
});
