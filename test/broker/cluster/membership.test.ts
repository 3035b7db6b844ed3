import { describe, expect, it } from 'vitest';
import {
  dueAt,
  type HeartbeatAnswer,
  initialMembership,
  type MembershipEffect,
  type MembershipState,
  stepMembership,
} from '../../../broker/cluster/core/membership.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { brokerEpoch, revision, term } from '../../../proto/model/offset.ts';

const [one, two, three] = [nodeId(1), nodeId(2), nodeId(3)];
const fine: HeartbeatAnswer = {
  isActive: true,
  term: term(2),
  sessionMs: 2000,
  revision: revision(0),
  renewsLease: true,
  fenced: false,
  wasFenced: false,
  mayShutDown: false,
};

function unregistered(): MembershipState {
  return initialMembership({ controllers: [one, two, three], sessionMs: 2000, heartbeatMs: 250 });
}

function registered(): MembershipState {
  const state = unregistered();
  stepMembership(state, { kind: 'tick', nowMs: 0 });
  stepMembership(state, {
    kind: 'registered',
    from: one,
    brokerEpoch: brokerEpoch(7),
    revision: revision(7),
  });
  return state;
}

function answered(
  state: MembershipState,
  sentMs: number,
  nowMs: number,
  answer = fine,
): MembershipEffect[] {
  return stepMembership(state, { kind: 'heartbeat-answered', from: one, sentMs, nowMs, answer });
}

