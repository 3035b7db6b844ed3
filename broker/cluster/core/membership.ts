/**
 * The broker's lifecycle state machine: unregistered → registered → stopping → stopped.
 *
 * Invariants:
 * - Heartbeats go to every controller, so a newly elected one already knows this broker (rule failure-detection).
 * - The lease counts from the *sending* of the last heartbeat that an active controller with a
 *   majority acknowledged (rule broker-leases). However late the response, the lease never outlasts the
 *   session timeout at the controller.
 * - The broker epoch is assigned once. If a controller knows a later incarnation, this process
 *   exits (rule broker-epochs-increase).
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { type BrokerEpoch, type Revision, type Term, term } from '../../../proto/model/offset.ts';
import {
  forgetSessions,
  holdsLease,
  isLeaseExpired,
  type LeaseState,
  maxHeartbeatIntervalMs,
  noLease,
  recordMissedFence,
  updateLease,
} from './lease.ts';

export interface MembershipState extends LeaseState {
  /** All known controllers. Updated when the voter set changes. */
  controllers: readonly NodeId[];
  readonly heartbeatMs: number;
  phase: 'unregistered' | 'registered' | 'stopping' | 'stopped' | 'superseded';
  /** Granted at registration; the same until the process ends. */
  brokerEpoch: BrokerEpoch | undefined;
  /** The controller that most recently claimed to be active. */
  active: NodeId | undefined;
  /** The highest term of such a claim. Claims from earlier terms are ignored. */
  term: Term;
  /** The controller to which a registration request is in flight. */
  registeringAt: NodeId | undefined;
  /** Round-robin over the controllers while no active one is known. */
  nextController: number;
  nextHeartbeatMs: number;
  isLeaseHeld: boolean;
  isFenced: boolean;
}

export type MembershipInput =
  | { readonly kind: 'timer'; readonly nowMs: number }
  | {
      readonly kind: 'registered';
      readonly from: NodeId;
      readonly brokerEpoch: BrokerEpoch;
      readonly revision: Revision;
    }
  | { readonly kind: 'registration-failed'; readonly from: NodeId; readonly superseded: boolean }
  | {
      readonly kind: 'heartbeat-response';
      readonly from: NodeId;
      /** When the heartbeat was sent, on the same clock as `nowMs`. */
      readonly sentMs: number;
      readonly nowMs: number;
      readonly response: HeartbeatResult;
    }
  | { readonly kind: 'applied'; readonly revision: Revision; readonly nowMs: number }
  | { readonly kind: 'superseded' }
  | { readonly kind: 'controllers'; readonly nodeIds: readonly NodeId[] }
  | { readonly kind: 'became-active'; readonly controller: NodeId; readonly term: Term }
  | { readonly kind: 'link-down'; readonly controller: NodeId }
  | { readonly kind: 'stop'; readonly nowMs: number }
  | { readonly kind: 'stop-deadline' };

export interface HeartbeatResult {
  readonly sessionMs: number;
  readonly isActive: boolean;
  readonly term: Term;
  readonly revision: Revision;
  readonly renewsLease: boolean;
  readonly fenced: boolean;
  readonly wasFenced: boolean;
  readonly mayShutDown: boolean;
}

/** Why a shutdown proceeds although no controller confirmed that leadership has moved. */
export type ForcedStopReason = 'timeout' | 'no-controller';

export type MembershipEffect =
  | { readonly kind: 'register'; readonly at: NodeId }
  | { readonly kind: 'heartbeat'; readonly wantsShutdown: boolean }
  | { readonly kind: 'lease'; readonly isHeld: boolean }
  | { readonly kind: 'fenced'; readonly isFenced: boolean }
  | { readonly kind: 'registered'; readonly brokerEpoch: BrokerEpoch; readonly revision: Revision }
  | { readonly kind: 'active-controller'; readonly nodeId: NodeId | undefined }
  | { readonly kind: 'may-stop'; readonly forcedBy?: ForcedStopReason }
  | { readonly kind: 'superseded' };

