/** Describes one replica and, on a leader, its followers. Nothing here affects replication. */

import type { PartitionState } from '../../proto/metadata/records.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { type LeaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { hasCopiedBacklog } from './core/follower.ts';
import { behindSinceMs } from './core/lag.ts';
import { isBelowMinIsr } from './core/metadata.ts';
import { waitsToLead } from './core/roles.ts';
import { isFallingBack } from './core/semi-sync.ts';
import type { ReplicaState } from './core/state.ts';
import { storedBy } from './core/waiters.ts';

export interface ReplicaProgress {
  readonly nodeId: NodeId;
  readonly logEndOffset: Offset;
  readonly storedEnd: Offset;
  readonly highWatermark: Offset;
  /** 0 for a replica that has stored everything; otherwise undefined until it is measured. */
  readonly lagBytes?: number | undefined;
  readonly lagMs: number;
}

export interface FollowerLag {
  readonly nodeId: NodeId;
  /** The first offset that the follower has not stored. */
  readonly from: Offset;
  readonly records: number;
  readonly ms: number;
}

/** The state of the partition when a reassignment added a replica. */
interface Addition {
  /** Until the new replica connects, its lag counts from this time. */
  readonly atMs: number;
  /**
   * Only records below this offset are throttled. If it were sampled again for each stream, a
   * reassignment slower than the producers would fall further behind with every reconnect.
   */
  readonly logEndOffset: Offset;
}

export type Assignment = Pick<
  PartitionState,
  'successor' | 'replicas' | 'isr' | 'adding' | 'removing'
>;

/** How far a leader has got with verifying its log for a reassignment. */
export interface LogVerification {
  checkedBytes: number;
  isDamaged: boolean;
}

export class ReplicaStatus {
  verification: LogVerification | undefined;
  readonly #state: ReplicaState;
  readonly #clock: Pick<Clock, 'now'>;
  #roleSinceMs = 0;
  #additions: ReadonlyMap<NodeId, Addition> | undefined;

  constructor(state: ReplicaState, clock: Pick<Clock, 'now'>) {
    this.#state = state;
    this.#clock = clock;
  }

  /** The broker that hosts this replica. */
  get nodeId(): NodeId {
    return this.#state.self;
  }

  get storedEnd(): Offset {
    return this.#state.log.storedEnd;
  }

  /** When this replica last changed its role, on the scale of `clock.now()`. */
  get roleSinceMs(): number {
    return this.#roleSinceMs;
  }

  /** The epoch that this replica leads, or is about to lead. */
  get electedEpoch(): LeaderEpoch | undefined {
    const state = this.#state;
    const isElected = state.role.kind === 'leader' || waitsToLead(state);
    return isElected ? state.metadata?.leaderEpoch : undefined;
  }

  get isInIsr(): boolean {
    return this.#state.metadata?.isr.includes(this.nodeId) === true;
  }

  /** The size of the committed ISR, or 0 if this replica is not the leader. */
  get isrSize(): number {
    const { role } = this.#state;
    return role.kind === 'leader' ? role.committed.isr.length : 0;
  }

  /** True on a leader whose committed ISR is smaller than `min.insync.replicas`. */
  get isUnderMinIsr(): boolean {
    const { role } = this.#state;
    return role.kind === 'leader' && isBelowMinIsr(this.#state, role);
  }

  get hasCopiedBacklog(): boolean {
    return hasCopiedBacklog(this.#state);
  }

  /** True on a leader that currently acknowledges `semi-sync` writes without its followers. */
  get isFallingBack(): boolean {
    return isFallingBack(this.#state);
  }

  /** The replicas that the current reassignment has added, if there is one. */
  get additions(): ReadonlyMap<NodeId, Addition> | undefined {
    return this.#additions;
  }

  onRoleChanged(): void {
    this.#roleSinceMs = this.#clock.now();
  }

  onAssignment({ adding, removing, isr }: Assignment, logEndOffset: Offset): void {
    const known = this.#additions;
    this.#additions = undefined;
    // Every ISR member tracks additions, since it may lead before the reassignment is over.
    if (adding.length + removing.length === 0 || !isr.includes(this.nodeId)) return;
    // A replica whose addition was cancelled keeps following until it is removed.
    const cancelled = removing.filter((node) => known?.has(node));
    const now = { atMs: this.#clock.now(), logEndOffset };
    this.#additions = new Map(
      [...adding, ...cancelled].map((node) => [node, known?.get(node) ?? now]),
    );
  }

  /** The replicas known to have stored everything below `endOffset`, this one first. */
  storedBy(endOffset: Offset): NodeId[] {
    return storedBy(this.#state, endOffset);
  }

  /** On a leader: the reported log start offset of each other replica that could be elected next. */
  electableLogStarts(): Map<NodeId, number> {
    const { role, self, metadata } = this.#state;
    if (role.kind !== 'leader') return new Map();
    const { committed, pending, followers } = role;
    // Below min ISR, removed members stay eligible (rule elr-below-min-isr), so any replica may be.
    const isUnderMinIsr = committed.isr.length < (metadata?.settings.minInsyncReplicas ?? 1);
    const assigned = metadata?.replicas.map(({ nodeId }) => nodeId) ?? [];
    const eligible = isUnderMinIsr ? assigned : (pending?.maximalIsr ?? committed.isr);
    // A semi-sync member outside the ISR can still win because of its records (rule elections-compare-logs).
    const others = [...eligible, ...committed.semiSyncMembers].filter((node) => node !== self);
    return new Map(others.map((node) => [node, followers.get(node)?.logStartOffset ?? 0]));
  }

  /** This replica's offsets and, on a leader, those of each follower that has opened a stream. */
  progress(): ReplicaProgress[] {
    const { role, log, highWatermark, self } = this.#state;
    const ends = { logEndOffset: log.logEndOffset, storedEnd: log.storedEnd };
    const own = { nodeId: self, ...ends, highWatermark, lagBytes: 0, lagMs: 0 };
    if (role.kind !== 'leader') return [own];
    const nowMs = this.#clock.now();
    const followers = Array.from(role.followers, ([nodeId, progress]) => {
      const sinceMs = Math.max(this.#roleSinceMs, behindSinceMs(this.#state, progress) ?? nowMs);
      // The stored end counts only from the start of the epoch. Until then, show the log end.
      const { logEndOffset, storedEnd = logEndOffset } = progress;
      const lagBytes = storedEnd < log.logEndOffset ? undefined : 0;
      const lagMs = Math.round(nowMs - sinceMs);
      return { nodeId, logEndOffset, storedEnd, highWatermark, lagBytes, lagMs };
    });
    return [own, ...followers];
  }

  /**
   * On a leader: the lag of every assigned follower. One that never opened a stream, such as a
   * crashed former leader, lacks at least everything written in this epoch.
   */
  followerLags(): FollowerLag[] {
    const { role, log, metadata, self } = this.#state;
    if (role.kind !== 'leader') return [];
    const rows = this.progress();
    const followers = (metadata?.replicas ?? []).filter(({ nodeId }) => nodeId !== self);
    return followers.map(({ nodeId }) => {
      const row = rows.find((candidate) => candidate.nodeId === nodeId);
      const from = offset(Math.max(row?.storedEnd ?? role.epochStart, log.logStartOffset));
      const knownSinceMs = Math.max(this.#roleSinceMs, this.#additions?.get(nodeId)?.atMs ?? 0);
      const ms = row?.lagMs ?? Math.round(this.#clock.now() - knownSinceMs);
      return { nodeId, from, records: Math.max(0, log.logEndOffset - from), ms };
    });
  }
}
