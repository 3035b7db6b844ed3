/**
 * The JSON messages that a node sends to the web console. The feed is a stream of server-sent
 * events: a snapshot followed by deltas. This module has only types, so the browser never loads it.
 *
 * - A message with `isFull` replaces all earlier state.
 * - Within a stream, a topic's `handle` is stable and never reused.
 * - A row replaces the previous row for the same topic, partition or replica.
 */
import type { Acl } from '../../proto/model/access/acls.ts';
import type { StorageFindings } from '../../proto/model/cluster/storage-findings.ts';
import type { TopicPartition } from '../../proto/model/ids.ts';
import type { LimitFindings } from '../../proto/model/limits/limit-usage.ts';
import type { Quota } from '../../proto/model/limits/quotas.ts';
import type { QueueSettings } from '../../proto/model/settings/queue-settings.ts';
import type { SettingDescription } from '../../proto/model/settings/setting.ts';

/** The first message of each stream. */
export interface HelloMessage {
  readonly kind: 'hello';
  /** The node that serves the feed. */
  readonly node: number;
  readonly clusterId: string;
}

export interface StateMessage {
  readonly kind: 'state';
  readonly isFull: boolean;
  /** The node's wall-clock time in epoch milliseconds. */
  readonly timestampMs: number;
  readonly revision: number;
  /** The node has lost contact with the controllers, so its metadata may be out of date. */
  readonly isStale: boolean;
  readonly controller: number | null;
  readonly term: number;
  /** Describes the fork of the metadata that has halted the controllers, if any. */
  readonly fork?: string;
  /** Always the complete list. */
  readonly nodes: readonly NodeRow[];
  readonly topics: readonly TopicRow[];
  /** Handles of deleted topics. */
  readonly deletedTopics: readonly number[];
  readonly partitions: readonly PartitionRow[];
  readonly replicas: readonly ReplicaRow[];
}

export interface NodeRow {
  readonly id: number;
  readonly address: string;
  readonly rack: string;
  /** The broker's state in the metadata, or `controller` for a controller-only node. */
  readonly state: 'active' | 'fenced' | 'stopping' | 'controller';
  readonly intent: string;
  /** Set while the cluster routes around the broker. */
  readonly degradation?: { readonly cause: string; readonly isOnProbation: boolean } | undefined;
  readonly voter: 'active' | 'voter' | 'learner' | null;
  readonly leaders: number;
  readonly replicas: number;
  /** Age of `stats` in milliseconds, or null if the node has never reported. */
  readonly statsAgeMs: number | null;
  /** Address of the node's own web console, or empty. */
  readonly http: string;
  readonly stats: NodeStats | null;
}

/** Counters are cumulative since the process started. */
export interface NodeStats {
  readonly isReady: boolean;
  /** A description of each coordinator that the node cannot load. */
  readonly coordinatorProblems: readonly string[];
  readonly storage?: StorageFindings;
  readonly limits?: LimitFindings;
  /** Absent without a bucket. `ageMs` is that of the newest recovery point. */
  readonly backup?: {
    readonly ageMs: number | null;
    readonly isFailing: boolean;
    readonly isCoordinator: boolean;
  };
  readonly residentBytes: number;
  readonly loopDelayUs: number;
  /** The round trip to each connected node, by its ID. */
  readonly roundTripsMs?: Readonly<Record<number, number>>;
  readonly producedBytes: number;
  readonly producedRecords: number;
  readonly fetchedBytes: number;
  /** Histogram of produce latencies; see `latencyBucketsMs`. */
  readonly produceMs: readonly number[];
}

export interface TopicRow {
  readonly handle: number;
  readonly name: string;
  readonly isInternal: boolean;
}

/** The committed metadata of a partition. `topic` is a topic handle. */
export interface PartitionRow {
  readonly topic: number;
  readonly partition: number;
  readonly leader: number | null;
  readonly leaderEpoch: number;
  readonly partitionEpoch: number;
  readonly replicas: readonly number[];
  readonly isr: readonly number[];
  /** The effective min ISR, which depends on this partition's replica count. */
  readonly minInsyncReplicas: number;
  readonly isUnderReplicated: boolean;
  readonly elr: readonly number[];
  readonly semiSync: readonly number[];
  readonly suspects: readonly number[];
}

