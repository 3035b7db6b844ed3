/**
 * How long a broker may take itself for registered without hearing of it (rule 6.7).
 *
 * Whichever controller is active next ends the session by its own setting, which may be shorter than this
 * broker's: settings are changed node by node. So the shortest that any of them has told is what counts, for
 * the lease and for the pace of the heartbeats that renew it.
 *
 * While it had none, its partitions may have got other leaders. So a lease that had run out is held again only
 * once the metadata is applied on which it was granted: the answer to a heartbeat may be a second ahead of that.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Revision, revision } from '../../../proto/model/offset.ts';
import type { MembershipRules } from './rules.ts';

export interface LeaseState {
  /** Of the own settings. */
  readonly sessionMs: number;
  /** How long a session lasts by the word of each controller. */
  readonly sessionsMs: Map<NodeId, number>;
  /** Monotonic time from which the lease counts; undefined before the first grant. */
  leaseFromMs: number | undefined;
  /** Monotonic time at which the lease ends; 0 before the first grant. */
  leaseUntilMs: number;
  /** What the controller had committed when it granted the lease last after a gap. */
  grantedAt: Revision;
  /** How far the replicas of this broker know the metadata. */
  applied: Revision;
  readonly rules: MembershipRules;
}

/** Heartbeats in one session: some may be lost or late. */
const heartbeatsMin = 4;

/** Of a broker that has just started. */
export function noLease(): Omit<LeaseState, 'sessionMs' | 'rules'> {
  const none = revision(0);
  return {
    sessionsMs: new Map(),
    leaseFromMs: undefined,
    leaseUntilMs: 0,
    grantedAt: none,
    applied: none,
  };
}

/** An answer that renews the lease as of `fromMs`, decided at a revision and heard at `nowMs`. */
interface Grant {
  readonly fromMs: number;
  readonly revision: Revision;
  readonly nowMs: number;
}

/** A controller says how long its sessions last, and may renew the lease. */
export function hearSession(
  state: LeaseState,
  told: { readonly from: NodeId; readonly sessionMs: number },
  grant: Grant | undefined,
): void {
  state.sessionsMs.set(told.from, told.sessionMs);
  if (grant !== undefined) {
    if (grant.nowMs >= state.leaseUntilMs) state.grantedAt = grant.revision;
    state.leaseFromMs = Math.max(state.leaseFromMs ?? 0, grant.fromMs);
  }
  if (state.leaseFromMs === undefined) return;
  const untilMs = state.leaseFromMs + shortest(state);
  // Only a grant makes it longer: the shorter session may have ended already.
  if (grant !== undefined || untilMs < state.leaseUntilMs) state.leaseUntilMs = untilMs;
}

/** A broken connection has ended the session ahead of the lease, until that revision: it is a gap like any other. */
export function hearMissedFence(state: LeaseState, endedAt: Revision): void {
  if (endedAt > state.grantedAt) state.grantedAt = endedAt;
}

export function holdsLease(state: LeaseState, nowMs: number): boolean {
  const isAbreast = state.applied >= state.grantedAt || !state.rules.leaseAwaitsMetadata;
  return nowMs < state.leaseUntilMs && isAbreast;
}

/** No controller renews it. Not so where it only awaits the metadata: that broker is heard. */
export function hasRunOut({ leaseUntilMs }: LeaseState, nowMs: number): boolean {
  return leaseUntilMs > 0 && nowMs >= leaseUntilMs;
}

/** Who is no controller any more ends no session. */
export function forgetSessions(state: LeaseState, controllers: readonly NodeId[]): void {
  for (const nodeId of state.sessionsMs.keys())
    if (!controllers.includes(nodeId)) state.sessionsMs.delete(nodeId);
}

/** The longest time between two heartbeats. */
export function heartbeatMsMax(state: LeaseState): number {
  return shortest(state) / heartbeatsMin;
}

function shortest({ sessionMs, sessionsMs }: LeaseState): number {
  return Math.min(sessionMs, ...sessionsMs.values());
}
