/** Worker process that runs Highwater's partition log. */
import { readdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { DataDirectory } from '../../broker/storage/data-directory.ts';
import type { PartitionLog } from '../../broker/storage/log/partition-log.ts';
import { defaultLogConfig, type LogConfig } from '../../broker/storage/log-config.ts';
import { LogDirectory } from '../../broker/storage/log-directory.ts';
import { logTables } from '../../broker/storage/log-store.ts';
import { indexTables } from '../../broker/storage/segment/index-store.ts';
import { partitionNumber, topicId } from '../../proto/model/ids.ts';
import { offset } from '../../proto/model/offset.ts';
import { readBatchHeader } from '../../proto/records/batch-header.ts';
import { silentLogger } from '../../proto/runtime/logger.ts';
import { lmdbKeyValueOpener } from '../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { nodeFileSystem } from '../../proto/runtime/node/node-file-system.ts';
import { nodeRandom } from '../../proto/runtime/node/node-random.ts';
import { oncePerTick } from '../../proto/runtime/time-slicing.ts';
import { serveWorker } from '../harness/worker.ts';
import { BatchPool } from './batches.ts';
import { groupBytes, type LogRequest, type LogResponse, windowBytes } from './requests.ts';
import { SteadyClock } from './steady-clock.ts';

const topic = topicId('00000000-0000-4000-8000-000000000001');
const fs = nodeFileSystem();

/** `release` closes the logs and unlocks the directory for the next request. */
type Opened = LogDirectory & { readonly release: () => Promise<void> };

/**
 * Keeps one log directory reachable. V8 discards optimized code when the last object of a shape is
 * collected, and would otherwise recompile the log in every round.
 */
let firstOpened: Opened | undefined;

async function openLogs(
  path: string,
  config: Partial<LogConfig> = {},
  maxWriteBytes: number = groupBytes,
): Promise<Opened> {
  const opener = lmdbKeyValueOpener({ clock: nodeClock });
  const directory = await DataDirectory.open(fs, path);
  await directory.clearCleanShutdown();
  const meta = await opener.open(`${path}/meta`, { durability: 'synced', tables: logTables });
  const index = await opener.open(`${path}/index`, { durability: 'unsynced', tables: indexTables });
  const logs = await LogDirectory.open({
    directory,
    clock: nodeClock,
    random: nodeRandom,
    logger: silentLogger,
    meta,
    index,
    limits: {
      tailCacheBytes: 32e6,
      maxUnstoredBytesPerLog: 2 * windowBytes,
      maxWriteBytes,
    },
    configOf: () => ({ ...defaultLogConfig, ...config }),
    onFatal: (caught) => {
      throw caught;
    },
  });
  const release = async (): Promise<void> => {
    await logs.close({ brokerEpoch: undefined });
    await meta.close();
    await index.close();
    await directory.release();
  };
  const opened = Object.assign(logs, { release });
  firstOpened ??= opened;
  return opened;
}

async function makeLogs(directory: LogDirectory, count: number): Promise<PartitionLog[]> {
  const keys = Array.from({ length: count }, (_, at) => ({
    topicId: topic,
    partition: partitionNumber(at),
  }));
  return directory.create(keys);
}

/** Measures the wall-clock and CPU time of `work`, which returns a byte count. */
async function timed(work: () => Promise<number>): Promise<Omit<LogResponse, 'errors'>> {
  const cpu = process.cpuUsage();
  const startedAt = performance.now();
  const bytes = await work();
  const seconds = (performance.now() - startedAt) / 1000;
  const used = process.cpuUsage(cpu);
  return { bytes, seconds, cpuSeconds: (used.user + used.system) / 1e6 };
}

async function append(request: Extract<LogRequest, { kind: 'append' }>): Promise<LogResponse> {
  const directory = await openLogs(request.path, { flush: request.flush }, request.writeBytes);
  const [log] = await makeLogs(directory, 1);
  if (log === undefined) throw new Error('failed to create the benchmark log');
  const pool = BatchPool.of(request.batchBytes);
  const count = Math.ceil(request.totalBytes / request.batchBytes);
  const clock = new SteadyClock(request.batchBytes);
  await fillWindow(log, pool, count, (stored) => clock.stored(stored));
  const run = clock.ended(count);
  const errors = await verify(log, pool, count);
  await directory.release();
  return { ...run, errors };
}

/** Appends `count` batches, keeping `windowBytes` in flight, and resolves when all are stored. */
function fillWindow(
  log: PartitionLog,
  pool: BatchPool,
  count: number,
  onStored: (count: number) => void = () => undefined,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const refill = (): void => {
      onStored(log.storedEnd);
      while (log.logEndOffset < count && log.unstoredBytes < windowBytes) {
        const result = log.append([pool.at(log.logEndOffset)]);
        if (result.kind === 'rejected') return reject(new Error(`rejected: ${result.code}`));
      }
      if (log.storedEnd >= count) resolve();
    };
    // Defer the refill so that it overlaps the log's next write, as it does in the baseline.
    const refillSoon = oncePerTick(nodeClock, refill);
    log.setListener({ onStored: refillSoon, onFailure: ({ code }) => reject(new Error(code)) });
    refill();
  });
}