/** The offsets that a replica reports for itself. `leadingEpoch` is -1 unless it leads. */
export type ReplicaRow = readonly [
  topic: number,
  partition: number,
  node: number,
  logStart: number,
  logEnd: number,
  storedEnd: number,
  watermark: number,
  leadingEpoch: number,
];

/** Events from the active controller's event journal. */
export interface EventsMessage {
  readonly kind: 'events';
  readonly events: readonly EventRow[];
}

export interface EventRow {
  /** Unique only within one journal. Each active controller starts its own. */
  readonly sequence: number;
  /** The term in which the journal was read. */
  readonly term: number;
  /** The metadata revision of the event. Unlike `timestampMs`, it never decreases. */
  readonly revision: number;
  readonly timestampMs: number;
  readonly kind: string;
  readonly subject: string;
  readonly reason: string;
  readonly details: Readonly<Record<string, string>>;
}

export type FeedMessage = HelloMessage | StateMessage | EventsMessage;

/** A filter on a JSON field skips larger values, because parsing one would hold up the node. */
export const maxFilteredJsonBytes = 256 * 1024;

/** Response of /api/records. */
export interface RecordsResponse {
  readonly records: readonly RecordView[];
  /** The offset at which to continue, or null if nothing was read. Backwards, it is the next `before`. */
  readonly next: string | null;
  /** The records that were examined, including those that did not match a search. */
  readonly scannedRecords: number;
  readonly scannedBytes: number;
  /** The examined records that exceed `maxFilteredJsonBytes`. */
  readonly skippedRecords: number;
  /** Backwards, the time of the oldest record that has been dealt with. */
  readonly oldestMs?: number | undefined;
  /** The response stopped at a limit before reaching the high watermark or, backwards, the start of the log. */
  readonly isTruncated: boolean;
}

export interface RecordView {
  readonly partition: number;
  readonly offset: string;
  readonly timestamp: number;
  readonly leaderEpoch: number;
  readonly key: FieldView | null;
  readonly value: FieldView | null;
  /** May hold fewer than `headerCount` headers. */
  readonly headers: readonly (readonly [name: string, value: FieldView | null])[];
  readonly headerCount: number;
  /** The topic that a dead letter came from, or null for other records. */
  readonly source: string | null;
}

/** A key, value or header for display. `isTruncated` marks truncation, and `bytes` is the full size. */
export interface FieldView {
  readonly form: 'text' | 'hex';
  readonly shown: string;
  readonly bytes: number;
  readonly isTruncated: boolean;
}

/** Response of /api/groups. */
export interface GroupsResponse {
  /** Total number of groups. */
  readonly count: number;
  /** The first groups in name order. */
  readonly groups: readonly GroupView[];
}

export interface GroupView {
  readonly group: string;
  readonly type: string;
  readonly protocolType: string;
  readonly state: string;
  readonly members: readonly {
    readonly memberId: string;
    readonly clientId: string;
    readonly clientHost: string;
    readonly protocol: string;
    readonly owned: readonly string[];
  }[];
  readonly partitions: readonly {
    readonly topic: string;
    readonly partition: number;
    readonly memberId: string;
    readonly committedOffset: string | null;
    readonly highWatermark: string | null;
    readonly lagRecords: string | null;
    readonly lagMs: number | null;
  }[];
}

/** A fault injection action. Available only if the cluster's launcher provides controls. */
const faultActions = ['kill', 'kill-in-flight', 'freeze', 'lag', 'isolate', 'slow'] as const;
export const nodeActions = [...faultActions, 'resume', 'heal', 'restart'] as const;
export type NodeAction = (typeof nodeActions)[number];

export function isFault(action: NodeAction): boolean {
  return faultActions.some((fault) => fault === action);
}

