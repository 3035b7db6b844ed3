/** Runs the Go program in `bench/driver`, one process per command. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Tally } from '../../tools/bench/load/records.ts';
import { driverProgram } from './locations.ts';

export const driverValueBytes = 1024;
export const driverNote =
  'franz-go: idempotent, acks=all, 5 ms linger, no compression, 32 MiB buffered, default fetch sizes';

/** How long a command may run beyond its planned duration. */
const graceSeconds = 180;

/** A line of the driver's output. See `result` in `meter.go`. */
export interface DriverResult extends Tally {
  /** True for the sample of one second, which the driver's `-ticks` flag asks for. */
  readonly isTick?: boolean;
  readonly requests: number;
  readonly seconds: number;
  readonly megabytesPerSecond: number;
  readonly cpuSeconds: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxGapMs: number;
  readonly leader?: number;
}

/** The driver's flags, which it describes when run without arguments. */
export interface DriverOptions {
  readonly config?: string;
  readonly records?: number;
  readonly seconds?: number;
  readonly rate?: number;
  readonly clients?: number;
  readonly 'batch-bytes'?: number;
  readonly 'fetch-bytes'?: number;
  readonly 'value-bytes'?: number;
  readonly 'linger-ms'?: number;
  readonly keyed?: boolean;
  readonly json?: boolean;
  readonly compression?: 'lz4' | 'zstd';
  readonly defaults?: boolean;
  readonly committed?: boolean;
  /** Makes `consume` follow the topic until this aborts. */
  readonly followUntil?: AbortSignal;
  /** Receives the figures of every second. */
  readonly onSample?: (sample: DriverResult) => void;
}

export interface DriverTopic {
  readonly protocol: 'kafka' | 'nats';
  readonly brokers: readonly string[];
  readonly topic: string;
  readonly partitions: number;
  /** A command that runs the driver elsewhere, such as in a network namespace. */
  readonly prefix?: readonly string[] | undefined;
}

/** Runs a command on a topic. Rejects if the driver reports any error, or hangs. */
export async function drive(
  command: 'create' | 'produce' | 'await' | 'deliver' | 'transact' | 'consume' | 'share' | 'delete',
  { protocol, prefix = [], ...topic }: DriverTopic,
  { followUntil, onSample, ...options }: DriverOptions = {},
): Promise<DriverResult> {
  const flags = {
    ...topic,
    ...options,
    follow: followUntil !== undefined,
    ticks: onSample !== undefined,
  };
  const [program, ...start] = [...prefix, driverProgram];
  const child = spawn(program, [
    ...start,
    protocol === 'nats' ? `nats-${command}` : command,
    ...Object.entries(flags).map(([name, value]) => `-${name}=${String(value)}`),
  ]);
  const startWatchdog = (): void => {
    setTimeout(() => child.kill('SIGKILL'), ((options.seconds ?? 0) + graceSeconds) * 1000).unref();
  };
  if (followUntil === undefined) startWatchdog();
  followUntil?.addEventListener('abort', () => {
    child.kill('SIGINT');
    startWatchdog();
  });
  const errors: Buffer[] = [];
  const results: DriverResult[] = [];
  child.stderr.on('data', (chunk: Buffer) => errors.push(chunk));
  createInterface(child.stdout).on('line', (line) => {
    const result = JSON.parse(line) as DriverResult;
    if (result.isTick === true) onSample?.(result);
    else results.push(result);
  });
  await once(child, 'close');
  if (child.exitCode === 0 && results[0] !== undefined) return results[0];
  const reason = Buffer.concat(errors).toString().trim() || `${command} did not finish in time`;
  throw new Error(`the driver failed: ${reason}`);
}
