/** Reads the CPU, memory and disk usage of processes. Without `/proc`, as on macOS, each reading is NaN. */

import { existsSync, readFileSync } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';

const hasProc = existsSync('/proc/self/stat');

/** Returns an empty text if there is no `/proc`. */
export function readProc(path: string): string {
  return hasProc ? readFileSync(`/proc/${path}`, 'utf8') : '';
}

/** The unit of CPU times in /proc (USER_HZ). */
const jiffiesPerSecond = 100;
const userField = 11;
const systemField = 12;

/** CPU seconds of a process since its start, all threads, user and system. */
export function cpuSecondsOf(pid: number): number {
  const line = readProc(`${pid}/stat`);
  // Skip the command name, which may itself contain spaces and parentheses.
  const fields = line.slice(line.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[userField]) + Number(fields[systemField])) / jiffiesPerSecond;
}

export function cpuSecondsOfAll(processes: ReadonlyArray<{ readonly pid: number }>): number {
  return processes.reduce((sum, { pid }) => sum + cpuSecondsOf(pid), 0);
}

/** CPU seconds that a virtual machine has been ready to run while its host ran something else. */
export function stolenCpuSeconds(): number {
  return Number(/^cpu +(?:\d+ ){7}(\d+)/.exec(readProc('stat'))?.[1]) / jiffiesPerSecond;
}

/** The system calls with which a process has read or written files and sockets since its start. */
export function ioCallsOf(pid: number): number {
  const [, reads, writes] = /^syscr: (\d+)\nsyscw: (\d+)$/m.exec(readProc(`${pid}/io`)) ?? [];
  return Number(reads) + Number(writes);
}

/** Anonymous resident memory in MB, which excludes file-backed and shared pages. */
export function rssAnonMegabytes(pid: number): number {
  const status = readProc(`${pid}/status`);
  const kilobytes = Number(/^RssAnon:\s+(\d+) kB$/m.exec(status)?.[1]);
  return (kilobytes * 1024) / 1e6;
}

/** The most memory that a process has had resident, in MB. */
export function peakRssMegabytes(pid: number): number {
  return (Number(/^VmHWM:\s+(\d+) kB$/m.exec(readProc(`${pid}/status`))?.[1]) * 1024) / 1e6;
}

/** MB that a process has read from storage since its start. Page cache hits do not count. */
export function diskReadMegabytes(pid: number): number {
  return Number(/^read_bytes: (\d+)$/m.exec(readProc(`${pid}/io`))?.[1]) / 1e6;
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
