/** Describes the machine that runs a benchmark. It uses only calls that work without `/proc`. */
import { open, rm, statfs } from 'node:fs/promises';
import { availableParallelism, cpus, loadavg, release, totalmem, type } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { enableFastChecksums } from '../../broker/main/fast-checksums.ts';
import { crc32cProvider } from '../../proto/records/crc32c.ts';
import { median } from '../lib/report/figures.ts';

export interface MachineFacts extends Partial<DiskFacts> {
  readonly cpu: string;
  readonly cores: number;
  readonly memoryGB: number;
  readonly kernel: string;
  readonly node: string;
  /** The CRC-32C implementation that nodes use on this machine. */
  readonly checksums: string;
  /** One-minute load average at the start. */
  readonly loadAverage: number;
  /** The share of the cores that other work used just before or just after the run, whichever is higher. */
  readonly busyShare?: number;
}

/** The disk of a cluster on this machine. */
export interface DiskFacts {
  /** Median time to write and flush 4 KiB. */
  readonly fdatasyncMs: number;
  readonly isDiskInMemory: boolean;
  readonly diskFreeBytes: number;
}

/** Linux's magic numbers of tmpfs and ramfs. */
const fileSystemsInMemory = new Set([0x01021994, 0x858458f6]);

const maxIdleShare = 0.25;

/** Whether other work has distorted the results. */
export function wasBusy({ busyShare = 0 }: MachineFacts): boolean {
  return busyShare > maxIdleShare;
}

/**
 * Returns the share of the cores that stays in use for a moment. The load average would not do: it misses
 * work that has just started, and still counts a build that has just ended.
 */
export async function measureBusyShare(): Promise<number> {
  const shares: number[] = [];
  for (let before = cpuTimes(); shares.length < 3;) {
    await sleep(100);
    const after = cpuTimes();
    shares.push((after.busy - before.busy) / (after.total - before.total) || 0);
    before = after;
  }
  return Math.round(100 * Math.min(...shares)) / 100;
}

function cpuTimes(): { readonly busy: number; readonly total: number } {
  let [busy, idle] = [0, 0];
  for (const { times } of cpus()) {
    busy += times.user + times.nice + times.sys + times.irq;
    idle += times.idle;
  }
  return { busy, total: busy + idle };
}

export function describeMachine(): MachineFacts {
  enableFastChecksums();
  return {
    cpu: cpus()[0]?.model ?? 'unknown processor',
    cores: availableParallelism(),
    memoryGB: Math.round(totalmem() / 1e8) / 10,
    kernel: `${type()} ${release()}`,
    node: process.version,
    checksums: crc32cProvider(),
    loadAverage: Math.round((loadavg()[0] ?? 0) * 100) / 100,
  };
}

/** Rejects unless the directory is writable. */
export async function describeDisk(directory: string): Promise<DiskFacts> {
  const { type: fileSystem, bavail, bsize } = await statfs(directory);
  return {
    fdatasyncMs: await measureFlush(join(directory, `highwater-flush-${process.pid}`)),
    isDiskInMemory: fileSystemsInMemory.has(fileSystem),
    diskFreeBytes: bavail * bsize,
  };
}

async function measureFlush(path: string): Promise<number> {
  const file = await open(path, 'wx');
  const times: number[] = [];
  try {
    await rm(path);
    for (let round = 0; round < 5; round++) {
      const startMs = performance.now();
      await file.write(Buffer.alloc(4096, round));
      await file.datasync();
      times.push(performance.now() - startMs);
    }
  } finally {
    await file.close();
  }
  return Math.round(median(times) * 1000) / 1000;
}