/** Returns the state of a broker that has just started. */
export function initialMembership(options: {
  readonly controllers: readonly NodeId[];
  readonly sessionMs: number;
  readonly heartbeatMs: number;
}): MembershipState {
  return {
    ...options,
    phase: 'unregistered',
    brokerEpoch: undefined,
    active: undefined,
    term: term(0),
    registeringAt: undefined,
    nextController: 0,
    nextHeartbeatMs: 0,
    ...noLease(),
    isLeaseHeld: false,
    isFenced: true,
  };
}

/** Applies one input to `state` and returns the effects to carry out. */
export function stepMembership(state: MembershipState, input: MembershipInput): MembershipEffect[] {
  // A stopped or superseded broker has nothing to wait for.
  if (isTerminal(state)) return input.kind === 'stop' ? [{ kind: 'may-stop' }] : [];
  switch (input.kind) {
    case 'timer':
      return onTimer(state, input.nowMs);
    case 'registered':
      return onRegistered(state, input);
    case 'registration-failed':
      return onRegistrationFailed(state, input.from, input.superseded);
    case 'heartbeat-response':
      return onHeartbeatResponse(state, input);
    case 'applied':
      state.applied = input.revision;
      return checkLease(state, input.nowMs);
    case 'superseded':
      return supersede(state);
    case 'controllers':
      state.controllers = input.nodeIds;
      forgetSessions(state, input.nodeIds);
      return [];
    case 'became-active':
      return onBecameActive(state, input.controller, input.term);
    case 'link-down':
      return onLinkDown(state, input.controller);
    case 'stop':
      return stop(state, input.nowMs);
    case 'stop-deadline':
      return [finishStop(state, 'timeout')];
  }
}

function isTerminal({ phase }: MembershipState): boolean {
  return phase === 'stopped' || phase === 'superseded';
}

/** The earliest time at which a `timer` input has work to do. */
export function dueAt(state: MembershipState): number {
  return state.isLeaseHeld
    ? Math.min(state.nextHeartbeatMs, state.leaseUntilMs)
    : state.nextHeartbeatMs;
}

/**
 * Checks the lease first, so that work queued during a stall sees that it has expired (rule check-lease-after-stall).
 */
function onTimer(state: MembershipState, nowMs: number): MembershipEffect[] {
  const effects = checkLease(state, nowMs);
  if (nowMs < state.nextHeartbeatMs || state.phase === 'stopped') return effects;
  // Poll faster while the active controller is unknown, since other work waits for it.
  const intervalMs = state.active === undefined ? discoveryIntervalMs : state.heartbeatMs;
  state.nextHeartbeatMs =
    nowMs + Math.min(intervalMs, state.heartbeatMs, maxHeartbeatIntervalMs(state));
  if (state.phase === 'unregistered') effects.push(...requestRegistration(state));
  else effects.push({ kind: 'heartbeat', wantsShutdown: state.phase === 'stopping' });
  return effects;
}

/** The heartbeat interval while no active controller is known. Heartbeats may overlap in flight. */
const discoveryIntervalMs = 50;
/** The heartbeat interval during a controlled shutdown. Each heartbeat advances it by one step. */
const shutdownIntervalMs = 100;

function checkLease(state: MembershipState, nowMs: number): MembershipEffect[] {
  const isHeld = holdsLease(state, nowMs);
  const effects: MembershipEffect[] =
    isHeld === state.isLeaseHeld ? [] : [{ kind: 'lease', isHeld }];
  state.isLeaseHeld = isHeld;
  if (state.phase !== 'stopping' || !isLeaseExpired(state, nowMs)) return effects;
  // No controller is left to move leadership. This lets a whole cluster stop without waiting.
  return [...effects, finishStop(state, 'no-controller')];
}

/** Sends one registration at a time, to the active controller if known, otherwise round-robin. */
function requestRegistration(state: MembershipState): MembershipEffect[] {
  if (state.registeringAt !== undefined) return [];
  const at = state.active ?? state.controllers[state.nextController % state.controllers.length];
  if (at === undefined) return [];
  state.nextController++;
  state.registeringAt = at;
  return [{ kind: 'register', at }];
}

