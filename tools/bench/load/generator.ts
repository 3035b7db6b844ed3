/** A process that generates load for one cluster, so that it shares no event loop with anything else. */
import { pathToFileURL } from 'node:url';
import type { ConnectOptions } from '../../../client/connect.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import type { KafkaClientOptions } from '../../lib/kafka-client/kafka-client.ts';
import type { ReadLoad, ReadResult } from './read-load.ts';
import { startWorker, type Worker } from './worker.ts';
import type { WriteLoad, WriteResult, WriterSpec } from './write-load.ts';

/** The options are sent to another process, so they must not contain functions or signals. */
export type LoadConnection =
  | { readonly protocol: 'grpc'; readonly options: ConnectOptions }
  | { readonly protocol: 'kafka'; readonly options: KafkaClientOptions };

export type GeneratorRequest = { readonly connection: LoadConnection } & (
  | { readonly kind: 'connect' }
  | { readonly kind: 'writes-ended' }
  | { readonly kind: 'prepare'; readonly spec: WriterSpec }
  | { readonly kind: 'write'; readonly load: WriteLoad }
  | { readonly kind: 'read'; readonly load: ReadLoad }
);

/** It takes one call at a time, except for `endFollowing`. */
export class LoadGenerator implements AsyncDisposable {
  readonly #connection: LoadConnection;
  readonly #worker: Worker<GeneratorRequest, unknown>;

  /** `flags` are options for Node. The process always runs the compiled client. */
  constructor(connection: LoadConnection, flags: readonly string[] = []) {
    const program = pathToFileURL(packagePath('dist/tools/bench/load/generator-worker.js'));
    this.#connection = connection;
    this.#worker = startWorker(program, { flags });
  }

  get pid(): number {
    return this.#worker.pid;
  }

  /** Resolves once the process has started. Other calls also connect, if it has not yet. */
  async connect(): Promise<void> {
    await this.#worker.call({ kind: 'connect', connection: this.#connection });
  }

  /** Opens the producers for later calls of `write`, in place of any earlier ones. */
  async prepare(spec: WriterSpec): Promise<void> {
    await this.#worker.call({ kind: 'prepare', connection: this.#connection, spec });
  }

  async write(load: WriteLoad): Promise<WriteResult> {
    const request = { kind: 'write', connection: this.#connection, load } as const;
    return (await this.#worker.call(request)) as WriteResult;
  }

  async read(load: ReadLoad): Promise<ReadResult> {
    const request = { kind: 'read', connection: this.#connection, load } as const;
    return (await this.#worker.call(request)) as ReadResult;
  }

  /** Tells a read with `isFollowing` that no more records will be written. */
  async endFollowing(): Promise<void> {
    await this.#worker.call({ kind: 'writes-ended', connection: this.#connection });
  }

  /** Ends the process. A pending call rejects. */
  close(): Promise<void> {
    return this.#worker.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