export const demoTimes = {
  /** The `replica.lag.time.max.ms` of the sample topic. */
  lagLimitMs: 2_000,
  /** How late a lagging node receives its records. Topics with the default lag limit tolerate that. */
  lagMs: 3_000,
  /** For how long before `kill-in-flight` the node's records do not reach its followers. */
  inFlightMs: 300,
} as const;

/** Response of /api/controls: the actions currently available for each node. */
export interface ControlsResponse {
  readonly nodes: readonly ControlledNode[];
  readonly sample?: SampleTrafficView | undefined;
  /** The latest actions, oldest first. */
  readonly faults?: readonly FaultMark[];
  readonly hasLessons?: boolean;
}

export interface FaultMark {
  readonly timestampMs: number;
  readonly node: number;
  readonly action: NodeAction;
  /** Set for a fault during sample traffic. */
  readonly effect?: FaultEffect | undefined;
}

/** The effect of one fault on the sample traffic, so far. */
export interface FaultEffect {
  readonly acks: string;
  /** The longest time for which a partition acknowledged nothing. */
  stallMs: number;
  lost: number;
  /** Every partition has been read back to beyond the fault. */
  isReadBack: boolean;
}

export interface ControlledNode {
  readonly id: number;
  /** The injected fault, or `running` if there is none. */
  readonly condition:
    | 'running'
    | 'killed'
    | 'frozen'
    | 'lagging'
    | 'isolated'
    | 'slowed'
    | 'starting';
  readonly actions: readonly NodeAction[];
}

/** The state of the sample traffic of `highwater dev`. */
export interface SampleTrafficView {
  readonly topic: string;
  readonly isRunning: boolean;
  /** When the totals began. */
  readonly sinceMs: number;
  readonly acks: string;
  readonly acknowledged: number;
  /** Acknowledged records that were missing when the log was read back. */
  readonly lost: number;
  /** Sends that ended with an error. */
  readonly failed: number;
  /** Why the traffic stopped by itself, or empty. */
  readonly problem: string;
}

/** Response of /api/session. */
export interface SessionResponse {
  readonly principal: string;
  /** Why the console rejects all changes, or null if it accepts them. */
  readonly readOnlyReason: string | null;
}

export type SettingView = SettingDescription;

/** Response of /api/usage. */
export interface UsageResponse {
  /** Only the brokers that responded. */
  readonly brokers: readonly BrokerUsage[];
}

export interface BrokerUsage {
  readonly node: number;
  /** When the figures arrived, on the serving node's monotonic clock. */
  readonly sampledMs: number;
  readonly diskFreeBytes: number | undefined;
  readonly topics: readonly TopicUsage[];
}

/** One topic on one broker. Counters are cumulative since the broker started. */
export interface TopicUsage {
  readonly topic: string;
  readonly sizeBytes: number;
  /** The size in remote storage of the tiered partitions that the broker leads. */
  readonly remoteBytes?: number | undefined;
  readonly recordsIn: number;
  readonly bytesIn: number;
  readonly bytesOut: number;
}

/** An entry of /api/reassignments. */
export interface ReassignmentView {
  readonly topic: string;
  readonly partition: number;
  /** The target replicas. */
  readonly replicas: readonly number[];
  /** Fenced nodes that block the reassignment. */
  readonly waitingFor: readonly number[];
  readonly blockedReason?: string | undefined;
}

/** The effect of an offset reset on one partition. */
export interface ResetStepView {
  readonly partition: number;
  readonly from: string | null;
  readonly to: string;
}

/** Where a record was written. */
export interface WrittenView {
  readonly topic: string;
  readonly partition: number;
  readonly offset: string;
}

/** Response of /api/acls. */
export interface AclsResponse {
  readonly acls: readonly AclView[];
  readonly areEnforced: boolean;
  /** The operations that apply to each type of resource. */
  readonly operations: Readonly<Record<string, readonly string[]>>;
}

