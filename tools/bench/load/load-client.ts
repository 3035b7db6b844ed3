/** The client interface of the load generator. It has a gRPC and a Kafka implementation. */
import type { Acks } from '../../../proto/model/acks.ts';
import type { CompressionName } from '../../../proto/records/compression-id.ts';
import type { LoadRecord } from './records.ts';

export interface ProducerSpec {
  readonly topic: string;
  /** In Kafka's protocol, `semi-sync` is `acks=1`. The topic must then set `kafka.acks.one`. `none` needs gRPC. */
  readonly acks: Acks;
  readonly compression: CompressionName;
  readonly batchBytes: number;
}

export interface LoadProducer {
  /** Resolves once all of the records are acknowledged. Only gRPC can change `acks` for one send. */
  send(records: readonly LoadRecord[], options?: { readonly acks: Acks }): Promise<unknown>;
  close(): Promise<void>;
}

export interface ReadSource {
  readonly topic: string;
  /** The first offset of each partition to read. By default, all are read from their start. */
  readonly offsets?: ReadonlyMap<number, number> | undefined;
  /** Reads as the only member of this group, one record at a time. Only over gRPC. */
  readonly group?: string;
  /** If false, the read ends at the current end of the log. Only over gRPC. */
  readonly follow?: boolean;
}

export interface LoadClient {
  openProducer(spec: ProducerSpec): Promise<LoadProducer>;
  /** Passes on the value of each record until the signal aborts. */
  read(
    source: ReadSource,
    onValue: (value: Buffer | null) => void,
    signal: AbortSignal,
  ): Promise<void>;
}
