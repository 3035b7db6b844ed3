/**
 * The state of one replica. Only `step` changes it. It is plain data, so tests can copy and compare
 * it.
 *
 * The role follows the metadata:
 * - No leader: `electing`. Nothing is accepted from a lower epoch.
 * - This replica is named: `leader`, unless it has forfeited the epoch.
 * - Another replica is named: `follower`.
 *
 * A replica starts as `none`, and can become `stopped` from any role, permanently.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import type {
  BrokerEpoch,
  LeaderEpoch,
  Offset,
  PartitionEpoch,
} from '../../../proto/model/offset.ts';
import type { EpochStart } from '../../storage/core/epoch-history.ts';
import type { IsrProposal } from './effects.ts';
import type { RequestToken } from './inputs.ts';
import type { CommittedIsr, PartitionMetadata } from './metadata.ts';

export interface ReplicaState {
  readonly self: NodeId;
  /** Identifies this incarnation of the broker. Every restart gets a higher one. */
  readonly brokerEpoch: BrokerEpoch;
  /** The last applied metadata. Its partition epoch never decreases. */
  metadata: PartitionMetadata | undefined;
  readonly log: LogState;
  /** The high watermark. It decreases only after an unclean election or a log reset. */
  highWatermark: Offset;
  /** The highest epoch whose start the stored log has reached. Durable; see `verified-epoch.ts`. */
  verifiedEpoch: LeaderEpoch;
  /** The verified epoch that is being written; at least `verifiedEpoch`. */
  persistingEpoch: LeaderEpoch;
  /** The latest unclean epoch at the time the last stream started. Not persisted. */
  followedUncleanEpoch: LeaderEpoch | undefined;
  /** True if the log may have lost stored records (rule replica-eligibility). Cleared on rejoining the ISR. */
  isSuspect: boolean;
  /** The replica may not start leading this epoch or a lower one (rule truncate-by-epoch). Initially -1. */
  forfeitedEpoch: number;
  /** The number of the last stream opened, used to recognize stale responses. */
  streams: number;
  /** Whether acks=none and acks=leader writes may be accepted (rule broker-leases). */
  isLeaseHeld: boolean;
  role: Role;
}

/** The state machine's view of the log, which runs ahead of the files. */
interface LogState {
  logStartOffset: Offset;
  /** The log end offset, including appends that have not been written yet. */
  logEndOffset: Offset;
  /** Records below this offset are durable under the topic's flush policy. */
  storedEnd: Offset;
  /** The number of truncations so far. Flushes that began before the last one are ignored. */
  truncations: number;
  /** While a truncation is in flight, nothing is appended or reported (rule truncation-is-crash-safe). */
  isTruncating: boolean;
  /** Where each epoch starts. The last may have no records, if this replica led it before a restart. */
  epochs: EpochStart[];
}

export type Role =
  | { readonly kind: 'none' }
  | Electing
  | Leader
  | Follower
  | { readonly kind: 'stopped'; readonly reason: 'stop' | 'halted' }
  | { readonly kind: 'stopped'; readonly reason: 'log-failed'; readonly isDiskFull: boolean };

/** The epoch has no leader yet, or this replica was elected but cannot lead, or not yet. */
interface Electing {
  readonly kind: 'electing';
  readonly epoch: LeaderEpoch;
  /** Set on a leader that yielded: the highest offset its election report claims (rule isolated-leader-yields). */
  readonly electionReportLimit?: Offset | undefined;
}

/** The state of one leader epoch. None of it is persisted. */
export interface Leader {
  readonly kind: 'leader';
  readonly epoch: LeaderEpoch;
  /** The log end offset at the election. Stored ends below it do not count. */
  readonly epochStart: Offset;
  /** The time of the last input that carried one. */
  nowMs: number;
  /** Serving time: summed from the timer inputs of this epoch, excluding process stalls (rule measuring-lag). */
  servedMs: number;
  readonly followers: Map<NodeId, Progress>;
  /** The replicas assigned at the election that have not opened a stream since. */
  neverOpened: readonly NodeId[];
  /** The last partition epoch that may have removed a replica. See `mayDeleteItsLog`. */
  lastRemovalEpoch: PartitionEpoch;
  /**
   * A joining follower that holds back the high watermark until a serving time
   * (rule watermark-waits-for-joiners).
   */
  awaited: { readonly node: NodeId; readonly untilMs: number } | undefined;
  committed: CommittedIsr;
  pending: PendingIsr | undefined;
  readonly semiSync: SemiSyncState;
  /** Pending produce requests by acks level, each queue ordered by `endOffset`. */
  readonly waiting: {
    readonly leader: Waiter[];
    readonly semiSync: Waiter[];
    readonly all: Waiter[];
  };
  /** The end of the last write that may be acknowledged without any follower. */
  soloAckEnd: Offset;
  transfer: Transfer | undefined;
  /** True from reporting a successor as ready until a cancellation: an election may be open. */
  hasReportedReady: boolean;
  /** The number of the last proposal in this epoch. */
  proposals: number;
  /** The earliest time for the next proposal, after a rejection or an unknown outcome. */
  proposeAfterMs: number;
}

