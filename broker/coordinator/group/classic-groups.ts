/**
 * Drives the classic groups of one shard. It holds what a failover may lose: the requests that wait
 * for a rebalance, and the timers. Clients repeat those requests at the next coordinator.
 */

import type { HighwaterError } from '../../../proto/model/errors.ts';
import {
  addedBytes,
  type ClassicJoin,
  type ClassicSender,
  type ClassicSync,
  checkClassicSender,
  classicHead,
  decideClassicJoin,
  decideClassicRemoval,
  decideGeneration,
  decideSync,
  lateMembers,
  limitShardBytes,
  phaseTimeoutMs,
  rebalanceInProgress,
  storedBytes,
} from './core/classic.ts';
import {
  type ClassicHead,
  type ClassicMember,
  emptyGroup,
  type GroupState,
} from './core/group-state.ts';
import {
  type Decided,
  instanceFenced,
  type Rejection,
  toError,
  unknownMember,
} from './core/membership.ts';
import type { GroupHost } from './group-host.ts';
import { MemberSessions } from './member-sessions.ts';

/** A generation as one member sees it. */
export interface ClassicView extends Omit<ClassicHead, 'phase'> {
  readonly generation: number;
  readonly memberId: string;
  /** Whether this generation has its assignment. Only then is `assignment` current. */
  readonly isAssigned: boolean;
  readonly assignment: Buffer;
  /** Empty except for the leader. */
  readonly members: readonly ClassicMember[];
}

interface Waiter {
  readonly resolve: (view: ClassicView) => void;
  readonly reject: (error: HighwaterError) => void;
}

/** One phase of a rebalance. It has at most one waiting request per member. */
interface Barrier {
  readonly phase: ClassicHead['phase'];
  /** The phase lasts until this time even if every member has arrived. */
  readonly earliestEndMs: number;
  readonly deadlineMs: number;
  readonly waiters: Map<string, Waiter>;
}

/** An issued ID is normally used within a round trip. A client whose ID was evicted asks again. */
const maxIssuedIds = 4_096;
/**
 * How long an empty group waits after its first member joins. Members that start together then share
 * one rebalance, and the leader has time to load its topics' metadata. Without that, kafka-python
 * assigns no partitions and can stall in the rebalance that follows.
 */
const initialDelayMs = 500;

export class ClassicGroups {
  readonly #host: GroupHost;
  readonly #sessions = new MemberSessions();
  readonly #barriers = new Map<string, Barrier>();
  /** Member IDs that were issued but have not joined yet, oldest first. */
  readonly #issuedIds = new Set<string>();
  /** The metadata and assignments of all members. */
  #bytes = 0;

  constructor(host: GroupHost) {
    this.#host = host;
  }

