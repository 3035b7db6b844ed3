/**
 * Member liveness. A session lasts while messages arrive on the member's stream, however slowly the
 * application processes records. Sessions are not persisted: after a failover, every member gets a
 * full session timeout to reconnect.
 *
 * A closed stream suggests that the process has died, so its member only gets a short grace period.
 * Two kinds of member keep their full timeout: a static member, which may be restarting, and one
 * that was already silent, whose connection the broker's own keepalive may have closed.
 *
 * Kafka's members have no stream. Only their requests count, whatever happens to their connections.
 */
import { limits } from '../../../../proto/model/limits.ts';
import { type GroupState, groupType } from './group-state.ts';

export interface Session {
  /** When the last message arrived, or when this coordinator loaded the member. */
  lastSeenMs: number;
  /** When the stream closed. Undefined while it is open, or if it was never opened here. */
  disconnectedMs: number | undefined;
  /** When a KIP-848 member is removed, despite its heartbeats, unless it releases what was revoked. */
  releaseByMs?: number | undefined;
}

/** How long a dynamic member has to reconnect after its stream closes. */
export const reconnectGraceMs = 1_200;
/**
 * The shortest silence before a keepalive close. The margin allows for a message crossing a ping.
 */
const minKeepaliveSilenceMs = limits.rpcKeepaliveTimeoutMs - 1_000;

/** When the session expires unless another message arrives. */
export function sessionEndsAt(
  member: { readonly instanceId?: string; readonly sessionTimeoutMs: number },
  session: Session,
): number {
  const end = Math.min(
    session.lastSeenMs + member.sessionTimeoutMs,
    session.releaseByMs ?? Number.POSITIVE_INFINITY,
  );
  if (session.disconnectedMs === undefined || member.instanceId) return end;
  if (session.disconnectedMs - session.lastSeenMs >= minKeepaliveSilenceMs) return end;
  return Math.min(end, session.disconnectedMs + reconnectGraceMs);
}

export function expiredMembers(
  group: GroupState,
  sessions: ReadonlyMap<string, Session>,
  nowMs: number,
): string[] {
  const expired: string[] = [];
  const byType = {
    consumer: group.members,
    classic: group.classicMembers,
    share: group.shareMembers,
  };
  for (const member of byType[groupType(group)].values()) {
    const session = sessions.get(member.memberId);
    if (session !== undefined && sessionEndsAt(member, session) <= nowMs)
      expired.push(member.memberId);
  }
  return expired;
}
