/**
 * The public API of the packages `highwater-client` and `highwater`. Start with {@link connect}.
 * @module highwater
 */

export type { Acl, AclOperation, ResourceType } from '../proto/model/access/acls.ts';
export type { UserInfo } from '../proto/model/access/users.ts';
export type { Acks } from '../proto/model/acks.ts';
export type { LockGuard } from '../proto/model/coordination/locks.ts';
export {
  type ErrorCode,
  type ErrorOutcome,
  HighwaterError,
  type HighwaterErrorOptions,
} from '../proto/model/errors.ts';
export type { NodeId, PartitionNumber, TopicPartition } from '../proto/model/ids.ts';
export type { StateUsage } from '../proto/model/limits/client-state.ts';
export type { Quota, QuotaLimits, RequestUsage } from '../proto/model/limits/quotas.ts';
export type { LeaderEpoch, Offset } from '../proto/model/offset.ts';
export type {
  QueueRate,
  QueueSettingName,
  QueueSettings,
  QueueSettingValue,
} from '../proto/model/settings/queue-settings.ts';
export type {
  EffectiveTopicConfig,
  ExplicitTopicConfig,
  TopicConfig,
  TopicDefaults,
} from '../proto/model/settings/topic-config.ts';
export type { InheritableSettingName } from '../proto/model/settings/topic-defaults.ts';
export type {
  TopicSettingName,
  TopicSettingValue,
} from '../proto/model/settings/topic-settings.ts';
export type {
  ByteSize,
  Duration,
  QuantityFor,
  TemporalDuration,
  Time,
} from '../proto/model/settings/units.ts';
export type { BatchHeader } from '../proto/records/batch-header.ts';
export type { CompressionId, CompressionName } from '../proto/records/compression-id.ts';
export type { RecordCursor, RecordHeader } from '../proto/records/record-cursor.ts';
export type {
  HeaderInput,
  HeaderPair,
  RecordBytes,
  RecordHeaders,
} from '../proto/records/record-writer.ts';
export type { ClientTls } from '../proto/rpc/grpc/connector.ts';
export type { LogLevel } from '../proto/runtime/logger.ts';
export type {
  AclAdmin,
  AclQuery,
  AclSpec,
  QuotaAdmin,
  QuotaUsage,
  UserAdmin,
} from './admin/access-admin.ts';
export type { Admin } from './admin/admin.ts';
export type {
  BackupAdmin,
  CreateRecoveryPointOptions,
  RecoveryPointInfo,
} from './admin/backup-admin.ts';
export type { BlockedLeadership, BlockedReplica } from './admin/blockers.ts';
export type {
  AddVoterOptions,
  BrokerInfo,
  ClusterInfo,
  ElectionInfo,
  ElectOptions,
  LossPreviewInfo,
  ReassignOptions,
  VoterInfo,
} from './admin/cluster-admin.ts';
export type { ClusterEvent, EventsOptions } from './admin/cluster-events.ts';
export type { CoordinatorRepair, RepairCoordinatorOptions } from './admin/coordinator-repair.ts';
export type { BrokerBalance, PlannedMove, SpreadPlan } from './admin/core/spread-plan.ts';
export type { SettingDifference } from './admin/differences.ts';
export type {
  GroupAdmin,
  GroupInfo,
  GroupMemberInfo,
  GroupPartitionInfo,
  GroupReset,
  GroupResetStep,
  GroupSettingInfo,
  GroupSummaryInfo,
} from './admin/group-admin.ts';
export type { ClusterHealth, RoundTrip, VoterHealth } from './admin/health.ts';
export type { LogLevelOptions, NodeLogLevel } from './admin/node-admin.ts';
export type { JobRef } from './admin/queues/job-id.ts';
export type { JobInfo, JobPage, JobQuery, JobState } from './admin/queues/job-list.ts';
export type {
  JobCounts,
  QueueAdmin,
  QueueInfo,
  QueuePartitionInfo,
  QueueSpec,
  QueueSummary,
  QueueWorkerInfo,
} from './admin/queues/queue-admin.ts';
export type { QueueConfig, StoredQueueConfig } from './admin/queues/queue-config.ts';
export type { RedriveOptions, RedriveResult } from './admin/queues/redrive.ts';
export type {
  DecommissionProgress,
  DrainProgress,
  LaggingReplica,
  ReassignmentInfo,
  RemovalProgress,
  SpreadOptions,
} from './admin/reassignments.ts';
export type {
  BrokerDetails,
  PartitionStats,
  TopicStats,
  TopicStatsOptions,
} from './admin/statistics.ts';
export type {
  ListOptions,
  PartitionInfo,
  ReplicaProgressInfo,
  SettingInfo,
  TopicInfo,
  TopicSpec,
  TopicSummary,
} from './admin/topic-admin.ts';
export type {
  ListTransactionsOptions,
  TransactionAdmin,
  TransactionInfo,
  TransactionSummary,
} from './admin/transaction-admin.ts';
export type { Client } from './client.ts';
export type { ClientLogger } from './client-log.ts';
export type { CloseOptions } from './closing.ts';
export { type ConnectOptions, connect } from './connect.ts';
export type { CredentialOptions } from './connection/credentials.ts';
export type { Consumer } from './consumer/consumer.ts';
export type {
  ConsumerEvent,
  ConsumerOptions,
} from './consumer/consumer-options.ts';
export type { BatchHandler, RecordHandler } from './consumer/handler-runner.ts';
export type {
  BatchOptions,
  BatchRunOptions,
  RetryOptions,
  RunOptions,
} from './consumer/run-options.ts';
export type { TransformHandler, TransformOptions } from './consumer/transform.ts';
export type { RequestOptions } from './context/admin-calls.ts';
export type { EnsureOptions, EnsureResult } from './definitions/ensure.ts';
export type { JobOptions, JobQueue, NewJob } from './definitions/job-queue.ts';
export { defineQueue, type JobOf, type Queue, type QueueDefinition } from './definitions/queue.ts';
export { NonRetriableError } from './errors.ts';
export type { FencedPartition, Lock } from './lock/lock.ts';
export type {
  LockAdmin,
  LockClaimInfo,
  LockHolder,
  LockInfo,
  LockSummary,
} from './lock/lock-admin.ts';
export type { LockOptions } from './lock/lock-manager.ts';
export type { SentBatch, WrittenRange } from './producer/batch-waiters.ts';
export type { BulkSummary, BulkWriter } from './producer/bulk-writer.ts';
export type {
  BarrierResult,
  DurabilityOptions,
  DurabilityStatus,
  DurabilityTarget,
} from './producer/durability.ts';
export type { Producer } from './producer/producer.ts';
export type {
  Partitioner,
  ProducerOptions,
  ProducerRetry,
  SendBatchOptions,
  SendOptions,
} from './producer/producer-options.ts';
export type { Receipt } from './producer/receipt.ts';
export type { Transaction, TransactionalConsumer } from './producer/transaction.ts';
export type { Job, JobControls, JobRetryOptions } from './queue/job.ts';
export type {
  JobHandler,
  QueueRunOptions,
  QueueWorker,
  QueueWorkerOptions,
} from './queue/queue-worker.ts';
export type { Reader } from './reader/reader.ts';
export type { Isolation, ReadEnd, ReaderOptions, ReadStart } from './reader/reader-options.ts';
export type { ProducerRecord } from './records/producer-record.ts';
export type { ReadBatch, ReadRecord } from './records/read-record.ts';
export type { Schedule } from './schedule/schedule.ts';
export type {
  ListSchedulesOptions,
  ScheduleAdmin,
  ScheduleInfo,
} from './schedule/schedule-admin.ts';
export type { ScheduleOptions } from './schedule/schedule-options.ts';
export { Session } from './session.ts';
export type {
  ClientCounters,
  ClientStats,
  ConsumerPartitionStats,
  ConsumerStats,
} from './stats.ts';
export {
  type Codec,
  codecs,
  type Format,
  type InputOf,
  type OutputOf,
  type Schema,
  type SchemaOptions,
} from './typed/codecs.ts';
export type { InvalidRecordListener } from './typed/record-decoder.ts';
export {
  type DeadLetterTopic,
  defineTopic,
  type RecordFor,
  type RecordOf,
  type Topic,
  type TopicDefinition,
  type TopicOptions,
  type TypedRecord,
} from './typed/topic.ts';
