/** Test fixture: a node's storage on an in-memory disk with virtual time, which tests can crash. */

import { DataDirectory } from '../../../broker/storage/data-directory.ts';
import type { PartitionLog } from '../../../broker/storage/log/partition-log.ts';
import {
  defaultLogConfig,
  type LogConfig,
  type LogLimits,
} from '../../../broker/storage/log-config.ts';
import { LogDirectory } from '../../../broker/storage/log-directory.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { logTables } from '../../../broker/storage/log-store.ts';
import { indexTables } from '../../../broker/storage/segment/index-store.ts';
import {
  clusterId,
  nodeId,
  partitionNumber,
  storageId,
  type TopicIdPartition,
  topicId,
} from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { KeyValueStore } from '../../../proto/runtime/key-value.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { findNode } from '../../../tools/testing/virtual/directory-tree.ts';
import { MemoryDisk } from '../../../tools/testing/virtual/memory-disk.ts';
import type { CrashMode } from '../../../tools/testing/virtual/memory-file.ts';
import { MemoryKeyValueStorage } from '../../../tools/testing/virtual/memory-key-value.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import type { VirtualClock } from '../../../tools/testing/virtual/virtual-clock.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { batch } from './batches.ts';

export const topic = topicId('00000000-0000-4000-8000-000000000001');

const identity = {
  clusterId: clusterId('00000000-0000-4000-8000-00000000000a'),
  nodeId: nodeId(1),
  storageId: storageId('00000000-0000-4000-8000-00000000000b'),
};

export function keyOf(partition: number): TopicIdPartition {
  return { topicId: topic, partition: partitionNumber(partition) };
}

export class LogWorld {
  readonly time = new VirtualTime();
  readonly disk = new MemoryDisk();
  readonly stores = new MemoryKeyValueStorage();
  config: LogConfig = defaultLogConfig;
  limits: Partial<LogLimits> = {};
  fatal: unknown;
  stalledMs = 0;
  /** The `meta` store of the running process. */
  meta: KeyValueStore | undefined;
  readonly #random = new SeededRandom('logs');
  #clock: VirtualClock | undefined;
  #directory: LogDirectory | undefined;
  #isDead = false;

