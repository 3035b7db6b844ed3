/** Runs the benchmarks' loads with the generator of `highwater bench`, in a process of its own. */
import { randomUUID } from 'node:crypto';
import { LoadGenerator } from '../../client/cli/load/generator.ts';
import type { ReadResult } from '../../client/cli/load/read-load.ts';
import type { RecordShape } from '../../client/cli/load/records.ts';
import type { WriteResult } from '../../client/cli/load/write-load.ts';
import { workerFlags } from '../harness/worker.ts';

/** A topic of random records of one size. */
export interface LoadTopic {
  readonly topic: string;
  readonly partitions: number;
  readonly valueBytes: number;
}

/** Writes `count` records at `acks=all`, as fast as they are acknowledged. */
export interface ProduceLoad {
  readonly count: number;
  readonly inFlightBytes: number;
  /** With 1, records go through `send`, and otherwise through `sendBatch`. By default, 1 MiB of them. */
  readonly recordsPerSend?: number;
  /** Keys spread the records over the partitions. */
  readonly isKeyed?: boolean;
  /** By default the client's own limit, 1 MiB. */
  readonly batchBytes?: number;
}

const MiB = 1024 * 1024;
const tag = 1;
const idleMs = 10_000;

export function recordShape(bytes: number, isKeyed = false): RecordShape {
  return { bytes, isKeyed, content: 'random', tag };
}

export class LoadClient implements AsyncDisposable {
  readonly #generator: LoadGenerator;
  #preparedTopic: string | undefined;

  constructor(brokers: readonly string[], flags: readonly string[] = workerFlags) {
    this.#generator = new LoadGenerator({ protocol: 'grpc', options: { brokers } }, flags);
  }

  /** Further loads on the same topic reuse the first one's producer. Rejects if a send fails. */
  async produce(
    { topic, partitions, valueBytes }: LoadTopic,
    load: ProduceLoad,
  ): Promise<WriteResult> {
    const { count, batchBytes = MiB, recordsPerSend = Math.ceil(MiB / valueBytes) } = load;
    if (this.#preparedTopic !== topic) {
      const records = recordShape(valueBytes, load.isKeyed);
      const producer = { acks: 'all', compression: 'none', batchBytes, producers: 1 } as const;
      await this.#generator.prepare({ topic, partitions, records, ...producer });
      this.#preparedTopic = topic;
    }
    const sendsInFlight = Math.max(
      1,
      Math.floor(load.inFlightBytes / (recordsPerSend * valueBytes)),
    );
    const result = await this.#generator.write({
      kind: 'full-speed',
      count,
      recordsPerSend,
      sendsInFlight,
    });
    if (result.error !== undefined) throw new Error(`${topic}: ${result.error}`);
    return result;
  }

  /** Reads `count` records from the start, as the only member of a new group. */
  consume({ topic }: LoadTopic, count: number): Promise<ReadResult> {
    return this.#generator.read({ topic, tag, count, idleMs, group: randomUUID() });
  }

  /** Reads `count` records from one node's replicas, or as many as they have. */
  readReplicas({ topic }: LoadTopic, count: number, node: number): Promise<ReadResult> {
    return this.#generator.read({ topic, tag, count, idleMs, node });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#generator.close();
  }
}