async function rounds(request: Extract<LogRequest, { kind: 'rounds' }>): Promise<LogResponse> {
  const directory = await openLogs(request.path);
  const logs = await makeLogs(directory, request.logs);
  const pool = BatchPool.of(Math.floor(request.roundBytes / request.logs));
  const stored = new StoredCount();
  for (const log of logs) {
    log.setListener({
      onStored: (storedEnd) => stored.note(storedEnd),
      onFailure: ({ code }) => stored.fail(new Error(code)),
    });
  }
  const round = async (at: number): Promise<void> => {
    const all = stored.all(at + 1, logs.length);
    for (const log of logs) log.append([pool.at(at)]);
    await all;
  };
  const warmUp = 3;
  for (let at = 0; at < warmUp; at++) await round(at);
  const run = await timed(async () => {
    for (let at = 0; at < request.rounds; at++) await round(warmUp + at);
    return request.rounds * request.roundBytes;
  });
  const errors: string[] = [];
  for (const log of logs) errors.push(...(await verify(log, pool, warmUp + request.rounds)));
  await directory.release();
  return { ...run, errors };
}

/** Resolves when every log has stored a round. */
class StoredCount {
  #end = 0;
  #missing = 0;
  #done: (() => void) | undefined;
  #failed: ((error: Error) => void) | undefined;

  all(end: number, logs: number): Promise<void> {
    this.#end = end;
    this.#missing = logs;
    return new Promise((resolve, reject) => {
      this.#done = resolve;
      this.#failed = reject;
    });
  }

  note(storedEnd: number): void {
    if (storedEnd < this.#end) return;
    this.#missing--;
    if (this.#missing === 0) this.#done?.();
  }

  fail(error: Error): void {
    this.#failed?.(error);
  }
}

/** Checks that the log holds every batch once, in order, with the expected CRC. */
async function verify(log: PartitionLog, pool: BatchPool, count: number): Promise<string[]> {
  let next = 0;
  const upTo = log.logEndOffset;
  while (next < count) {
    const read = await log.read({ from: offset(next), maxBytes: 1 << 20, upTo });
    if (read.bytes === 0) break;
    for (const bytes of read.buffers) {
      for (let at = 0; at < bytes.length; ) {
        const header = readBatchHeader(bytes, at);
        if (header.kind !== 'batch' || header.baseOffset !== next)
          return [`invalid or out-of-order batch at offset ${next}`];
        if (header.crc !== pool.crcAt(next)) return [`CRC mismatch at offset ${next}`];
        at += header.byteLength;
        next++;
      }
    }
    read.release();
  }
  return next === count ? [] : [`found ${next} of ${count} batches`];
}

/** Fills a log without closing it, which leaves all its data past the recovery point. */
async function fill(request: Extract<LogRequest, { kind: 'fill' }>): Promise<LogResponse> {
  const directory = await openLogs(request.path, { flush: 'os' });
  const [log] = await makeLogs(directory, 1);
  if (log === undefined) throw new Error('failed to create the benchmark log');
  const pool = BatchPool.of(64 * 1024);
  const count = Math.ceil(request.totalBytes / (64 * 1024));
  const run = await timed(async () => {
    await fillWindow(log, pool, count);
    return request.totalBytes;
  });
  return { ...run, errors: [] };
}

async function read(path: string): Promise<LogResponse> {
  const directory = await openLogs(path);
  const log = directory.get({ topicId: topic, partition: partitionNumber(0) });
  if (log === undefined)
    throw new Error('the benchmark log is missing; send a "fill" request first');
  const upTo = log.logEndOffset;
  await log.findTimestamp(Number.MAX_SAFE_INTEGER); // Load the indexes before timing.
  const run = await timed(async () => {
    let bytes = 0;
    for (let from = offset(0); from < upTo; ) {
      const part = await log.read({ from, maxBytes: 1 << 20, upTo });
      bytes += part.bytes;
      from = part.endOffset;
      part.release();
    }
    return bytes;
  });
  await directory.release();
  return { ...run, errors: run.bytes === log.bytes ? [] : [`${run.bytes} of ${log.bytes} bytes`] };
}

async function create(request: Extract<LogRequest, { kind: 'create' }>): Promise<LogResponse> {
  const directory = await openLogs(request.path);
  const logs = await makeLogs(directory, request.logs);
  const pool = BatchPool.of(1024);
  for (const log of logs) log.append([pool.at(0)]);
  await Promise.all(logs.map((log) => log.flush()));
  await directory.release();
  const found = readdirSync(`${request.path}/logs`).length;
  const errors = found === request.logs ? [] : [`${found} folders of ${request.logs}`];
  return { bytes: 0, seconds: 0, cpuSeconds: 0, errors };
}

async function start(request: Extract<LogRequest, { kind: 'start' }>): Promise<LogResponse> {
  const errors: string[] = [];
  let directory: Opened | undefined;
  const run = await timed(async () => {
    directory = await openLogs(request.path);
    for (const key of directory.keys()) {
      if ((directory.get(key)?.logEndOffset ?? 0) === 0)
        errors.push('a log is empty after restart');
    }
    return 0;
  });
  const cpu = process.cpuUsage();
  await sleep(request.idleMs);
  const used = process.cpuUsage(cpu);
  const idlePercent = request.idleMs === 0 ? 0 : (used.user + used.system) / 10 / request.idleMs;
  await directory?.release();
  return { ...run, errors: [...new Set(errors)], idlePercent };
}

serveWorker(async (request: LogRequest): Promise<LogResponse> => {
  switch (request.kind) {
    case 'append':
      return append(request);
    case 'rounds':
      return rounds(request);
    case 'fill':
      return fill(request);
    case 'read':
      return read(request.path);
    case 'create':
      return create(request);
    case 'start':
      return start(request);
  }
});