export type AclView = Acl;
/** An entry of /api/users. */
export interface UserView {
  readonly name: string;
  readonly credentials: readonly { readonly mechanism: string }[];
}
/** An entry of /api/quotas. */
export type QuotaView = Quota;

/** A client that holds or waits for a lock. */
export interface LockClaimView {
  readonly value: string;
  readonly principal: string;
  readonly clientId: string;
  readonly ttlMs: number;
  readonly sinceMs: number;
}

export interface LockRow {
  readonly name: string;
  readonly holder: (LockClaimView & { readonly token: string }) | null;
  readonly waiterCount: number;
}

/** The response of `/api/locks`: the first of `count` matching locks. */
export interface LocksResponse {
  readonly count: number;
  readonly locks: readonly LockRow[];
}

/** The response of `/api/lock`. */
export interface LockView extends Pick<LockRow, 'holder'> {
  readonly waiters: readonly LockClaimView[];
}

/** A transactional ID and its current or last transaction. */
export interface TransactionRow {
  readonly transactionalId: string;
  readonly state: string;
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly timeoutMs: number;
  /** Set while the transaction is unfinished. */
  readonly startedAtMs: number | undefined;
}

/** The response of `/api/transactions`: the first `count` matching transactional IDs. */
export interface TransactionsResponse {
  readonly count: number;
  /** Whether others match too. There can be millions, so they are not counted. */
  readonly hasMore: boolean;
  readonly transactions: readonly TransactionRow[];
}

/** The response of `/api/transaction`. */
export interface TransactionView extends TransactionRow {
  readonly partitions: readonly TopicPartition[];
  readonly groups: readonly string[];
}

/** The jobs of a queue or of one of its partitions. Unknown figures are absent. */
export interface JobCountsView {
  readonly ready?: number | undefined;
  readonly inFlight?: number | undefined;
  readonly delayed?: number | undefined;
  readonly dead?: number | undefined;
  readonly oldestAgeMs?: number | undefined;
}

export interface QueueRow extends JobCountsView {
  readonly name: string;
  readonly paused?: boolean;
  readonly workerCount?: number;
}

/** The response of `/api/queues`: the first of `count` matching queues. */
export interface QueuesResponse {
  readonly count: number;
  readonly queues: readonly QueueRow[];
}

/** The response of `/api/queue`. */
export interface QueueView extends JobCountsView {
  readonly name: string;
  readonly settings: QueueSettings;
  readonly workers: readonly {
    readonly memberId: string;
    readonly clientId: string;
    readonly clientHost: string;
    readonly assigned: readonly string[];
  }[];
  readonly partitions: readonly (JobCountsView & TopicPartition)[];
}

/** A listed schedule. The fields are those of the client's `ScheduleInfo`. */
export interface ScheduleRow {
  readonly name: string;
  readonly cron: string | undefined;
  readonly timeZone: string | undefined;
  readonly topic: string | undefined;
  readonly stateTopic: string;
  readonly lastAt: number | undefined;
  readonly nextAt: number;
  readonly instances: number | undefined;
}

/** The response of `/api/schedules`: the first of `count` matching schedules. */
export interface SchedulesResponse {
  readonly count: number;
  readonly schedules: readonly ScheduleRow[];
}

/** A listed job. The fields are those of the client's `JobInfo`. */
export interface JobView extends TopicPartition {
  readonly id: string;
  readonly offset: string;
  readonly attempts: number;
  readonly keyPreview: string;
  readonly valuePreview: string;
  readonly worker?: string | undefined;
  readonly isPrefetched?: boolean | undefined;
  readonly addedAt?: number | undefined;
  readonly dueAt?: number | undefined;
  readonly diedAt?: number | undefined;
  readonly error?: string | undefined;
  readonly stack?: string | undefined;
}

/** The response of `/api/jobs`. */
export interface JobsResponse {
  readonly jobs: readonly JobView[];
  readonly next?: string | undefined;
}

/** The response of `/api/actions/redrive-queue`. */
export interface RedriveView {
  readonly redriven: number;
}
