/**
 * Tracks the connection and last activity of each member in one coordinator. A connection belongs
 * to one member, and a member's newer connection replaces its older one.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { PartitionKey } from '../../../proto/model/ids.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { DecisionWriter } from '../runtime/decision-writer.ts';
import { currentMembers, type GroupRecord, type GroupState } from './core/group-state.ts';
import type { Commit } from './core/offsets.ts';
import {
  currentWait,
  expiredMembers,
  inheritSession,
  isWaitDue,
  type Session,
} from './core/sessions.ts';

/** The coordinator's channel to one member. */
export interface MemberConnection {
  /** The IP address that the member connects from, if known. */
  readonly clientHost?: string | undefined;
  /** The round trip to the member, or 0 if it is unknown. */
  roundTripMs?(): number;
  /** Sends the member's full assignment: each partition with the generation that assigned it. */
  assign(generation: number, partitions: ReadonlyMap<PartitionKey, number>): void;
  /** Closes the channel. No error means that the member's leave was committed. */
  end(error: HighwaterError | undefined): void;
}

interface SessionHost {
  readonly groups: ReadonlyMap<string, GroupState>;
  readonly clock: Clock;
  readonly writer: Pick<DecisionWriter<GroupRecord>, 'isWritable' | 'isBusy'>;
  write(record: GroupRecord): void;
}

interface MemberSession extends Session {
  connection: MemberConnection | undefined;
  /** The highest commit sequence number received from the member. */
  sequence: number;
  /** When the newest connection on which a Kafka member has committed was accepted. */
  connectedMs: number;
}

/** A longer gap between checks means that this process stalled, which must not expire members. */
const stallMs = 1_000;
/** A last-seen time at which any session has expired. */
const expiredMs = Number.NEGATIVE_INFINITY;

export class MemberSessions {
  readonly #host: SessionHost;
  readonly #groups = new Map<string, Map<string, MemberSession>>();
  #lastCheckMs: number | undefined;

  constructor(host: SessionHost) {
    this.#host = host;
  }

