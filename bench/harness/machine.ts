/** Describes the machine under test and reads per-process CPU and memory usage from /proc. */

import { readFileSync } from 'node:fs';
import { mkdir, open, readdir, rm, stat, statfs } from 'node:fs/promises';
import { availableParallelism, cpus, loadavg, release, totalmem, type } from 'node:os';
import { join } from 'node:path';
import { crc32cProvider } from '../../proto/records/crc32c.ts';
import { median } from './figures.ts';

export interface MachineFacts {
  readonly cpu: string;
  readonly cores: number;
  readonly memoryGB: number;
  readonly kernel: string;
  readonly node: string;
  /** The CRC-32C implementation used by the nodes, clients and baselines. */
  readonly checksums: string;
  readonly dataPath: string;
  /** Median time to write and flush 4 KiB. */
  readonly fdatasyncMs: number;
  /** One-minute load average at the start. Other work on the machine distorts the results. */
  readonly loadAverage: number;
}

const fileSystemsInMemory = new Map([
  [0x01021994, 'tmpfs'],
  [0x858458f6, 'ramfs'],
]);

/** Collects the machine details. Throws if `dataPath` is on an in-memory file system. */
export async function readMachineFacts(dataPath: string): Promise<MachineFacts> {
  await mkdir(dataPath, { recursive: true });
  const inMemory = fileSystemsInMemory.get((await statfs(dataPath)).type);
  if (inMemory !== undefined) {
    throw new Error(`${dataPath} is on ${inMemory}; use --data to choose a path on a real disk`);
  }
  return {
    cpu: cpus()[0]?.model ?? 'unknown',
    cores: availableParallelism(),
    memoryGB: Math.round(totalmem() / 1e8) / 10,
    kernel: `${type()} ${release()}`,
    node: process.version,
    checksums: crc32cProvider(),
    dataPath,
    fdatasyncMs: await measureFdatasync(dataPath),
    loadAverage: Math.round((loadavg()[0] ?? 0) * 100) / 100,
  };
}

async function measureFdatasync(dataPath: string): Promise<number> {
  const path = join(dataPath, `fdatasync-${process.pid}`);
  const file = await open(path, 'w');
  const times: number[] = [];
  for (let round = 0; round < 5; round++) {
    const started = performance.now();
    await file.write(Buffer.alloc(4096, round), 0, 4096, round * 4096);
    await file.datasync();
    times.push(performance.now() - started);
  }
  await file.close();
  await rm(path);
  return Math.round(median(times) * 1000) / 1000;
}

/** The unit of CPU times in /proc (USER_HZ). */
const ticksPerSecond = 100;
const userField = 11;
const systemField = 12;

/** CPU seconds of a process since its start, all threads, user and system. */
export function cpuSecondsOf(pid: number): number {
  const line = readFileSync(`/proc/${pid}/stat`, 'utf8');
  // Skip the command name, which may itself contain spaces and parentheses.
  const fields = line.slice(line.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[userField]) + Number(fields[systemField])) / ticksPerSecond;
}

/** Anonymous resident memory in MB, which excludes file-backed and shared pages. */
export function rssAnonMegabytes(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const kilobytes = Number(/^RssAnon:\s+(\d+) kB$/m.exec(status)?.[1]);
  return (kilobytes * 1024) / 1e6;
}

/** MB that a process has read from storage since its start. Page cache hits do not count. */
export function diskReadMegabytes(pid: number): number {
  return Number(/^read_bytes: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]) / 1e6;
}

/** The MB allocated to these files and directories. Files may be deleted during the count. */
export async function diskMegabytes(paths: readonly string[]): Promise<number> {
  let megabytes = 0;
  for (const path of paths) {
    try {
      const entry = await stat(path);
      const names = entry.isDirectory() ? await readdir(path) : [];
      megabytes +=
        (entry.blocks * 512) / 1e6 + (await diskMegabytes(names.map((name) => join(path, name))));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }
  return megabytes;
}
