/**
 * The subset of the client API that the web console needs. The real client satisfies it
 * structurally and `broker/main` supplies one, so this layer does not depend on `client/`.
 */
import type {
  GroupView,
  LockClaimView,
  LockView,
  QueueView,
  ReassignmentView,
  RedriveView,
  SettingView,
  TransactionRow,
  TransactionView,
} from '../../proto/console/messages.ts';
import type { Acl } from '../../proto/model/acls.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Quota, QuotaLimits } from '../../proto/model/quotas.ts';
import type { UserInfo } from '../../proto/model/users.ts';
import type { RecordCursor } from '../../proto/records/record-cursor.ts';

export interface ConsoleClient {
  readonly admin: {
    readonly acls: {
      alter(changes: { add?: Acl[]; remove?: Acl[] }, options: ConsoleCallOptions): Promise<number>;
      list(query: object, options: ConsoleCallOptions): Promise<readonly Acl[]>;
      areEnforced(options: ConsoleCallOptions): Promise<boolean>;
    };
    readonly users: Registry<{ password: string }, UserInfo>;
    readonly quotas: Registry<QuotaLimits, Quota>;
    describeCluster(options: ConsoleCallOptions): Promise<{ readonly partitions: number }>;
    describeTopic(name: string, options: ConsoleCallOptions): Promise<Configured>;
    describeBroker(node: number, options: ConsoleCallOptions): Promise<Configured>;
    reassignments(options: ConsoleCallOptions): Promise<readonly ReassignmentView[]>;
    createTopic(spec: TopicSpec, options: ConsoleCallOptions): Promise<unknown>;
    alterTopic(
      name: string,
      config: Record<string, string | undefined>,
      options: ConsoleCallOptions,
    ): Promise<void>;
    addPartitions(name: string, partitions: number, options: ConsoleCallOptions): Promise<void>;
    deleteTopic(name: string, options: ConsoleCallOptions): Promise<void>;
    listQueues(options: ConsoleCallOptions): Promise<readonly { readonly name: string }[]>;
    describeQueue(name: string, options: ConsoleCallOptions): Promise<QueueView>;
    redriveQueue(
      name: string,
      redrive: { limit: number },
      options: ConsoleCallOptions,
    ): Promise<RedriveView>;
    drain(node: number, options: ConsoleCallOptions & { undo?: boolean }): Promise<unknown>;
  };
  readonly transactions: {
    list(options: ConsoleCallOptions): Promise<readonly TransactionRow[]>;
    describe(transactionalId: string, options: ConsoleCallOptions): Promise<TransactionView>;
    abort(transactionalId: string, options: ConsoleCallOptions): Promise<void>;
  };
  readonly locks: {
    list(
      options: ConsoleCallOptions,
    ): Promise<readonly (ConsoleLock & { readonly waiterCount: number })[]>;
    describe(
      name: string,
      options: ConsoleCallOptions,
    ): Promise<ConsoleLock & Pick<LockView, 'waiters'>>;
    release(holder: { name: string; token: bigint }, options: ConsoleCallOptions): Promise<void>;
  };
  readonly groups: {
    delete(group: string, options: ConsoleCallOptions): Promise<void>;
    reset(
      group: string,
      reset: { topic: string; partition?: number; to: LogPosition; dryRun: boolean },
      options: ConsoleCallOptions,
    ): Promise<readonly { partition: number; from: bigint | undefined; to: bigint }[]>;
    list(options: ConsoleCallOptions): Promise<readonly { readonly group: string }[]>;
    describe(group: string, options: ConsoleCallOptions): Promise<ConsoleGroup>;
  };
  reader(options: ConsoleReaderOptions): { batches(): AsyncIterable<ConsoleBatch> };
  producer(options: { deliveryTimeoutMs: number; closeTimeoutMs: number }): {
    send(
      record: ConsoleRecord,
      options: { signal: AbortSignal },
    ): Promise<{ partition: number; offset: bigint | undefined }>;
    close(): Promise<void>;
  };
  close(): Promise<void>;
}

interface Registry<Change, Entry> {
  set(name: string, change: Change, options: ConsoleCallOptions): Promise<void>;
  delete(name: string, options: ConsoleCallOptions): Promise<void>;
  list(options: ConsoleCallOptions): Promise<readonly Entry[]>;
}

interface Configured {
  readonly settings: readonly SettingView[];
}

interface TopicSpec {
  readonly name: string;
  readonly partitions: number;
  readonly replicationFactor?: number;
  readonly config: Readonly<Record<string, string>>;
}

export interface ConsoleRecord {
  readonly topic: string;
  readonly partition?: number;
  readonly key: Buffer | string | null;
  readonly value: Buffer | string | null;
  readonly headers: readonly (readonly [string, Buffer | string | null])[];
}

export interface ConsoleCallOptions {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

export interface ConsoleGroup extends Omit<GroupView, 'partitions'> {
  readonly partitions: readonly {
    readonly topic: string;
    readonly partition: number;
    readonly member: string;
    readonly committed: bigint | undefined;
    readonly highWatermark: bigint | undefined;
    readonly lagRecords: bigint | undefined;
    readonly lagMs: number | undefined;
  }[];
}

export type LogPosition =
  | 'earliest'
  | 'latest'
  | { readonly offset: bigint }
  | { readonly timestamp: number };

export type PageStart = LogPosition | { readonly last: number };

interface ConsoleReaderOptions {
  readonly topic: string;
  readonly partition: number;
  readonly from: PageStart;
  readonly to: 'latest';
  readonly level: 'any';
  readonly prefetchBytesMax: number;
  readonly readFrom?: number;
  readonly signal: AbortSignal;
}

interface ConsoleBatch {
  /** The requested offsets, `to` exclusive. The batch may also hold records outside this range. */
  readonly place: { readonly from: Offset; readonly to: Offset | undefined };
  cursor(): RecordCursor;
}

export interface ConsoleLock {
  readonly name: string;
  readonly holder: (LockClaimView & { readonly token: bigint }) | undefined;
}
