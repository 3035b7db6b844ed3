/**
 * Member liveness. A session lasts while messages arrive on the member's stream, however slowly the
 * application processes records. After a failover, every member gets a full session timeout to
 * reconnect. Further failovers do not restart it, because a coordinator stores how long it has waited
 * for each member that it inherited. Time without a coordinator never counts.
 *
 * A closed stream suggests that the process has died, so its member only gets a short grace period.
 * Two kinds of member keep their full timeout: a static member, which may be restarting, and one
 * that was already silent, whose connection the broker's own keepalive may have closed.
 *
 * Kafka's members have no stream. Only their requests count, whatever happens to their connections.
 */
import { limits } from '../../../../proto/model/limits/limits.ts';
import { reconnectMs } from '../../../../proto/model/network/round-trip.ts';
import { currentMembers, type GroupState, type MemberWait } from './group-state.ts';

export interface Session {
  /** When the last message arrived, or when coordinators began to wait for one. */
  lastSeenMs: number;
  /** When the stream closed. Undefined while it is open, or if it was never opened here. */
  disconnectedMs: number | undefined;
  /** The round-trip time of the stream that closed, which extends the time to reconnect. */
  roundTripMs?: number | undefined;
  /** Set while a Kafka member must rejoin or release partitions. Its heartbeats do not extend this. */
  release?: { sinceMs: number; readonly timeoutMs: number } | undefined;
  /** Set for a member that was loaded from the log. */
  readonly inherited?: InheritedWait | undefined;
}

interface InheritedWait {
  readonly loadedMs: number;
  /** When the wait was last stored. */
  storedMs: number;
  /** Whether the member has yet to reach this coordinator. */
  isSilent: boolean;
  /** How late the member was at the load. Undefined once it has been found with nothing to release. */
  lateMs: number | undefined;
}

/** How long a dynamic member has to reconnect after its stream closes. Time for round trips is added. */
export const reconnectGraceMs = 1_200;
/** The shortest silence before a keepalive close. The margin allows for a message crossing a ping. */
const minKeepaliveSilenceMs = limits.rpcKeepaliveTimeoutMs - 1_000;

/** A coordinator that lasts less than `min` does not count, because clients could hardly find it. */
const waitIntervalMs = { min: 400, max: 3_000 };
/** The longest timeout that Kafka's protocol can state. */
const maxWaitMs = 2 ** 31 - 1;

/** When the session expires unless another message arrives. */
export function sessionEndsAt(
  member: { readonly instanceId?: string; readonly sessionTimeoutMs: number },
  session: Session,
): number {
  const end = Math.min(
    session.lastSeenMs + member.sessionTimeoutMs,
    session.release
      ? session.release.sinceMs + session.release.timeoutMs
      : Number.POSITIVE_INFINITY,
  );
  if (session.disconnectedMs === undefined || member.instanceId) return end;
  if (session.disconnectedMs - session.lastSeenMs >= minKeepaliveSilenceMs) return end;
  return Math.min(
    end,
    session.disconnectedMs + reconnectGraceMs + reconnectMs(session.roundTripMs ?? 0),
  );
}

export function expiredMembers(
  group: GroupState,
  sessions: ReadonlyMap<string, Session>,
  nowMs: number,
): string[] {
  const expired: string[] = [];
  for (const member of currentMembers(group).values()) {
    const session = sessions.get(member.memberId);
    if (session !== undefined && sessionEndsAt(member, session) <= nowMs)
      expired.push(member.memberId);
  }
  return expired;
}

/** Continues the session of a member that was loaded from the log. */
export function inheritSession(wait: MemberWait | undefined, nowMs: number): Session {
  return {
    lastSeenMs: nowMs - (wait?.silentMs ?? 0),
    disconnectedMs: undefined,
    inherited: { loadedMs: nowMs, storedMs: nowMs, isSilent: true, lateMs: wait?.lateMs ?? 0 },
  };
}

/** What the next coordinator must know about a session. Undefined if it may start afresh. */
export function currentWait(
  { inherited, lastSeenMs, release }: Session,
  nowMs: number,
): MemberWait | undefined {
  if (inherited === undefined) return undefined;
  const since = (atMs: number): number =>
    Math.min(maxWaitMs, Math.max(0, Math.floor(nowMs - atMs)));
  const silentMs = inherited.isSilent ? since(lastSeenMs) : 0;
  const lateMs =
    release && inherited.lateMs !== undefined ? since(release.sinceMs) : (inherited.lateMs ?? 0);
  return silentMs + lateMs > 0 ? { silentMs, lateMs } : undefined;
}

/**
 * Whether to store a wait again. The intervals grow, so that a short-lived coordinator passes on
 * most of its time, and a long wait costs few writes.
 */
export function isWaitDue({ inherited }: Session, nowMs: number): boolean {
  if (inherited === undefined) return false;
  const { loadedMs, storedMs } = inherited;
  const { min, max } = waitIntervalMs;
  return nowMs - storedMs >= Math.min(max, Math.max(min, (storedMs - loadedMs) / 4));
}
