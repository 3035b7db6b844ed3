/**
 * Tracks the connection and last activity of each member in one shard. A connection belongs to one
 * member, and a member's newer connection replaces its older one.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { GroupState, PartitionKey } from './core/group-state.ts';
import type { Commit } from './core/offsets.ts';
import { expiredMembers, type Session } from './core/sessions.ts';

/** The coordinator's channel to one member. */
export interface MemberConnection {
  /** The IP address that the member connects from, if known. */
  readonly clientHost?: string | undefined;
  /** Sends the member's full assignment: each partition with the generation that assigned it. */
  assign(generation: number, partitions: ReadonlyMap<PartitionKey, number>): void;
  /** Closes the channel. No error means that the member's leave was committed. */
  end(error: HighwaterError | undefined): void;
}

interface MemberSession extends Session {
  connection: MemberConnection | undefined;
  /** The highest commit sequence number received from the member. */
  sequence: number;
}

/** A longer gap between ticks means that this process stalled, which must not expire members. */
const stallMs = 1_000;
/** A last-seen time at which any session has expired. */
const expiredMs = Number.NEGATIVE_INFINITY;

export class MemberSessions {
  readonly #groups = new Map<string, Map<string, MemberSession>>();
  #lastTickMs: number | undefined;

  connect(group: string, memberId: string, connection: MemberConnection, nowMs: number): void {
    const session = this.#getOrCreate(group, memberId, nowMs);
    const previous = session.connection;
    session.connection = connection;
    session.lastSeenMs = nowMs;
    session.disconnectedMs = undefined;
    if (previous !== connection)
      previous?.end(
        new HighwaterError(
          'CANCELLED',
          'this stream was replaced by a newer stream of the same member',
        ),
      );
  }

  /** Starts a session for a member without a stream: a Kafka member, or one loaded from the log. */
  expect(group: string, memberId: string, nowMs: number): void {
    this.#getOrCreate(group, memberId, nowMs);
  }

  /**
   * Extends the session, unless the member has left and is just heartbeating until its stream ends.
   */
  touch(group: string, memberId: string, nowMs: number): void {
    const session = this.#groups.get(group)?.get(memberId);
    if (session !== undefined && session.lastSeenMs !== expiredMs) session.lastSeenMs = nowMs;
  }

  /** Sets the deadline for releasing revoked partitions, unless one is running. Undefined clears it. */
  awaitRelease(group: string, memberId: string, deadlineMs: number | undefined): void {
    const session = this.#groups.get(group)?.get(memberId);
    if (session === undefined) return;
    session.releaseByMs =
      deadlineMs === undefined ? undefined : (session.releaseByMs ?? deadlineMs);
  }

  /**
   * Rejects a commit that was delayed on an abandoned connection and overtaken by a later commit.
   */
  checkInOrder(group: string, { memberId, sequence }: Commit): void {
    const session = this.#groups.get(group)?.get(memberId);
    if (session === undefined || sequence === undefined) return;
    if (sequence < session.sequence) {
      const text = `commit ${sequence} arrived after the member's later commit ${session.sequence} and was discarded`;
      throw new HighwaterError('STALE_GENERATION', text);
    }
    session.sequence = sequence;
  }

  /** Records that a connection closed. Ignored if the member already has a newer one. */
  disconnect(group: string, memberId: string, connection: MemberConnection, nowMs: number): void {
    const session = this.#groups.get(group)?.get(memberId);
    if (session?.connection !== connection) return;
    session.connection = undefined;
    session.disconnectedMs = nowMs;
  }

  /** Whether the member has never connected to this coordinator. */
  isAwaited(group: string, memberId: string): boolean {
    const session = this.#groups.get(group)?.get(memberId);
    return session?.connection === undefined && session?.disconnectedMs === undefined;
  }

  connectionOf(group: string, memberId: string): MemberConnection | undefined {
    return this.#groups.get(group)?.get(memberId)?.connection;
  }

  /** Makes the session expire at the next check. */
  expireNow(group: string, memberId: string): void {
    const session = this.#groups.get(group)?.get(memberId);
    if (session !== undefined) session.lastSeenMs = expiredMs;
  }

  /** Forgets the member and returns its connection, which the caller must end. */
  remove(group: string, memberId: string): MemberConnection | undefined {
    const members = this.#groups.get(group);
    const connection = members?.get(memberId)?.connection;
    members?.delete(memberId);
    if (members?.size === 0) this.#groups.delete(group);
    return connection;
  }

  /** Returns the expired members by group. Time that this process spent stalled does not count. */
  expired(groups: ReadonlyMap<string, GroupState>, nowMs: number): Map<string, string[]> {
    const gapMs = this.#lastTickMs === undefined ? 0 : nowMs - this.#lastTickMs;
    this.#lastTickMs = nowMs;
    const expired = new Map<string, string[]>();
    for (const [name, members] of this.#groups) {
      if (gapMs > stallMs) for (const session of members.values()) extendSession(session, gapMs);
      const group = groups.get(name);
      const timedOut = group === undefined ? [] : expiredMembers(group, members, nowMs);
      if (timedOut.length > 0) expired.set(name, timedOut);
    }
    return expired;
  }

  /** Ends every stream. */
  close(error: HighwaterError): void {
    const sessions = Array.from(this.#groups.values(), (members) => [...members.values()]).flat();
    this.#groups.clear();
    for (const { connection } of sessions) connection?.end(error);
  }

  #getOrCreate(group: string, memberId: string, nowMs: number): MemberSession {
    let members = this.#groups.get(group);
    if (members === undefined) {
      members = new Map();
      this.#groups.set(group, members);
    }
    let session = members.get(memberId);
    if (session === undefined) {
      session = {
        lastSeenMs: nowMs,
        disconnectedMs: undefined,
        connection: undefined,
        sequence: 0,
      };
      members.set(memberId, session);
    }
    return session;
  }
}

function extendSession(session: MemberSession, gapMs: number): void {
  session.lastSeenMs += gapMs;
  if (session.disconnectedMs !== undefined) session.disconnectedMs += gapMs;
  if (session.releaseByMs !== undefined) session.releaseByMs += gapMs;
}