describe('membership of a broker', () => {
  it('asks one controller after the other until one registers it', () => {
    const state = unregistered();
    const asked = [0, 250, 500].map((nowMs) => {
      const [effect] = stepMembership(state, { kind: 'tick', nowMs });
      const at = effect?.kind === 'register' ? effect.at : undefined;
      if (at !== undefined)
        stepMembership(state, { kind: 'registration-failed', from: at, superseded: false });
      return at;
    });
    expect(asked).toEqual([one, two, three]);
  });

  it('has one registration on its way at a time', () => {
    const state = unregistered();
    stepMembership(state, { kind: 'tick', nowMs: 0 });
    expect(stepMembership(state, { kind: 'tick', nowMs: 1000 })).toEqual([]);
  });

  it('holds a lease that had run out only with the metadata on which it was granted again', () => {
    const state = registered();
    const applied = (to: number, nowMs: number) =>
      stepMembership(state, { kind: 'applied', revision: revision(to), nowMs });
    answered(state, 0, 10);
    // Not while it lasts: nothing can have been taken from this broker for its silence.
    answered(state, 1000, 1010, { ...fine, revision: revision(20) });
    expect(state.isLeaseHeld).toBe(true);
    // Whether or not a tick has noticed the gap.
    const lost = answered(state, 5000, 5010, { ...fine, revision: revision(30) });
    expect(lost).toEqual([{ kind: 'lease', isHeld: false }]);
    // What is committed meanwhile is not waited for, or a busy cluster would never let it have one.
    answered(state, 5250, 5260, { ...fine, revision: revision(40) });
    expect(applied(29, 5300)).toEqual([]);
    expect(applied(30, 5310)).toEqual([{ kind: 'lease', isHeld: true }]);
  });

  it('does not get back a lease that had run out by hearing of a longer session', () => {
    const state = registered();
    answered(state, 0, 10, { ...fine, sessionMs: 500 });
    stepMembership(state, { kind: 'tick', nowMs: 1000 });
    // That controller has fenced it, and was started again with another setting.
    answered(state, 1000, 1010, { ...fine, isActive: false, renewsLease: false });
    stepMembership(state, { kind: 'tick', nowMs: 1020 });
    expect(state.isLeaseHeld).toBe(false);
    answered(state, 1100, 1110, { ...fine, revision: revision(30) });
    expect(state.isLeaseHeld).toBe(false);
  });

  it('counts the lease from the sending of the heartbeat, not from its answer', () => {
    const state = registered();
    answered(state, 100, 1900);
    expect(state.isLeaseHeld).toBe(true);
    expect(stepMembership(state, { kind: 'tick', nowMs: 2099 })).not.toContainEqual({
      kind: 'lease',
      isHeld: false,
    });
    expect(stepMembership(state, { kind: 'tick', nowMs: 2100 })).toContainEqual({
      kind: 'lease',
      isHeld: false,
    });
  });

  it('trusts its lease no longer than the session of any controller lasts', () => {
    const state = registered();
    answered(state, 0, 10, { ...fine, sessionMs: 60_000 });
    expect(state.leaseUntilMs).toBe(2000);
    answered(state, 250, 260, { ...fine, sessionMs: 1500 });
    expect(state.leaseUntilMs).toBe(1750);
    const standby = { ...fine, isActive: false, renewsLease: false, sessionMs: 500 };
    const input = { kind: 'heartbeat-answered', sentMs: 250, nowMs: 270, answer: standby } as const;
    stepMembership(state, { ...input, from: two });
    expect(state.leaseUntilMs).toBe(750);
    // One that is no controller any more fences nobody.
    stepMembership(state, { kind: 'controllers', nodeIds: [one, three] });
    answered(state, 500, 510, { ...fine, sessionMs: 1500 });
    expect(state.leaseUntilMs).toBe(2000);
  });

  it.each([
    ['its own', 200, 60_000],
    ['that of the controllers', 60_000, 200],
  ])('renews its lease in time, however short %s session is', (_, sessionMs, toldMs) => {
    const state = initialMembership({ controllers: [one], sessionMs, heartbeatMs: 10_000 });
    const granted = { brokerEpoch: brokerEpoch(7), revision: revision(7) };
    stepMembership(state, { kind: 'registered', from: one, ...granted });
    for (let nowMs = 0; nowMs < 1_000; nowMs = dueAt(state)) {
      expect(stepMembership(state, { kind: 'tick', nowMs })).toMatchObject([{ kind: 'heartbeat' }]);
      answered(state, nowMs, nowMs + 10, { ...fine, sessionMs: toldMs });
    }
    expect(state.isLeaseHeld).toBe(true);
  });

  it('has nothing to do before it is due, and something then', () => {
    const state = registered();
    stepMembership(state, { kind: 'tick', nowMs: 0 });
    answered(state, 0, 1);
    const done: string[] = [];
    while (state.isLeaseHeld) {
      const due = dueAt(state);
      expect(stepMembership(state, { kind: 'tick', nowMs: due - 1 })).toEqual([]);
      done.push(...stepMembership(state, { kind: 'tick', nowMs: due }).map(({ kind }) => kind));
    }
    expect(done).toEqual([...Array<string>(7).fill('heartbeat'), 'lease', 'heartbeat']);
  });

  it('believes the later of two controllers that call themselves active', () => {
    const state = registered();
    stepMembership(state, { kind: 'became-active', controller: two, term: term(5) });
    expect(state.active).toBe(two);
    answered(state, 100, 110);
    stepMembership(state, { kind: 'became-active', controller: three, term: term(4) });
    expect(state.active).toBe(two);
    expect(state.isLeaseHeld).toBe(false);
  });

  it('registers next where a controller says that it is active', () => {
    const state = unregistered();
    expect(stepMembership(state, { kind: 'tick', nowMs: 0 })).toEqual([
      { kind: 'register', at: one },
    ]);
    stepMembership(state, { kind: 'registration-failed', from: one, superseded: false });
    stepMembership(state, { kind: 'became-active', controller: three, term: term(2) });
    expect(stepMembership(state, { kind: 'tick', nowMs: 1_000 })).toEqual([
      { kind: 'register', at: three },
    ]);
    expect(state.active).toBeUndefined();
  });

  it('is not granted a lease by an answer that comes after the lease would have ended', () => {
    const state = registered();
    answered(state, 0, 5000);
    expect(state.isLeaseHeld).toBe(false);
  });

  it('is granted no lease by a controller that lacks a majority or is not active', () => {
    const state = registered();
    answered(state, 0, 10, { ...fine, renewsLease: false });
    answered(state, 0, 10, { ...fine, isActive: false });
    expect(state.isLeaseHeld).toBe(false);
  });

  it('judges the lease before it sends, so that a stall is noticed first', () => {
    const state = registered();
    answered(state, 0, 10);
    const effects = stepMembership(state, { kind: 'tick', nowMs: 60_000 });
    expect(effects.map((effect) => effect.kind)).toEqual(['lease', 'heartbeat']);
  });

  it('forgets the active controller when its link goes down', () => {
    const state = registered();
    expect(stepMembership(state, { kind: 'link-down', controller: one })).toEqual([
      { kind: 'active-controller', nodeId: undefined },
    ]);
    expect(stepMembership(state, { kind: 'link-down', controller: two })).toEqual([]);
  });

  it('stops only when told that its leaderships are gone, or when time is up', () => {
    const state = registered();
    stepMembership(state, { kind: 'stop', nowMs: 0 });
    expect(answered(state, 0, 1)).not.toContainEqual({ kind: 'may-stop' });
    expect(answered(state, 0, 2, { ...fine, mayShutDown: true })).toContainEqual({
      kind: 'may-stop',
    });
    const other = registered();
    stepMembership(other, { kind: 'stop', nowMs: 2 });
    expect(stepMembership(other, { kind: 'stop-deadline' })).toEqual([
      { kind: 'may-stop', lacking: 'time' },
    ]);
  });

  it('that stops asks again soon after each answer, however rare its heartbeats are', () => {
    const state = registered();
    stepMembership(state, { kind: 'tick', nowMs: 0 });
    answered(state, 0, 10);
    expect(dueAt(state)).toBe(250);
    stepMembership(state, { kind: 'stop', nowMs: 20 });
    answered(state, 20, 30);
    expect(dueAt(state)).toBe(130);
  });

  it('stops at once when its lease ends meanwhile: nobody is left to move its leaderships', () => {
    const state = registered();
    answered(state, 0, 1);
    stepMembership(state, { kind: 'stop', nowMs: 2 });
    expect(stepMembership(state, { kind: 'tick', nowMs: 60_000 })).toEqual([
      { kind: 'lease', isHeld: false },
      { kind: 'may-stop', lacking: 'controller' },
    ]);
  });

  it('stops at once when its lease had ended before', () => {
    const state = registered();
    answered(state, 0, 1);
    stepMembership(state, { kind: 'tick', nowMs: 60_000 });
    expect(stepMembership(state, { kind: 'stop', nowMs: 60_000 })).toEqual([
      { kind: 'may-stop', lacking: 'controller' },
    ]);
  });

  it('that stops while its lease awaits the metadata asks for its leaderships to be moved, as long as it is heard', () => {
    const state = registered();
    answered(state, 0, 1, { ...fine, revision: revision(30) });
    expect(stepMembership(state, { kind: 'stop', nowMs: 2 })).toEqual([
      { kind: 'heartbeat', wantsShutdown: true },
    ]);
    expect(stepMembership(state, { kind: 'tick', nowMs: 60_000 })).toEqual([
      { kind: 'may-stop', lacking: 'controller' },
    ]);
  });

  it('waits for nobody when a later incarnation is registered, before the stop or meanwhile', () => {
    const before = registered();
    stepMembership(before, { kind: 'superseded' });
    expect(stepMembership(before, { kind: 'stop', nowMs: 2 })).toEqual([{ kind: 'may-stop' }]);
    const meanwhile = registered();
    stepMembership(meanwhile, { kind: 'stop', nowMs: 2 });
    expect(stepMembership(meanwhile, { kind: 'superseded' })).toContainEqual({ kind: 'may-stop' });
  });

  it('gives up everything when a later incarnation is registered', () => {
    const state = registered();
    answered(state, 0, 1);
    expect(stepMembership(state, { kind: 'superseded' })).toEqual([
      { kind: 'lease', isHeld: false },
      { kind: 'superseded' },
      { kind: 'may-stop' },
    ]);
    expect(stepMembership(state, { kind: 'tick', nowMs: 2 })).toEqual([]);
  });
});
