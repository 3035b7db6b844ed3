/** Baseline worker: moves the same bytes as the partition log, using plain `node:fs` calls. */
import * as files from 'node:fs';
import { open } from 'node:fs/promises';
import { serveWorker } from '../harness/worker.ts';
import { BatchPool } from './batches.ts';
import { type LogRequest, type LogResponse, windowBytes } from './requests.ts';
import { SteadyClock } from './steady-clock.ts';

async function append(request: Extract<LogRequest, { kind: 'append' }>): Promise<LogResponse> {
  const pool = BatchPool.of(request.batchBytes);
  const count = Math.ceil(request.totalBytes / request.batchBytes);
  const path = `${request.path}/bare`;
  const handle = await open(path, 'w+');
  const clock = new SteadyClock(request.batchBytes);
  if (request.flush === 'os') await writeAll(handle.fd, pool, { count, request, clock });
  else await writeAndFlush(handle.fd, pool, { count, request, clock });
  const run = clock.ended(count);
  const { size } = await handle.stat();
  await handle.close();
  const bytes = count * request.batchBytes;
  return { ...run, errors: size === bytes ? [] : [`bare: ${size} bytes of ${bytes}`] };
}

interface Job {
  readonly count: number;
  readonly request: Extract<LogRequest, { kind: 'append' }>;
  readonly clock: SteadyClock;
}

/** Keeps one write in flight and prepares the next group meanwhile. */
async function writeAll(
  fd: number,
  pool: BatchPool,
  { count, request, clock }: Job,
): Promise<void> {
  const { batchBytes, writeBytes } = request;
  const limit = { count, batchBytes, writeBytes };
  let position = 0;
  let at = 0;
  let group = nextGroup(pool, at, limit);
  while (group.length > 0) {
    const writing = writev(fd, group, position);
    at += group.length;
    group = nextGroup(pool, at, limit);
    position += await writing;
    clock.stored(position / batchBytes);
  }
}

/** Keeps writing while one fdatasync is in flight. Each flush covers all earlier writes. */
async function writeAndFlush(
  fd: number,
  pool: BatchPool,
  { count, request, clock }: Job,
): Promise<void> {
  const { batchBytes, writeBytes } = request;
  let written = 0;
  let flushed = 0;
  const flushing = { isRunning: false };
  await new Promise<void>((resolve, reject) => {
    const flush = (): void => {
      if (flushing.isRunning || flushed === written) return;
      flushing.isRunning = true;
      const upTo = written;
      files.fdatasync(fd, (error) => {
        if (error !== null) return reject(error);
        flushing.isRunning = false;
        flushed = upTo;
        clock.stored(flushed);
        if (flushed === count) return resolve();
        flush();
        write();
      });
    };
    let isWriting = false;
    const write = (): void => {
      const capacity = Math.floor(windowBytes / batchBytes) - (written - flushed);
      if (isWriting || written === count || capacity <= 0) return;
      isWriting = true;
      const upTo = Math.min(count, written + capacity);
      const group = nextGroup(pool, written, { count: upTo, batchBytes, writeBytes });
      writev(fd, group, written * batchBytes).then(() => {
        isWriting = false;
        written += group.length;
        flush();
        write();
      }, reject);
    };
    write();
  });
}

function nextGroup(
  pool: BatchPool,
  from: number,
  limit: { readonly count: number; readonly batchBytes: number; readonly writeBytes: number },
): Buffer[] {
  const most = Math.max(1, Math.min(1024, Math.floor(limit.writeBytes / limit.batchBytes)));
  const length = Math.min(most, limit.count - from);
  return Array.from({ length }, (_, at) => pool.at(from + at));
}

function writev(fd: number, group: Buffer[], position: number): Promise<number> {
  return new Promise((resolve, reject) => {
    files.writev(fd, group, position, (error, bytes) => {
      if (error === null) resolve(bytes);
      else reject(error);
    });
  });
}

/** Reads a log's segment files sequentially into one reused buffer. */
async function read(path: string): Promise<LogResponse> {
  const folder = `${path}/logs`;
  const [log] = files.readdirSync(folder);
  const names = files.readdirSync(`${folder}/${log}`).sort();
  const piece = Buffer.allocUnsafeSlow(1 << 20);
  const cpu = process.cpuUsage();
  const startedAt = performance.now();
  let bytes = 0;
  for (const name of names) {
    const handle = await open(`${folder}/${log}/${name}`, 'r');
    for (;;) {
      const { bytesRead } = await handle.read(piece, 0, piece.length);
      if (bytesRead === 0) break;
      bytes += bytesRead;
    }
    await handle.close();
  }
  const seconds = (performance.now() - startedAt) / 1000;
  const used = process.cpuUsage(cpu);
  return { bytes, seconds, cpuSeconds: (used.user + used.system) / 1e6, errors: [] };
}

serveWorker(async (request: LogRequest): Promise<LogResponse> => {
  if (request.kind === 'append') return append(request);
  if (request.kind === 'read') return read(request.path);
  throw new Error(`the baseline worker does not support "${request.kind}" requests`);
});