  /** Starts the sessions of the members in the log, where earlier coordinators left them. */
  onLoaded(): void {
    const nowMs = this.#host.clock.now();
    for (const state of this.#host.groups.values())
      for (const memberId of currentMembers(state).keys())
        Object.assign(
          this.#getOrCreate(state.group, memberId),
          inheritSession(state.waits.get(memberId), nowMs),
        );
  }

  connect(group: string, memberId: string, connection: MemberConnection): void {
    const session = this.#getOrCreate(group, memberId);
    const previous = session.connection;
    session.connection = connection;
    this.#markSeen(group, memberId, session);
    session.disconnectedMs = undefined;
    if (previous !== connection)
      previous?.end(
        new HighwaterError(
          'CANCELLED',
          'this stream was replaced by a newer stream of the same member',
        ),
      );
  }

  /** Starts a session for a member that has no stream. */
  expect(group: string, memberId: string): void {
    this.#getOrCreate(group, memberId);
  }

  /**
   * Extends the session, unless the member has left and is just heartbeating until its stream ends.
   */
  touch(group: string, memberId: string): void {
    const session = this.#groups.get(group)?.get(memberId);
    if (session !== undefined && session.lastSeenMs !== expiredMs)
      this.#markSeen(group, memberId, session);
  }

  /** Starts the timeout for rejoining or releasing partitions, unless it is running. Undefined stops it. */
  awaitRelease(group: string, memberId: string, timeoutMs: number | undefined): void {
    const session = this.#groups.get(group)?.get(memberId);
    if (session === undefined) return;
    const { inherited, release } = session;
    const sinceMs = release?.sinceMs ?? this.#host.clock.now() - (inherited?.lateMs ?? 0);
    session.release = timeoutMs === undefined ? undefined : { sinceMs, timeoutMs };
    if (timeoutMs !== undefined || inherited?.lateMs === undefined) return;
    inherited.lateMs = undefined;
    this.#storeWait(group, memberId, session);
  }

  /**
   * Rejects a commit that was delayed on an abandoned connection and overtaken by a later commit.
   * After STALE_CONNECTION, the listener must close the connection.
   */
  checkInOrder(group: string, commit: Commit): void {
    const session = this.#groups.get(group)?.get(commit.memberId);
    if (session === undefined) return;
    const { sequence = session.sequence, connectedMs = session.connectedMs } = commit;
    if (connectedMs < session.connectedMs) {
      const text = `a member of group "${group}" sent this commit on an old connection, and has since committed on a newer one; retry on the newer connection`;
      throw new HighwaterError('STALE_CONNECTION', text);
    }
    if (sequence < session.sequence) {
      const text = `commit ${sequence} arrived after the member's later commit ${session.sequence} and was discarded`;
      throw new HighwaterError('STALE_GENERATION', text);
    }
    session.sequence = sequence;
    session.connectedMs = connectedMs;
  }

  /** Records that a connection closed. Ignored if the member already has a newer one. */
  disconnect(group: string, memberId: string, connection: MemberConnection): void {
    const session = this.#groups.get(group)?.get(memberId);
    if (session?.connection !== connection) return;
    session.connection = undefined;
    session.disconnectedMs = this.#host.clock.now();
    session.roundTripMs = connection.roundTripMs?.();
  }

  /** Whether the member was loaded from the log and has not reached this coordinator. */
  isAwaited(group: string, memberId: string): boolean {
    const session = this.#groups.get(group)?.get(memberId);
    return session?.inherited?.isSilent === true;
  }

  connectionOf(group: string, memberId: string): MemberConnection | undefined {
    return this.#groups.get(group)?.get(memberId)?.connection;
  }

  /** Makes the session expire at the next check. */
  expireNow(group: string, memberId: string): void {
    const session = this.#groups.get(group)?.get(memberId);
    if (session !== undefined) session.lastSeenMs = expiredMs;
  }

  /** Forgets a member whose removal is about to be written. The caller must end its connection. */
  remove(group: string, memberId: string): MemberConnection | undefined {
    const members = this.#groups.get(group);
    const connection = members?.get(memberId)?.connection;
    this.#removeWait(group, memberId);
    members?.delete(memberId);
    if (members?.size === 0) this.#groups.delete(group);
    return connection;
  }

  /** Returns the groups with expired members. Time that this process spent stalled does not count. */
  expired(): string[] {
    const nowMs = this.#host.clock.now();
    const gapMs = this.#lastCheckMs === undefined ? 0 : nowMs - this.#lastCheckMs;
    this.#lastCheckMs = nowMs;
    const expired: string[] = [];
    for (const [name, members] of this.#groups) {
      if (gapMs > stallMs) for (const session of members.values()) extendSession(session, gapMs);
      if (this.expiredIn(name).length > 0) expired.push(name);
    }
    return expired;
  }

  /** The members that had expired at the last call of `expired`, and have not been heard from since. */
  expiredIn(name: string, atMs = this.#lastCheckMs ?? expiredMs): string[] {
    const group = this.#host.groups.get(name);
    const members = this.#groups.get(name);
    return group && members ? expiredMembers(group, members, atMs) : [];
  }

  /** The members that have expired by now. Empty if this process has stalled since `expired` last ran. */
  overdueIn(name: string): string[] {
    const nowMs = this.#host.clock.now();
    return nowMs - (this.#lastCheckMs ?? expiredMs) > stallMs ? [] : this.expiredIn(name, nowMs);
  }

  /** Stores how long inherited members have kept this coordinator waiting. Call it after `expired`. */
  storeWaits(): void {
    const { clock, writer } = this.#host;
    const nowMs = clock.now();
    for (const [group, members] of this.#groups)
      for (const [memberId, session] of members)
        if (isWaitDue(session, nowMs) && !writer.isBusy) this.#storeWait(group, memberId, session);
  }

  /** Ends every stream. */
  close(error: HighwaterError): void {
    const sessions = Array.from(this.#groups.values(), (members) => [...members.values()]).flat();
    this.#groups.clear();
    for (const { connection } of sessions) connection?.end(error);
  }

  #markSeen(group: string, memberId: string, session: Session): void {
    session.lastSeenMs = this.#host.clock.now();
    if (session.inherited?.isSilent !== true) return;
    session.inherited.isSilent = false;
    this.#storeWait(group, memberId, session);
  }

  #storeWait(group: string, memberId: string, session: Session): void {
    const host = this.#host;
    const wait = currentWait(session, host.clock.now());
    if (session.inherited === undefined || !host.writer.isWritable) return;
    session.inherited.storedMs = host.clock.now();
    if (wait === undefined) this.#removeWait(group, memberId);
    else host.write({ kind: 'wait', group, memberId, wait });
  }

  #removeWait(group: string, memberId: string): void {
    if (this.#host.groups.get(group)?.waits.has(memberId))
      this.#host.write({ kind: 'wait-removed', group, memberId });
  }

  #getOrCreate(group: string, memberId: string): MemberSession {
    const members = this.#groups.getOrInsertComputed(group, () => new Map());
    return members.getOrInsertComputed(memberId, () => ({
      lastSeenMs: this.#host.clock.now(),
      disconnectedMs: undefined,
      connection: undefined,
      sequence: 0,
      connectedMs: Number.NEGATIVE_INFINITY,
    }));
  }
}

function extendSession(session: MemberSession, gapMs: number): void {
  session.lastSeenMs += gapMs;
  if (session.disconnectedMs !== undefined) session.disconnectedMs += gapMs;
  if (session.release !== undefined) session.release.sinceMs += gapMs;
}
