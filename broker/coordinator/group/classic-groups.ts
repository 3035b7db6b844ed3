/**
 * Drives the classic groups of one coordinator. It holds what a failover may lose: the requests
 * that wait for a rebalance, and the timers. Clients repeat those requests at the next coordinator.
 */

import type { HighwaterError } from '../../../proto/model/errors.ts';
import { type Steps } from '../../../proto/model/primitives/steps.ts';
import {
  type ClassicJoin,
  type ClassicSync,
  classicHead,
  decideClassicJoin,
  decideClassicRemoval,
  decideGeneration,
  decideSync,
  lateMembers,
  phaseTimeoutMs,
  rebalanceInProgress,
} from './core/classic.ts';
import {
  type ClassicHead,
  type ClassicMember,
  emptyGroup,
  type GroupState,
} from './core/group-state.ts';
import { type Decided, instanceFenced, toError, unknownMember } from './core/membership.ts';
import type { GroupHost } from './group-host.ts';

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

export class ClassicGroups {
  readonly #host: GroupHost;
  readonly #initialDelayMs: number;
  readonly #barriers = new Map<string, Barrier>();

  constructor(host: GroupHost, initialDelayMs: number) {
    this.#host = host;
    this.#initialDelayMs = initialDelayMs;
  }

  /** Resolves when the member's generation has begun, which can take the rebalance timeout. */
  async join(group: string, request: ClassicJoin, principal?: string): Promise<ClassicView> {
    const { memberId, isNew } = request;
    const state = this.#host.open(group);
    const decision = decideClassicJoin(state, request);
    if (decision.kind === 'rejected') return this.#host.reject(decision);
    // A member that retries while the log is blocked sends no heartbeats, but is alive.
    this.#markArrived(group, memberId);
    this.#host.writer.checkWritable();
    this.#host.charge(group, decision.records, principal);
    if (isNew) this.#host.log('member-joined', state, [memberId]);
    this.#host.sessions.expect(group, memberId);
    this.#apply(group, decision, instanceFenced);
    const view = this.#waitOut('joining', group, memberId);
    this.#advance(group);
    return view;
  }

  /** Resolves when the leader's assignment is committed. */
  async sync(group: string, request: ClassicSync, principal?: string): Promise<ClassicView> {
    const state = this.#host.open(group);
    const decision = decideSync(state, request);
    if (decision.kind === 'rejected') return this.#host.reject(decision);
    this.#host.writer.checkWritable();
    this.#host.charge(group, decision.records, principal);
    this.#apply(group, decision);
    return this.#waitOut('syncing', group, request.memberId);
  }

  /** Writes an upgrade, which interrupts the requests that wait for a classic rebalance. */
  upgrade(group: string, decision: Decided): void {
    if (decision.records.length === 0) return;
    for (const { reject } of this.#barriers.get(group)?.waiters.values() ?? [])
      reject(toError(rebalanceInProgress));
    this.#barriers.delete(group);
    this.#host.log('group-upgraded', this.#state(group), []);
    this.#apply(group, decision);
  }

  /** Writes a downgrade, unless the group's owner has no room for it. */
  downgrade(group: string, decision: Decided): void {
    const state = this.#state(group);
    if (!this.#host.quota.fits(state, decision.records)) return;
    this.#host.log('group-downgraded', state, []);
    this.#apply(group, decision);
  }

  /** Removes members of the group. The caller has checked that the log is writable. */
  remove(group: string, members: readonly string[], event: Parameters<GroupHost['log']>[0]): void {
    if (members.length === 0) return;
    const state = this.#state(group);
    this.#host.log(event, state, members);
    this.#apply(group, decideClassicRemoval(state, new Set(members)));
    this.#advance(group);
  }

  /** Extends the sessions of members whose request waits, because they cannot heartbeat meanwhile. */
  touchWaiting(): void {
    for (const [group, { waiters }] of this.#barriers)
      for (const memberId of waiters.keys()) this.#markArrived(group, memberId);
  }

  /** Expires initial delays and rebalance phases. */
  *expirePhases(): Steps {
    const { clock, writer } = this.#host;
    for (const [group, barrier] of [...this.#barriers]) {
      yield 1 + barrier.waiters.size;
      if (!writer.isWritable || this.#barriers.get(group) !== barrier) continue;
      const { deadlineMs, waiters } = barrier;
      const isOverdue = clock.now() >= deadlineMs;
      if (isOverdue) this.remove(group, lateMembers(this.#state(group), waiters), 'member-late');
      if (this.#barriers.get(group)?.waiters === waiters) this.#advance(group, isOverdue);
    }
  }

  /** Restarts every unfinished phase with its full timeout, since members must repeat their requests. */
  onLoaded(): void {
    for (const group of this.#host.groups.keys()) this.#followPhase(group);
  }

  close(error: HighwaterError): void {
    for (const { waiters } of this.#barriers.values())
      for (const { reject } of waiters.values()) reject(error);
    this.#barriers.clear();
  }

  /** A member whose request is at the barrier is neither silent nor late. */
  #markArrived(group: string, memberId: string): void {
    this.#host.sessions.touch(group, memberId);
    this.#host.sessions.awaitRelease(group, memberId, undefined);
  }

  #advance(group: string, isOverdue = false): void {
    const barrier = this.#barriers.get(group);
    if (barrier !== undefined && this.#host.clock.now() >= barrier.earliestEndMs)
      this.#apply(group, decideGeneration(this.#state(group), barrier.waiters, isOverdue));
  }

  /** Writes a decision. The waiting requests of members that it removes fail with `removal`. */
  #apply(group: string, { records }: Decided, removal = unknownMember): void {
    if (records.length === 0) return;
    const removed = records.filter((record) => record.kind === 'member-removed');
    for (const { memberId } of removed) this.#host.sessions.remove(group, memberId);
    // Responses wait for the commit themselves.
    this.#host.write(records, () => undefined);
    const waiters = this.#barriers.get(group)?.waiters;
    for (const record of removed) {
      const waiter = waiters?.get(record.memberId);
      waiters?.delete(record.memberId);
      if (waiter !== undefined) this.#host.reject(removal).catch(waiter.reject);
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
    const earliestEndMs = Math.min(deadlineMs, nowMs + (leader === '' ? this.#initialDelayMs : 0));
    if (phase === 'stable') this.#barriers.delete(group);
    else this.#barriers.set(group, { phase, earliestEndMs, deadlineMs, waiters: new Map() });
    for (const [memberId, { resolve, reject }] of previous?.waiters ?? []) {
      const response =
        phase === 'joining'
          ? this.#host.reject(rebalanceInProgress)
          : this.#respond(group, memberId);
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
    this.#markArrived(group, memberId);
    await this.#host.committed();
    return view;
  }

  #state(group: string): GroupState {
    return this.#host.groups.get(group) ?? emptyGroup(group);
  }
}
