import { describe, expect, it } from 'vitest';
import {
  dueAt,
  type HeartbeatResult,
  initialMembership,
  type MembershipEffect,
  type MembershipState,
  stepMembership,
} from '../../../../broker/cluster/core/membership.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { brokerEpoch, revision, term } from '../../../../proto/model/offset.ts';

const [one, two, three] = [nodeId(1), nodeId(2), nodeId(3)];
const renewal: HeartbeatResult = {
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
  stepMembership(state, { kind: 'timer', nowMs: 0 });
  stepMembership(state, {
    kind: 'registered',
    from: one,
    brokerEpoch: brokerEpoch(7),
    revision: revision(7),
  });
  return state;
}

function respond(
  state: MembershipState,
  sentMs: number,
  nowMs: number,
  response = renewal,
): MembershipEffect[] {
  return stepMembership(state, { kind: 'heartbeat-response', from: one, sentMs, nowMs, response });
}

describe('broker membership', () => {
  it('tries the controllers round-robin until one accepts the registration', () => {
    const state = unregistered();
    const targets = [0, 250, 500].map((nowMs) => {
      const [effect] = stepMembership(state, { kind: 'timer', nowMs });
      const at = effect?.kind === 'register' ? effect.at : undefined;
      if (at !== undefined)
        stepMembership(state, { kind: 'registration-failed', from: at, superseded: false });
      return at;
    });
    expect(targets).toEqual([one, two, three]);
  });

  it('keeps at most one registration request in flight', () => {
    const state = unregistered();
    stepMembership(state, { kind: 'timer', nowMs: 0 });
    expect(stepMembership(state, { kind: 'timer', nowMs: 1000 })).toEqual([]);
  });

  it('regains an expired lease only after applying the revision at which it was granted', () => {
    const state = registered();
    const applied = (to: number, nowMs: number) =>
      stepMembership(state, { kind: 'applied', revision: revision(to), nowMs });
    respond(state, 0, 10);
    // An unbroken lease needs no metadata: the session cannot have expired.
    respond(state, 1000, 1010, { ...renewal, revision: revision(20) });
    expect(state.isLeaseHeld).toBe(true);
    // The gap counts even though no timer has noticed it.
    const lost = respond(state, 5000, 5010, { ...renewal, revision: revision(30) });
    expect(lost).toEqual([{ kind: 'lease', isHeld: false }]);
    // Later revisions are not required, or a busy cluster would never grant a lease.
    respond(state, 5250, 5260, { ...renewal, revision: revision(40) });
    expect(applied(29, 5300)).toEqual([]);
    expect(applied(30, 5310)).toEqual([{ kind: 'lease', isHeld: true }]);
  });

  it('does not revive an expired lease when a controller reports a longer session timeout', () => {
    const state = registered();
    respond(state, 0, 10, { ...renewal, sessionMs: 500 });
    stepMembership(state, { kind: 'timer', nowMs: 1000 });
    // The controller fenced the broker, then restarted with a different timeout.
    respond(state, 1000, 1010, { ...renewal, isActive: false, renewsLease: false });
    stepMembership(state, { kind: 'timer', nowMs: 1020 });
    expect(state.isLeaseHeld).toBe(false);
    respond(state, 1100, 1110, { ...renewal, revision: revision(30) });
    expect(state.isLeaseHeld).toBe(false);
  });

  it('counts the broker lease from when the heartbeat was sent, not from the response', () => {
    const state = registered();
    respond(state, 100, 1900);
    expect(state.isLeaseHeld).toBe(true);
    expect(stepMembership(state, { kind: 'timer', nowMs: 2099 })).not.toContainEqual({
      kind: 'lease',
      isHeld: false,
    });
    expect(stepMembership(state, { kind: 'timer', nowMs: 2100 })).toContainEqual({
      kind: 'lease',
      isHeld: false,
    });
  });

  it('limits the broker lease to the shortest session timeout of any controller', () => {
    const state = registered();
    respond(state, 0, 10, { ...renewal, sessionMs: 60_000 });
    expect(state.leaseUntilMs).toBe(2000);
    respond(state, 250, 260, { ...renewal, sessionMs: 1500 });
    expect(state.leaseUntilMs).toBe(1750);
    const standby = { ...renewal, isActive: false, renewsLease: false, sessionMs: 500 };
    const input = {
      kind: 'heartbeat-response',
      sentMs: 250,
      nowMs: 270,
      response: standby,
    } as const;
    stepMembership(state, { ...input, from: two });
    expect(state.leaseUntilMs).toBe(750);
    // The timeout of a removed controller no longer counts.
    stepMembership(state, { kind: 'controllers', nodeIds: [one, three] });
    respond(state, 500, 510, { ...renewal, sessionMs: 1500 });
    expect(state.leaseUntilMs).toBe(2000);
  });

  it.each([
    ['broker', 200, 60_000],
    ['controller', 60_000, 200],
  ])(
    'renews the broker lease in time when the %s has a very short session timeout',
    (_, sessionMs, controllerSessionMs) => {
      const state = initialMembership({ controllers: [one], sessionMs, heartbeatMs: 10_000 });
      const granted = { brokerEpoch: brokerEpoch(7), revision: revision(7) };
      stepMembership(state, { kind: 'registered', from: one, ...granted });
      for (let nowMs = 0; nowMs < 1_000; nowMs = dueAt(state)) {
        expect(stepMembership(state, { kind: 'timer', nowMs })).toMatchObject([
          { kind: 'heartbeat' },
        ]);
        respond(state, nowMs, nowMs + 10, { ...renewal, sessionMs: controllerSessionMs });
      }
      expect(state.isLeaseHeld).toBe(true);
    },
  );

  it('acts on its timers exactly at the time that dueAt predicts', () => {
    const state = registered();
    stepMembership(state, { kind: 'timer', nowMs: 0 });
    respond(state, 0, 1);
    const done: string[] = [];
    while (state.isLeaseHeld) {
      const due = dueAt(state);
      expect(stepMembership(state, { kind: 'timer', nowMs: due - 1 })).toEqual([]);
      done.push(...stepMembership(state, { kind: 'timer', nowMs: due }).map(({ kind }) => kind));
    }
    expect(done).toEqual([...Array<string>(7).fill('heartbeat'), 'lease', 'heartbeat']);
  });

  it('follows the higher term when two controllers claim to be active', () => {
    const state = registered();
    stepMembership(state, { kind: 'became-active', controller: two, term: term(5) });
    expect(state.active).toBe(two);
    respond(state, 100, 110);
    stepMembership(state, { kind: 'became-active', controller: three, term: term(4) });
    expect(state.active).toBe(two);
    expect(state.isLeaseHeld).toBe(false);
  });

  it('sends the next registration to a controller that announced it is active', () => {
    const state = unregistered();
    expect(stepMembership(state, { kind: 'timer', nowMs: 0 })).toEqual([
      { kind: 'register', at: one },
    ]);
    stepMembership(state, { kind: 'registration-failed', from: one, superseded: false });
    stepMembership(state, { kind: 'became-active', controller: three, term: term(2) });
    expect(stepMembership(state, { kind: 'timer', nowMs: 1_000 })).toEqual([
      { kind: 'register', at: three },
    ]);
    expect(state.active).toBeUndefined();
  });

  it('gains no lease from a response that arrives after the session timeout', () => {
    const state = registered();
    respond(state, 0, 5000);
    expect(state.isLeaseHeld).toBe(false);
  });

  it('is granted no lease by a controller that lacks a majority or is not active', () => {
    const state = registered();
    respond(state, 0, 10, { ...renewal, renewsLease: false });
    respond(state, 0, 10, { ...renewal, isActive: false });
    expect(state.isLeaseHeld).toBe(false);
  });

  it('expires the broker lease before sending a heartbeat after a stall', () => {
    const state = registered();
    respond(state, 0, 10);
    const effects = stepMembership(state, { kind: 'timer', nowMs: 60_000 });
    expect(effects.map((effect) => effect.kind)).toEqual(['lease', 'heartbeat']);
  });

  it('forgets the active controller when its link goes down', () => {
    const state = registered();
    expect(stepMembership(state, { kind: 'link-down', controller: one })).toEqual([
      { kind: 'active-controller', nodeId: undefined },
    ]);
    expect(stepMembership(state, { kind: 'link-down', controller: two })).toEqual([]);
  });

  it('finishes a controlled shutdown only on approval or timeout', () => {
    const state = registered();
    stepMembership(state, { kind: 'stop', nowMs: 0 });
    expect(respond(state, 0, 1)).not.toContainEqual({ kind: 'may-stop' });
    expect(respond(state, 0, 2, { ...renewal, mayShutDown: true })).toContainEqual({
      kind: 'may-stop',
    });
    const other = registered();
    stepMembership(other, { kind: 'stop', nowMs: 2 });
    expect(stepMembership(other, { kind: 'stop-deadline' })).toEqual([
      { kind: 'may-stop', forcedBy: 'timeout' },
    ]);
  });

  it('heartbeats faster during a controlled shutdown', () => {
    const state = registered();
    stepMembership(state, { kind: 'timer', nowMs: 0 });
    respond(state, 0, 10);
    expect(dueAt(state)).toBe(250);
    stepMembership(state, { kind: 'stop', nowMs: 20 });
    respond(state, 20, 30);
    expect(dueAt(state)).toBe(130);
  });

  it('abandons a controlled shutdown when the broker lease expires', () => {
    const state = registered();
    respond(state, 0, 1);
    stepMembership(state, { kind: 'stop', nowMs: 2 });
    expect(stepMembership(state, { kind: 'timer', nowMs: 60_000 })).toEqual([
      { kind: 'lease', isHeld: false },
      { kind: 'may-stop', forcedBy: 'no-controller' },
    ]);
  });

  it('skips the controlled shutdown if the broker lease has already expired', () => {
    const state = registered();
    respond(state, 0, 1);
    stepMembership(state, { kind: 'timer', nowMs: 60_000 });
    expect(stepMembership(state, { kind: 'stop', nowMs: 60_000 })).toEqual([
      { kind: 'may-stop', forcedBy: 'no-controller' },
    ]);
  });

  it('requests a controlled shutdown while a renewed lease is waiting for metadata', () => {
    const state = registered();
    respond(state, 0, 1, { ...renewal, revision: revision(30) });
    expect(stepMembership(state, { kind: 'stop', nowMs: 2 })).toEqual([
      { kind: 'heartbeat', wantsShutdown: true },
    ]);
    expect(stepMembership(state, { kind: 'timer', nowMs: 60_000 })).toEqual([
      { kind: 'may-stop', forcedBy: 'no-controller' },
    ]);
  });

  it('stops without a controlled shutdown once a newer process has registered its node ID', () => {
    const before = registered();
    stepMembership(before, { kind: 'superseded' });
    expect(stepMembership(before, { kind: 'stop', nowMs: 2 })).toEqual([{ kind: 'may-stop' }]);
    const meanwhile = registered();
    stepMembership(meanwhile, { kind: 'stop', nowMs: 2 });
    expect(stepMembership(meanwhile, { kind: 'superseded' })).toContainEqual({ kind: 'may-stop' });
  });

  it('drops the broker lease and stops heartbeating when a newer process registers its node ID', () => {
    const state = registered();
    respond(state, 0, 1);
    expect(stepMembership(state, { kind: 'superseded' })).toEqual([
      { kind: 'lease', isHeld: false },
      { kind: 'superseded' },
      { kind: 'may-stop' },
    ]);
    expect(stepMembership(state, { kind: 'timer', nowMs: 2 })).toEqual([]);
  });
});
