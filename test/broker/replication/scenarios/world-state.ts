import type { Effect } from '../../../../broker/replication/core/effects.ts';
import type { ProposalOutcome } from '../../../../broker/replication/core/inputs.ts';
import type { ReplicaState } from '../../../../broker/replication/core/state.ts';
import type { Acks } from '../../../../proto/model/acks.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import type { LeaderEpoch } from '../../../../proto/model/offset.ts';
import type { Controller, ControllerOptions } from './test-controller.ts';

/** The state of a test world. It is plain data, so that an exhaustive search can copy it. */
export interface World {
  readonly options: WorldOptions;
  readonly controller: Controller;
  readonly brokers: TestBroker[];
  messages: Message[];
  readonly ghost: Ghost;
  /** Every produce request, with its record ID and, once completed, its result. */
  requests: { readonly id: number; readonly acks: Acks; response: string }[];
  records: number;
  nowMs: number;
  /** A human-readable log for debugging, if enabled. */
  trace: string[] | undefined;
}

export interface WorldOptions extends ControllerOptions {
  readonly replicas: number;
  /** The maximum number of records in one randomized run. */
  readonly maxRecords?: number;
  /** Data loss exceeds every guarantee. Only "never truncate committed records" is checked. */
  readonly isOverBudget?: boolean;
  /** Truncations stay in flight until `finishTruncation`. */
  readonly truncatesSlowly?: boolean;
}

export interface TestRecord {
  readonly id: number;
  readonly epoch: number;
}

/** One broker. Its disk survives a crash; its core does not. */
export interface TestBroker {
  readonly node: NodeId;
  isUp: boolean;
  core: ReplicaState;
  records: TestRecord[];
  /** Records below this offset survive a crash. */
  storedEnd: number;
  verifiedEpoch: number;
  /** Verified epochs whose writes are in flight. */
  persisting: number[];
  /** The truncation in flight. Until it finishes, the disk still has the truncated records. */
  truncation?: { readonly to: number; readonly truncations: number } | undefined;
  /** How many of the controller's versions this broker has applied. */
  applied: number;
  /** How many versions predate the first one that this process applied. */
  skipped: number;
  hasLostStorage: boolean;
}

/** An effect that is sent to another node. */
export type OutboundEffect = Extract<
  Effect,
  {
    kind:
      | 'open-response'
      | 'open-stream'
      | 'report'
      | 'propose'
      | 'election-report'
      | 'resign'
      | 'transfer-ready';
  }
>;

/** A message in flight: an effect, or the controller's response to a proposal. */
export type Message =
  | { readonly from: NodeId; readonly incarnation: number; readonly effect: OutboundEffect }
  | {
      readonly to: NodeId;
      readonly incarnation: number;
      readonly proposal: number;
      readonly leaderEpoch: LeaderEpoch;
      readonly response: ProposalOutcome;
    };

/** Ghost state: history that only the invariant checks see. */
interface Ghost {
  readonly acks: AckedRecord[];
  /** The leader of each epoch. */
  readonly leaders: Map<number, NodeId>;
  /** The highest high watermark that any leader has reached. */
  trueWatermark: number;
  /** The tokens of the most recent writes, newest last. */
  readonly tokens: SessionToken[];
}

export interface AckedRecord {
  readonly id: number;
  readonly at: number;
  readonly acks: 'semi-sync' | 'all';
  /** Replicas whose storage was lost at the time of the acknowledgement or since. */
  readonly lostBy: Set<NodeId>;
}

/** The offset and epoch from a record's receipt. */
export interface SessionToken {
  readonly id: number;
  readonly at: number;
  readonly epoch: number;
}