  get directory(): LogDirectory {
    invariant(this.#directory !== undefined, 'the world has been started');
    return this.#directory;
  }

  get clock(): VirtualClock {
    invariant(this.#clock !== undefined, 'the world has been started');
    return this.#clock;
  }

  /** Names of the files of a log. */
  files(partition = 0): Promise<string[]> {
    return this.disk.mount(this.clock).list(`/data/logs/${logName(keyOf(partition))}`);
  }

  /** Advances virtual time until the promise settles. */
  run<Value>(promise: Promise<Value>): Promise<Value> {
    return this.time.complete(promise, 60_000);
  }

  async start(): Promise<LogDirectory> {
    this.fatal = undefined;
    this.#isDead = false;
    this.#clock = this.time.clockFor('node');
    this.#directory = await this.run(this.#open(this.#clock));
    return this.#directory;
  }

  /** Runs only the first `events` events of a startup. The caller then kills the process. */
  async startAndDie(events: number): Promise<void> {
    this.#clock = this.time.clockFor('node');
    this.#open(this.#clock).catch(() => undefined);
    const last = this.time.executedCount + events;
    await this.time.runUntil(() => this.time.executedCount >= last, 1_000);
  }

  /** Whether any journal file has been created. */
  get usesJournal(): boolean {
    const journal = findNode(this.disk.tree.root, '/data/journal');
    return journal?.kind === 'directory' && journal.entries.size > 0;
  }

  async #open(clock: VirtualClock): Promise<LogDirectory> {
    const fs = this.disk.mount(clock);
    const opener = this.stores.mount(clock);
    const directory = await DataDirectory.open(fs, '/data');
    await directory.clearCleanShutdown();
    if (directory.identity === undefined) await directory.format(identity);
    if (directory.cleanShutdown === undefined) await opener.wipe('/data/index');
    const meta = await opener.open('/data/meta', { durability: 'synced', tables: logTables });
    this.meta = meta;
    const index = await opener.open('/data/index', { durability: 'unsynced', tables: indexTables });
    return LogDirectory.open({
      directory,
      clock,
      random: this.#random,
      logger: {
        ...silentLogger,
        warn: (event, _message, fields) => {
          if (event === 'storage-stalled') this.stalledMs = Number(fields?.['ms']);
        },
      },
      meta,
      index,
      limits: this.limits,
      configOf: () => this.config,
      onFatal: (error) => {
        // Ignore errors from a process that has already been killed.
        if (clock === this.#clock && !this.#isDead) this.fatal = error;
      },
    });
  }

  async create(partition = 0): Promise<PartitionLog> {
    const [log] = await this.run(this.directory.create([keyOf(partition)]));
    invariant(log !== undefined, 'create must return one log');
    return log;
  }

  log(partition = 0): PartitionLog {
    const log = this.directory.get(keyOf(partition));
    invariant(log !== undefined, `log ${partition} must exist`);
    return log;
  }

  /** Appends single-record batches from offset 0, each in its own write. */
  async appendSingly(log: PartitionLog, count: number, payload: number): Promise<void> {
    for (let at = 0; at < count; at++) {
      log.append([batch({ baseOffset: at, payload })]);
      await this.settle();
    }
  }

  /** Appends one record to each log within the same tick. */
  async appendToEach(keys: readonly TopicIdPartition[], baseOffset: number): Promise<void> {
    for (const { partition } of keys) this.log(partition).append([batch({ baseOffset })]);
    await this.settle();
  }

  /** Shuts down cleanly. */
  async stop(): Promise<void> {
    await this.run(this.directory.close({ brokerEpoch: undefined }));
    this.kill();
  }

  /** SIGKILL: the kernel keeps what was written. */
  kill(): void {
    this.#isDead = true;
    this.#clock?.stop();
    this.disk.killProcess();
    this.stores.killProcess();
  }

  /** Kills the process and restarts it. */
  crash(): Promise<LogDirectory> {
    this.kill();
    return this.start();
  }

  /** Power loss: only what was synced is certain. */
  powerLoss(random: SeededRandom, mode: CrashMode = 'random'): void {
    this.#isDead = true;
    this.#clock?.stop();
    this.disk.crash(random, mode);
    this.stores.crash(random, mode === 'drop' ? 'drop' : 'random');
  }

  /** Corrupts the first log's metadata. The node must be stopped. */
  async corruptMetadata(): Promise<void> {
    const opener = this.stores.mount(this.time.clockFor('test'));
    const options = { durability: 'synced', tables: logTables } as const;
    const meta = await this.run(opener.open('/data/meta', options));
    const [entry] = meta.range('log-record', {});
    invariant(entry !== undefined, 'a log must exist');
    const value = Buffer.from(entry.value).fill(0xff, 20, 30);
    await this.run(meta.commit([{ table: 'log-record', key: entry.key, value }]));
    await this.run(meta.close());
  }

  /** Advances virtual time, so that in-flight work can finish. */
  settle(ms = 10): Promise<void> {
    return this.time.advance(ms);
  }
}

export async function readWhole(world: LogWorld, log: PartitionLog): Promise<Buffer> {
  const buffers: Buffer[] = [];
  for (let from = log.logStartOffset; from < log.logEndOffset;) {
    const request = { from, maxBytes: 4000, upTo: log.logEndOffset };
    const read = await world.run(Promise.resolve(log.read(request)));
    invariant(read.endOffset > from, `a read at offset ${from} must return a batch`);
    buffers.push(...read.buffers);
    from = read.endOffset;
  }
  return Buffer.concat(buffers);
}

/** Runs the next `events` events, stopping in the middle of whatever is in progress. */
export async function runEvents(world: LogWorld, events: number): Promise<void> {
  const last = world.time.executedCount + events;
  await world.time.runUntil(() => world.time.executedCount >= last, 1_000);
}