  /** Lets `memberId` join later. A client that knows its ID can retry without adding members (KIP-394). */
  issueId(group: string, memberId: string): void {
    this.#host.open(group);
    this.#issuedIds.add(memberId);
    const [oldest = ''] = this.#issuedIds;
    if (this.#issuedIds.size > maxIssuedIds) this.#issuedIds.delete(oldest);
  }

  /** Resolves when the member's generation has begun, which can take the rebalance timeout. */
  async join(group: string, request: ClassicJoin): Promise<ClassicView> {
    const { memberId } = request;
    const state = this.#host.open(group);
    this.#host.checkGroupLimit(group);
    const isNew = request.isNew || this.#issuedIds.has(memberId);
    const decision = limitShardBytes(
      state,
      decideClassicJoin(state, { ...request, isNew }),
      this.#bytes,
    );
    if (decision.kind === 'rejected') return this.#reject(decision);
    // A member that retries while the log is blocked sends no heartbeats, but is alive.
    this.touch(group, memberId);
    this.#host.writer.checkWritable();
    this.#issuedIds.delete(memberId);
    if (isNew) this.#host.log('member-joined', state, [memberId]);
    this.#sessions.expect(group, memberId, this.#host.clock.now());
    this.#apply(group, decision, instanceFenced);
    const view = this.#waitOut('joining', group, memberId);
    this.#advance(group);
    return view;
  }

  /** Resolves when the leader's assignment is committed. */
  async sync(group: string, request: ClassicSync): Promise<ClassicView> {
    const state = this.#host.open(group);
    const decision = limitShardBytes(state, decideSync(state, request), this.#bytes);
    if (decision.kind === 'rejected') return this.#reject(decision);
    this.#host.writer.checkWritable();
    this.#apply(group, decision);
    return this.#waitOut('syncing', group, request.memberId);
  }

  /** Extends the member's session. Fails with REBALANCE_IN_PROGRESS if the member must rejoin. */
  async heartbeat(group: string, sender: ClassicSender): Promise<void> {
    const state = this.#host.open(group);
    const rejection = checkClassicSender(state, sender);
    if (rejection !== undefined) return this.#reject(rejection);
    this.touch(group, sender.memberId);
    if (classicHead(state).phase === 'joining') return this.#reject(rebalanceInProgress);
    return new Promise((resolve, reject) =>
      this.#host.writer.confirmLeadership((error) => (error ? reject(error) : resolve())),
    );
  }

  touch(group: string, memberId: string): void {
    this.#sessions.touch(group, memberId, this.#host.clock.now());
  }

  /** Removes members of the group. The caller has checked that the log is writable. */
  remove(group: string, members: readonly string[], event: Parameters<GroupHost['log']>[0]): void {
    if (members.length === 0) return;
    const state = this.#state(group);
    this.#host.log(event, state, members);
    this.#apply(group, decideClassicRemoval(state, new Set(members)));
    this.#advance(group);
  }

  /** Expires sessions, initial delays and rebalance phases. */
  tick(): void {
    const { groups, clock, writer } = this.#host;
    // A client cannot heartbeat while its request waits.
    for (const [group, { waiters }] of this.#barriers)
      for (const memberId of waiters.keys()) this.touch(group, memberId);
    for (const [group, members] of this.#sessions.expired(groups, clock.now()))
      if (writer.isWritable) this.remove(group, members, 'member-expired');
    for (const [group, { deadlineMs, waiters }] of [...this.#barriers]) {
      if (!writer.isWritable) continue;
      const isOverdue = clock.now() >= deadlineMs;
      if (isOverdue) this.remove(group, lateMembers(this.#state(group), waiters), 'member-late');
      if (this.#barriers.get(group)?.waiters === waiters) this.#advance(group, isOverdue);
    }
  }

  /** Restarts every session and unfinished phase with its full timeout. */
  onLoaded(): void {
    for (const { group, classicMembers } of this.#host.groups.values()) {
      for (const member of classicMembers.values()) {
        this.#sessions.expect(group, member.memberId, this.#host.clock.now());
        this.#bytes += storedBytes(group, member);
      }
      this.#followPhase(group);
    }
  }

  close(error: HighwaterError): void {
    for (const { waiters } of this.#barriers.values())
      for (const { reject } of waiters.values()) reject(error);
    this.#barriers.clear();
  }

  #advance(group: string, isOverdue = false): void {
    const barrier = this.#barriers.get(group);
    if (barrier !== undefined && this.#host.clock.now() >= barrier.earliestEndMs)
      this.#apply(group, decideGeneration(this.#state(group), barrier.waiters, isOverdue));
  }

  /** Writes a decision. The waiting requests of members that it removes fail with `removal`. */
  #apply(group: string, { records }: Decided, removal = unknownMember): void {
    if (records.length === 0) return;
    this.#bytes += addedBytes(this.#state(group), records);
    // Responses wait for the commit themselves.
    this.#host.write(records, () => undefined);
    const waiters = this.#barriers.get(group)?.waiters;
    for (const record of records) {
      if (record.kind !== 'member-removed') continue;
      this.#sessions.remove(group, record.memberId);
      const waiter = waiters?.get(record.memberId);
      waiters?.delete(record.memberId);
      if (waiter !== undefined) this.#reject(removal).catch(waiter.reject);
    }
    this.#followPhase(group);
  }

  /** After a change of phase, responds to the requests that waited and starts the next timeout. */
  #followPhase(group: string): void {
    const state = this.#state(group);
    const { phase, leader } = classicHead(state);
    const previous = this.#barriers.get(group);
    if (previous?.phase === phase) return;
    const nowMs = this.#host.clock.now();
    const deadlineMs = nowMs + phaseTimeoutMs(state);
    // Only a group that was empty has no leader.
    const earliestEndMs = Math.min(deadlineMs, nowMs + (leader === '' ? initialDelayMs : 0));
    if (phase === 'stable') this.#barriers.delete(group);
    else this.#barriers.set(group, { phase, earliestEndMs, deadlineMs, waiters: new Map() });
    for (const [memberId, { resolve, reject }] of previous?.waiters ?? []) {
      const response =
        phase === 'joining' ? this.#reject(rebalanceInProgress) : this.#respond(group, memberId);
      response.then(resolve, reject);
    }
  }

  /** Responds to a member as soon as the group is not in `phase`. */
  #waitOut(phase: Barrier['phase'], group: string, memberId: string): Promise<ClassicView> {
    const barrier = this.#barriers.get(group);
    if (barrier?.phase !== phase) return this.#respond(group, memberId);
    barrier.waiters.get(memberId)?.reject(toError(rebalanceInProgress));
    return new Promise((resolve, reject) => barrier.waiters.set(memberId, { resolve, reject }));
  }

  async #respond(group: string, memberId: string): Promise<ClassicView> {
    const state = this.#state(group);
    const { phase, ...head } = classicHead(state);
    const view = {
      ...head,
      generation: state.generation,
      memberId,
      isAssigned: phase === 'stable',
      assignment: state.classicMembers.get(memberId)?.assignment ?? Buffer.alloc(0),
      members: memberId === head.leader ? [...state.classicMembers.values()] : [],
    };
    this.touch(group, memberId);
    await this.#host.committed();
    return view;
  }

  /** A rejection reveals state too, so it waits for that state to be committed. */
  async #reject(rejection: Rejection): Promise<never> {
    await this.#host.committed();
    throw toError(rejection);
  }

  #state(group: string): GroupState {
    return this.#host.groups.get(group) ?? emptyGroup(group);
  }
}