function onRegistered(
  state: MembershipState,
  input: Extract<MembershipInput, { kind: 'registered' }>,
): MembershipEffect[] {
  state.registeringAt = undefined;
  // An incarnation keeps its first broker epoch, so ignore a late response (rule broker-epochs-increase).
  if (state.phase !== 'unregistered') return [];
  state.phase = 'registered';
  state.brokerEpoch = input.brokerEpoch;
  state.nextHeartbeatMs = 0;
  const effects: MembershipEffect[] = [
    { kind: 'registered', brokerEpoch: input.brokerEpoch, revision: input.revision },
  ];
  return [...effects, ...setActive(state, input.from)];
}

function onRegistrationFailed(
  state: MembershipState,
  from: NodeId,
  superseded: boolean,
): MembershipEffect[] {
  if (state.registeringAt === from) state.registeringAt = undefined;
  if (superseded) return supersede(state);
  return state.active === from ? setActive(state, undefined) : [];
}

function onHeartbeatResponse(
  state: MembershipState,
  input: Extract<MembershipInput, { kind: 'heartbeat-response' }>,
): MembershipEffect[] {
  const { response, from } = input;
  // A controller of an earlier term may not know yet that it was deposed (rule ignore-older-partition-epochs).
  const isActive = response.isActive && response.term >= state.term;
  const renews = isActive && response.renewsLease;
  // The lease counts from the request, so it ends before the controller's session (rule broker-leases).
  const grant = { fromMs: input.sentMs, revision: response.revision, nowMs: input.nowMs };
  updateLease(state, { from, sessionMs: response.sessionMs }, renews ? grant : undefined);
  state.nextHeartbeatMs = Math.min(
    state.nextHeartbeatMs,
    input.nowMs + maxHeartbeatIntervalMs(state),
  );
  if (!isActive) return state.active === from ? setActive(state, undefined) : [];
  state.term = response.term;
  if (response.wasFenced && !state.isFenced) recordMissedFence(state, response.revision);
  const effects = setActive(state, from);
  effects.push(...checkLease(state, input.nowMs));
  if (response.fenced !== state.isFenced) {
    state.isFenced = response.fenced;
    effects.push({ kind: 'fenced', isFenced: response.fenced });
  }
  if (state.phase !== 'stopping') return effects;
  state.nextHeartbeatMs = Math.min(state.nextHeartbeatMs, input.nowMs + shutdownIntervalMs);
  return response.mayShutDown ? [...effects, finishStop(state)] : effects;
}

/** Redirects requests to the new controller. Only a heartbeat response grants a lease. */
function onBecameActive(
  state: MembershipState,
  controller: NodeId,
  term: Term,
): MembershipEffect[] {
  if (term < state.term) return [];
  if (state.phase === 'unregistered') {
    // Register there next. The response shows whether it really is active.
    state.nextController = Math.max(0, state.controllers.indexOf(controller));
    return [];
  }
  state.term = term;
  return setActive(state, controller);
}

function setActive(state: MembershipState, nodeId: NodeId | undefined): MembershipEffect[] {
  if (state.active === nodeId) return [];
  state.active = nodeId;
  if (nodeId === undefined) state.nextHeartbeatMs = 0;
  return [{ kind: 'active-controller', nodeId }];
}

function onLinkDown(state: MembershipState, controller: NodeId): MembershipEffect[] {
  if (state.registeringAt === controller) state.registeringAt = undefined;
  return state.active === controller ? setActive(state, undefined) : [];
}

function supersede(state: MembershipState): MembershipEffect[] {
  state.phase = 'superseded';
  state.isLeaseHeld = false;
  // Release a shutdown in progress: no controller will approve it for a former incarnation.
  return [{ kind: 'lease', isHeld: false }, { kind: 'superseded' }, { kind: 'may-stop' }];
}

/**
 * Starts a controlled shutdown. An unregistered broker leads nothing, and one with an expired lease
 * has no controller to ask, so both stop at once.
 */
function stop(state: MembershipState, nowMs: number): MembershipEffect[] {
  if (state.phase === 'unregistered') return [finishStop(state)];
  if (isLeaseExpired(state, nowMs)) return [finishStop(state, 'no-controller')];
  state.phase = 'stopping';
  return [{ kind: 'heartbeat', wantsShutdown: true }];
}

function finishStop(state: MembershipState, forcedBy?: ForcedStopReason): MembershipEffect {
  state.phase = 'stopped';
  return forcedBy === undefined ? { kind: 'may-stop' } : { kind: 'may-stop', forcedBy };
}