/**
 * The leader's view of one follower, since its last open request in this epoch
 * (rule only-current-progress-counts).
 */
export interface Progress {
  /** The incarnation that opened the stream. */
  readonly brokerEpoch: BrokerEpoch;
  readonly stream: number;
  /** A `diverged` follower must truncate and reopen. A `closed` one keeps its stored end. */
  phase: 'diverged' | 'started' | 'closed';
  /** True if the follower closed the stream deliberately, so another leader would not help it. */
  hasLeft: boolean;
  /**
   * The stored end when the previous stream broke, until this one delivers new records. Detects a
   * network path that passes small open requests but drops batches. Never used for acknowledgements
   * (rule isolated-leader-yields).
   */
  stuckAt: Offset | undefined;
  /**
   * For display only: the node time at which the follower last had everything. Undefined if it was
   * caught up when last checked; -Infinity if it has not been in this epoch.
   */
  behindSinceMs: number | undefined;
  /** The reported log end offset, capped at the leader's. */
  logEndOffset: Offset;
  /** Undefined until the first report at or above the start of the epoch. */
  storedEnd: Offset | undefined;
  /** The reported log start offset, or 0 before the first report. */
  logStartOffset: number;
  /**
   * The end of the semi-sync acknowledgements when this stream opened. A replica that lost its
   * storage may have been counted for any of them, so it must store this much to join the ISR.
   */
  readonly joinsAt: Offset;
  /** The latest serving time as of which the follower is known to be caught up. */
  caughtUpMs: number;
  /** Samples not yet reached, oldest first. Reaching one advances `caughtUpMs` to its time. */
  samples: readonly LagSample[];
  /** Outside the ISR: a sampled high watermark, used to time how fast the follower reaches it. */
  catchUp: { readonly end: Offset; readonly sinceMs: number } | undefined;
}

/** The leader's log end offset at one moment, in both serving time and node time. */
export interface LagSample {
  readonly end: Offset;
  readonly servedMs: number;
  readonly nowMs: number;
}

/** The one proposal whose outcome is not known yet. */
export interface PendingIsr {
  readonly kind: 'expand' | 'shrink' | 'open' | 'settle' | 'close' | 'reaffirm';
  readonly proposal: IsrProposal;
  /** The union of the committed ISR and every undecided one (rule watermark-is-lowest-stored-end). */
  readonly maximalIsr: readonly NodeId[];
  /** Members proposed for removal. They do not count toward semi-sync acknowledgements. */
  readonly removed: readonly NodeId[];
  /**
   * - `in-flight`: waiting for the response.
   * - `unknown`: an attempt may still be committed, so the maximal ISR stays and it is retried.
   * - `outdated`: the controller has a newer partition epoch; waiting for that metadata.
   */
  outcome: 'in-flight' | 'unknown' | 'outdated';
  /** True if an earlier attempt may still be committed. */
  readonly isUncertain: boolean;
  /** An undecided attempt closes the semi-sync set, which blocks semi-sync acknowledgements. */
  readonly mayClose: boolean;
  /** An undecided attempt yields leadership, so an election may be open (rule isolated-leader-yields). */
  readonly mayYield: boolean;
  /** The largest k of any undecided `settle`. Acknowledgements must already meet it. */
  readonly settlingReplicas: number;
}

interface SemiSyncState {
  /**
   * All records acknowledged at `semi-sync` lie below this offset. It starts at the epoch start, to
   * cover earlier leaders, and only increases.
   */
  acknowledgedEnd: Offset;
  /** The serving time of the last semi-sync request. */
  usedMs: number;
  /** Defined during a fallback, which ends when k members have stored up to this offset. */
  fallbackUntil: Offset | undefined;
  /**
   * The first request that timed out before it could fall back, until k replicas have its batch. Each
   * retry restarts the semi-sync timeout, so one longer than the request timeout would otherwise
   * never fire.
   */
  firstExpired: Waiter | undefined;
}

/** A produce request waiting for its acks level. */
export interface Waiter {
  readonly token: RequestToken;
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  readonly deadlineMs: number;
  /** When it may be acknowledged as for acks=leader. Infinity if the topic allows no fallback. */
  readonly fallbackAtMs: number;
  /** The batch was in the log before this request. */
  readonly isDuplicate: boolean;
}

/** A planned leadership transfer. Appends are rejected while it lasts. */
interface Transfer {
  readonly successor: NodeId;
  deadlineMs: number;
  /** When it began, in served time. */
  readonly sinceMs: number;
  /** The partition epoch in which the successor was last reported as ready. */
  readyAt: PartitionEpoch | undefined;
}

export interface Follower {
  readonly kind: 'follower';
  readonly epoch: LeaderEpoch;
  readonly leader: NodeId;
  /** `closed` waits for the link, `opening` for the leader and `truncating` for the disk. */
  phase: 'closed' | 'opening' | 'truncating' | 'started';
  /** The current stream. Responses and batches from other streams are ignored. */
  stream: number;
  /** The leader's log end offset at its election, known from the `start` response. */
  epochStart: Offset | undefined;
  /** The leader's high watermark in the latest `start` response. */
  startWatermark?: Offset;
}
