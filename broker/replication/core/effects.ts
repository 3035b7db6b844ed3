/**
 * The outputs of the replica state machine. The driver runs effects in order. None returns a value;
 * results come back as later inputs.
 */
import type { ErrorCode, ErrorOutcome } from '../../../proto/model/errors.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type {
  BrokerEpoch,
  LeaderEpoch,
  Offset,
  PartitionEpoch,
} from '../../../proto/model/offset.ts';
import type { FollowerOpened, FollowerReported, FollowerStream, RequestToken } from './inputs.ts';

export type Effect =
  | AppendProduced
  | AppendReplicated
  | Truncate
  | Reset
  | BeginEpoch
  | PersistVerifiedEpoch
  | { readonly kind: 'forget-verified-epoch' }
  | Reply
  | RespondToOpen
  | CloseFollower
  | OpenStream
  | CloseStream
  | Report
  | WatermarkMoved
  | Propose
  | SendElectionReport
  | Resign
  | TransferReady
  | { readonly kind: 'event'; readonly event: PartitionEvent };

/** Stamp the request's batch with this offset and epoch, append it and push it to followers. */
export interface AppendProduced {
  readonly kind: 'append';
  readonly token: RequestToken;
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  readonly leaderEpoch: LeaderEpoch;
}

/** Append the batches of the current `replicated` input unchanged. */
export interface AppendReplicated {
  readonly kind: 'append-replicated';
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
}

/**
 * Durably truncate the log, its epoch history and its producer state (rules truncation-trims-state and
 * truncation-is-crash-safe).
 */
export interface Truncate {
  readonly kind: 'truncate';
  readonly to: Offset;
  readonly truncations: number;
  /** Keep a copy of the removed bytes, which an unclean election may have lost everywhere else. */
  readonly keepCopy: boolean;
}

/** Discard the whole log and restart it at `to`. */
export interface Reset {
  readonly kind: 'reset';
  readonly to: Offset;
  readonly truncations: number;
}

/** Save the start of this leader's epoch. Its records are flushed afterwards, so nothing waits. */
interface BeginEpoch {
  readonly kind: 'begin-epoch';
  readonly epoch: LeaderEpoch;
}

/** Make the verified epoch durable, then feed back `verified-epoch-persisted`. */
interface PersistVerifiedEpoch {
  readonly kind: 'persist-verified-epoch';
  readonly epoch: LeaderEpoch;
}

/** Complete a produce request. Emitted exactly once per request. */
export interface Reply {
  readonly kind: 'reply';
  readonly token: RequestToken;
  readonly result: ProduceResult;
}

export type ProduceResult =
  | { readonly kind: 'acknowledged'; readonly receipt: Receipt }
  | {
      readonly kind: 'failed';
      readonly code: ErrorCode;
      /** `maybe-written` if any attempt of the batch was appended, whatever the code implies. */
      readonly outcome: ErrorOutcome;
    };

/** The details of an acknowledgement. The session token is (`leaderEpoch`, `endOffset`). */
export interface Receipt {
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  /** The epoch under which the records were appended. */
  readonly leaderEpoch: LeaderEpoch;
  /** The replicas that the leader knew to have stored the batch when it acknowledged. */
  readonly storedBy: readonly NodeId[];
  readonly isrSize: number;
  /** True if `semi-sync` was requested but the batch was acknowledged as for `leader`. */
  readonly isFallback: boolean;
  /** True for a retry of a batch already in the log. The offsets are the original ones. */
  readonly isDuplicate: boolean;
}

/** Respond to a follower's open request. After a `start` response, push batches to it. */
export interface RespondToOpen extends FollowerStream {
  readonly kind: 'open-response';
  readonly leaderEpoch: LeaderEpoch;
  readonly response: OpenResponse;
}

/**
 * - `start`: the logs agree up to `from`, the follower's log end offset.
 * - `diverged`: the leader's largest epoch not above the follower's last one, and its end offset.
 *   The follower truncates and asks again (rule find-divergence-by-epoch).
 * - `reset`: the follower must discard its log and restart it at `logStartOffset`.
 * - `rejected`: an epoch does not match, and neither side changes its log (rule ignore-other-epochs).
 */
export type OpenResponse =
  | {
      readonly kind: 'start';
      readonly from: Offset;
      readonly epochStart: Offset;
      readonly highWatermark: Offset;
      /** The leader's log start offset. */
      readonly logStartOffset: Offset;
    }
  | {
      readonly kind: 'diverged';
      readonly epoch: LeaderEpoch | undefined;
      readonly endOffset: Offset;
    }
  | { readonly kind: 'reset'; readonly logStartOffset: Offset }
  | { readonly kind: 'rejected'; readonly code: (typeof openRejections)[number] };

export const openRejections = [
  'FENCED_LEADER_EPOCH',
  'UNKNOWN_LEADER_EPOCH',
  'NOT_LEADER',
  'STALE_BROKER_EPOCH',
] as const;

/** Stop pushing to this follower. */
interface CloseFollower {
  readonly kind: 'close-follower';
  readonly follower: NodeId;
  readonly stream: number;
}

/** Send an open request to the leader. The new stream replaces any earlier one. */
export interface OpenStream extends Omit<FollowerOpened, 'kind' | 'follower' | 'base'> {
  readonly kind: 'open-stream';
  readonly leader: NodeId;
}

/** Close the stream to the leader. */
interface CloseStream {
  readonly kind: 'close-stream';
  readonly stream: number;
}

