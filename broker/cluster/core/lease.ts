/**
 * The broker lease: how long a broker may assume that it has not been fenced (rule broker-leases).
 *
 * The next active controller expires sessions by its own timeout, which may be shorter than this
 * broker's during a rolling change of settings. The shortest timeout that any controller has
 * reported therefore sets both the lease duration and the heartbeat rate.
 *
 * While a broker has no lease, its partitions may get new leaders. After a gap, the lease counts
 * only once the broker has applied the metadata revision at which it was granted, because a
 * heartbeat response can arrive well before that metadata.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Revision, revision } from '../../../proto/model/offset.ts';

export interface LeaseState {
  /** The session timeout in this broker's settings. */
  readonly sessionMs: number;
  /** The session timeout that each controller has reported. */
  readonly sessionsMs: Map<NodeId, number>;
  /** Monotonic time from which the lease counts; undefined before the first grant. */
  leaseFromMs: number | undefined;
  /** Monotonic time at which the lease ends; 0 before the first grant. */
  leaseUntilMs: number;
  /** The committed revision at which the lease was last granted after a gap. */
  grantedAt: Revision;
  /** The revision that this broker's replicas have applied. */
  applied: Revision;
}

/** Several heartbeats fit in a session, so that some may be lost or late. */
const minHeartbeatsPerSession = 4;

/** The state of a broker that has just started. */
export function noLease(): Omit<LeaseState, 'sessionMs'> {
  const none = revision(0);
  return {
    sessionsMs: new Map(),
    leaseFromMs: undefined,
    leaseUntilMs: 0,
    grantedAt: none,
    applied: none,
  };
}

/** A renewal that counts from `fromMs`, was decided at `revision` and arrived at `nowMs`. */
interface Grant {
  readonly fromMs: number;
  readonly revision: Revision;
  readonly nowMs: number;
}

/** Records a controller's session timeout and, with a `grant`, renews the lease. */
export function updateLease(
  state: LeaseState,
  reported: { readonly from: NodeId; readonly sessionMs: number },
  grant: Grant | undefined,
): void {
  state.sessionsMs.set(reported.from, reported.sessionMs);
  if (grant !== undefined) {
    if (grant.nowMs >= state.leaseUntilMs) state.grantedAt = grant.revision;
    state.leaseFromMs = Math.max(state.leaseFromMs ?? 0, grant.fromMs);
  }
  if (state.leaseFromMs === undefined) return;
  const untilMs = state.leaseFromMs + shortestSessionMs(state);
  // Only a grant may extend the lease: under the shorter timeout, the session may be over.
  if (grant !== undefined || untilMs < state.leaseUntilMs) state.leaseUntilMs = untilMs;
}

/**
 * Records that a broken connection got the broker fenced while its lease was still running. This is
 * treated like any other gap.
 */
export function recordMissedFence(state: LeaseState, endedAt: Revision): void {
  if (endedAt > state.grantedAt) state.grantedAt = endedAt;
}

export function holdsLease(state: LeaseState, nowMs: number): boolean {
  const hasMetadata = state.applied >= state.grantedAt;
  return nowMs < state.leaseUntilMs && hasMetadata;
}

/** True if no controller renewed the lease in time; false if it only waits for metadata. */
export function isLeaseExpired({ leaseUntilMs }: LeaseState, nowMs: number): boolean {
  return leaseUntilMs > 0 && nowMs >= leaseUntilMs;
}

/** Forgets the timeouts of nodes that are no longer controllers. */
export function forgetSessions(state: LeaseState, controllers: readonly NodeId[]): void {
  for (const nodeId of state.sessionsMs.keys())
    if (!controllers.includes(nodeId)) state.sessionsMs.delete(nodeId);
}

/** The longest time between two heartbeats. */
export function maxHeartbeatIntervalMs(state: LeaseState): number {
  return shortestSessionMs(state) / minHeartbeatsPerSession;
}

function shortestSessionMs({ sessionMs, sessionsMs }: LeaseState): number {
  return Math.min(sessionMs, ...sessionsMs.values());
}
