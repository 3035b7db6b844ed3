/**
 * The read-only subset of the client API that the web console needs, for records and groups that
 * live on other brokers. The real client satisfies it structurally and `broker/main` supplies one,
 * so this layer does not depend on `client/`.
 */
import type { GroupView } from '../../../proto/console/messages.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import type { RecordCursor } from '../../../proto/records/record-cursor.ts';

export interface ConsoleClient {
  readonly admin: {
    describeCluster(options: ConsoleCallOptions): Promise<{ readonly partitions: number }>;
  };
  readonly groups: {
    list(options: ConsoleCallOptions): Promise<readonly { readonly group: string }[]>;
    describe(group: string, options: ConsoleCallOptions): Promise<ConsoleGroup>;
  };
  reader(options: ConsoleReaderOptions): { batches(): AsyncIterable<ConsoleBatch> };
  close(): Promise<void>;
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

export type PageStart = 'earliest' | { readonly last: number } | { readonly offset: bigint };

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
