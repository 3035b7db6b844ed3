/**
 * The operations that clients record during a run. Values are unique within a partition. After an
 * indeterminate send, the producer continues under a new process name, so that the order within
 * each process stays well defined.
 */

/** `fail` means definitely not written. `info` means indeterminate, as in Jepsen. */
export type Outcome = 'ok' | 'fail' | 'info';

export interface Send {
  readonly kind: 'send';
  readonly process: string;
  readonly partition: string;
  readonly value: string;
  readonly invokedMs: number;
  readonly completedMs: number;
  readonly outcome: Outcome;
  /** Set when the send was acknowledged. */
  readonly offset?: number;
  readonly leaderEpoch?: number;
  readonly leader?: number;
}

/** Consecutive records received from one partition. */
export interface Poll {
  readonly kind: 'poll';
  readonly process: string;
  readonly partition: string;
  readonly invokedMs: number;
  readonly completedMs: number;
  readonly records: ReadonlyArray<{ readonly offset: number; readonly value: string }>;
  /** Set on the final full read after healing: the node whose replica was read. */
  readonly finalReplica?: number;
}

/** The reader was repositioned, so its next poll need not follow its previous one. */
export interface Assign {
  readonly kind: 'assign';
  readonly process: string;
  readonly partition: string;
}

export type Operation = Send | Poll | Assign;

/** Operations in the order of their completion. */
export type History = readonly Operation[];