/** Report this replica's offsets to the leader. A later report supersedes an unsent one. */
export interface Report extends Omit<FollowerReported, 'kind' | 'follower'> {
  readonly kind: 'report';
  readonly leader: NodeId;
}

/** The high watermark changed: wake readers and, on a leader, send it to the followers. */
interface WatermarkMoved {
  readonly kind: 'watermark';
  readonly offset: Offset;
}

/** Ask the active controller to change the ISR or the semi-sync set. */
export interface Propose {
  readonly kind: 'propose';
  readonly proposal: IsrProposal;
}

/**
 * The counterpart of Kafka's AlterPartition request. The controller accepts it only if the leader,
 * partition and broker epochs are all current (rules proposals-need-current-epochs and reject-ineligible-members).
 *
 * `semiSync` selects what happens to the semi-sync set:
 * - `keep`: add the ISR to it, unless it is empty.
 * - `open`: add the ISR to it.
 * - `settle`: make it equal to the ISR.
 * - `close`: empty it.
 */
export interface IsrProposal {
  /** The sequence number of this proposal within the leader epoch. */
  readonly proposal: number;
  readonly leaderEpoch: LeaderEpoch;
  readonly partitionEpoch: PartitionEpoch;
  readonly leaderBrokerEpoch: BrokerEpoch;
  readonly isr: readonly { readonly nodeId: NodeId; readonly brokerEpoch: BrokerEpoch }[];
  readonly semiSync: 'keep' | 'open' | 'settle' | 'close';
  /** The k that elections use once this is committed. Applies to `open` and `settle`. */
  readonly semiSyncReplicas: number;
  /** The ISR member to which an unreachable leader yields leadership (rule isolated-leader-yields). */
  readonly offeredTo?: NodeId | undefined;
}

/** Report this replica's log position to the controllers for an election (rule elections-compare-logs). */
export interface SendElectionReport {
  readonly kind: 'election-report';
  readonly leaderEpoch: LeaderEpoch;
  readonly brokerEpoch: BrokerEpoch;
  readonly verifiedEpoch: LeaderEpoch;
  readonly storedEnd: Offset;
  readonly isSuspect: boolean;
}

/** Ask for a new election: this replica is the named leader but cannot lead this epoch. */
interface Resign {
  readonly kind: 'resign';
  readonly leaderEpoch: LeaderEpoch;
}

/** Notify the controller that the successor has stored everything, so the election can start. */
interface TransferReady {
  readonly kind: 'transfer-ready';
  readonly successor: NodeId;
  readonly leaderEpoch: LeaderEpoch;
}

/** A decision and its details, logged to explain each change of the leader, the ISR or the log. */
export type PartitionEvent =
  | {
      readonly event: 'became-leader';
      readonly leaderEpoch: LeaderEpoch;
      readonly epochStart: Offset;
      readonly watermark: Offset;
      readonly isr: readonly NodeId[];
    }
  | {
      readonly event: 'stepped-down';
      readonly leaderEpoch: LeaderEpoch;
      readonly logEnd: Offset;
      readonly watermark: Offset;
      /** The number of pending requests that failed as `maybe-written`. */
      readonly unacknowledged: number;
    }
  | { readonly event: 'may-not-lead'; readonly leaderEpoch: LeaderEpoch }
  | {
      readonly event: 'electing';
      readonly leaderEpoch: LeaderEpoch;
      readonly verifiedEpoch: LeaderEpoch;
      readonly storedEnd: Offset;
    }
  | { readonly event: 'leadership-offered'; readonly successor: NodeId }
  | { readonly event: 'following'; readonly leader: NodeId; readonly leaderEpoch: LeaderEpoch }
  | {
      /** The latter if it goes below the high watermark, as only an unclean election allows. */
      readonly event: 'truncated' | 'committed-records-truncated';
      readonly leaderEpoch: LeaderEpoch;
      readonly logEnd: Offset;
      readonly truncateTo: Offset;
      readonly watermark: Offset;
    }
  | {
      readonly event: 'compacted-log-recopied' | 'transaction-marker-missed';
      readonly leaderEpoch: LeaderEpoch;
      readonly logEnd: Offset;
    }
  | {
      /** A log that predates an unclean election ends below the leader's log start offset. */
      readonly event: 'log-discarded';
      readonly leaderEpoch: LeaderEpoch;
      readonly logEnd: Offset;
      readonly leaderStart: Offset;
      readonly watermark: Offset;
    }
  | {
      readonly event: 'log-restarted-from-bucket';
      readonly leaderEpoch: LeaderEpoch;
      readonly logStart: Offset;
      readonly uploadedEnd: Offset;
    }
  | {
      readonly event: 'isr-shrink-proposed';
      readonly removed: readonly NodeId[];
      readonly logEnd: Offset;
      /** The stored end and the lag of each removed replica. */
      readonly details: readonly { readonly storedEnd: Offset; readonly lagMs: number }[];
    }
  | {
      readonly event: 'isr-expand-proposed';
      readonly added: readonly NodeId[];
      readonly watermark: Offset;
    }
  | {
      readonly event: 'isr-changed';
      readonly isr: readonly NodeId[];
      readonly semiSyncMembers: readonly NodeId[];
    }
  | { readonly event: 'semi-sync-degraded'; readonly storedBy: readonly NodeId[] }
  | { readonly event: 'semi-sync-recovered' }
  /** The replica has stopped rather than truncate committed records (rule never-truncate-committed). */
  | { readonly event: 'halted'; readonly watermark: Offset; readonly truncateTo: Offset };

export function emitEvent(effects: Effect[], event: PartitionEvent): void {
  effects.push({ kind: 'event', event });
}
