/** Measures partition log appends and reads against plain file I/O, plus recovery and startup. */
import { execFileSync } from 'node:child_process';
import { readdirSync, rmSync } from 'node:fs';
import type { Bench, BenchContext, BenchOutcome, Goal } from '../harness/bench.ts';
import { pageCacheNote, warmMemoryNow } from '../harness/page-cache.ts';
import { interleave, median, ratios, warmUpNote, warmUpUntilStable } from '../harness/rounds.ts';
import { startWorker, type Worker } from '../harness/worker.ts';
import { groupBytes, type LogRequest, type LogResponse, windowBytes } from './requests.ts';

type LogWorker = Worker<LogRequest, LogResponse>;

const appends = [
  { key: 'append_os_16K_vs_bare', flush: 'os', batchBytes: 16 * 1024 },
  { key: 'append_os_128K_vs_bare', flush: 'os', batchBytes: 128 * 1024 },
  { key: 'append_os_1M_vs_bare', flush: 'os', batchBytes: 1024 * 1024 },
  { key: 'append_ack_16K_vs_bare', flush: 'ack', batchBytes: 16 * 1024 },
  { key: 'append_ack_128K_vs_bare', flush: 'ack', batchBytes: 128 * 1024 },
  { key: 'append_ack_1M_vs_bare', flush: 'ack', batchBytes: 1024 * 1024 },
] as const;

const goals: readonly Goal[] = [
  ...appends.map(({ key, flush }) => ({
    key,
    goal: { atLeast: 0.85 },
    meaning:
      flush === 'os' ? 'throughput ÷ plain writev' : 'throughput ÷ plain writev and fdatasync',
  })),
  {
    key: 'append_ack_100_vs_1',
    goal: { atLeast: 0.65 },
    meaning: 'throughput of 100 logs ÷ 1 log, 512 KiB per flush',
  },
  {
    key: 'append_ack_1000_vs_1',
    goal: { atLeast: 0.25 },
    meaning: 'throughput of 1,000 logs ÷ 1 log, 512 KiB per flush',
  },
  {
    key: 'read_cold_vs_bare',
    goal: { atLeast: 0.8 },
    meaning: 'verified reads ÷ plain reads, from disk',
  },
  {
    key: 'read_cached_vs_bare',
    goal: { atLeast: 0.8 },
    meaning: 'verified reads ÷ plain reads, from the page cache',
  },
  {
    key: 'recovery_s_per_GB',
    goal: { atMost: 2 },
    meaning: 'recovery time after SIGKILL, with all data past the recovery point',
  },
  {
    key: 'start_s_10000_partitions',
    goal: { atMost: 3 },
    meaning: 'startup time with all logs idle',
  },
  {
    key: 'idle_cpu_percent_10000_partitions',
    goal: { atMost: 1 },
    meaning: 'idle CPU, as a percentage of one core',
  },
];

/** Collects samples and reports the median of each set as a figure. */
class Results {
  readonly figures: Record<string, number> = {};
  readonly samples: Record<string, readonly number[]> = {};

  add(key: string, samples: readonly number[]): void {
    this.samples[key] = samples;
    this.figures[key] = median(samples);
  }
}

export const logBench: Bench = {
  name: 'log',
  purpose: 'Partition log throughput relative to plain file I/O, plus recovery and startup time.',
  goals,
  async run(context): Promise<BenchOutcome> {
    const results = new Results();
    await runAppends(context, results);
    await runRounds(context, results);
    await runReads(context, results);
    await runRecovery(context, results);
    await runStart(context, results);
    return { figures: results.figures, samples: results.samples, parity };
  },
};

const parity = {
  page_cache: pageCacheNote,
  warm_up: warmUpNote,
  reference: 'node:fs writev, fdatasync and read; the same batches, window and grouping',
  time: 'from when the first window is stored until the last is',
  window_MiB: windowBytes / 2 ** 20,
  write_MiB: groupBytes / 2 ** 20,
  next_write: 'both sides prepare the next write while one is in flight',
  payload: 'random',
  batches: 'one record each; offsets and checksums are verified after every Highwater run',
  processes: 'one for Highwater, one for the baseline',
};

function workers(): { readonly ours: LogWorker; readonly bare: LogWorker; close(): Promise<void> } {
  const ours: LogWorker = startWorker(new URL('./log-worker.ts', import.meta.url));
  const bare: LogWorker = startWorker(new URL('./bare-worker.ts', import.meta.url));
  return {
    ours,
    bare,
    close: async () => {
      await Promise.all([ours.close(), bare.close()]);
    },
  };
}

/** Runs one request in a new directory and returns its throughput in MB/s. */
async function rate(
  context: BenchContext,
  worker: LogWorker,
  make: (path: string) => LogRequest,
): Promise<{ readonly rate: number; readonly response: LogResponse }> {
  const path = await context.freshDirectory('log');
  const request = make(path);
  await warmMemoryNow(path, bytesOf(request));
  const response = await worker.call(request);
  for (const error of response.errors) context.invalid(error);
  rmSync(path, { recursive: true, force: true });
  return { rate: response.bytes / 1e6 / response.seconds, response };
}

/** Returns the number of bytes that a request writes. */
function bytesOf(request: LogRequest): number {
  if (request.kind === 'append') return request.totalBytes;
  return request.kind === 'rounds' ? request.rounds * request.roundBytes : 0;
}

/** Warms up the JIT with many small writes. A measured round makes too few calls for that. */
async function warmUp(context: BenchContext, worker: LogWorker): Promise<void> {
  const batchBytes = 16 * 1024;
  await rate(context, worker, (path) => ({
    kind: 'append',
    path,
    flush: 'os',
    batchBytes,
    totalBytes: 60_000 * batchBytes,
    writeBytes: batchBytes,
  }));
}

async function runAppends(context: BenchContext, results: Results): Promise<void> {
  const both = workers();
  try {
    for (const worker of [both.ours, both.bare]) await warmUp(context, worker);
    for (const { key, flush, batchBytes } of appends) {
      context.progress(key);
      const totalBytes = context.isQuick ? 128e6 : 256e6;
      const cpu: number[] = [];
      const make = (path: string): LogRequest => ({
        kind: 'append',
        path,
        flush,
        batchBytes,
        totalBytes,
        writeBytes: groupBytes,
      });
      const sides = [
        {
          name: 'ours' as const,
          measure: async () => {
            const { rate: speed, response } = await rate(context, both.ours, make);
            cpu.push(response.cpuSeconds / (response.bytes / 1e9));
            return speed;
          },
        },
        {
          name: 'bare' as const,
          measure: async () => (await rate(context, both.bare, make)).rate,
        },
      ];
      await warmUpUntilStable(context.isQuick ? 12 : 8, sides);
      cpu.length = 0;
      const rounds = await interleave(context.isQuick ? 9 : 15, sides);
      results.add(key, ratios(rounds.ours, rounds.bare));
      const name = key.replace('_vs_bare', '');
      results.add(`${name}_MB_per_s`, rounds.ours);
      results.add(`${name}_bare_MB_per_s`, rounds.bare);
      results.add(`${name}_cpu_s_per_GB`, cpu);
    }
  } finally {
    await both.close();
  }
}

async function runRounds(context: BenchContext, results: Results): Promise<void> {
  const both = workers();
  const measured = ([1, 100, 1000] as const).map((logs) => ({
    name: `${logs}` as const,
    measure: async () => {
      const rounds = (context.isQuick ? 40 : 100) * (logs === 1000 ? 1 : 3);
      const make = (path: string): LogRequest => ({
        kind: 'rounds',
        path,
        logs,
        roundBytes: 512 * 1024,
        rounds,
      });
      return (await rate(context, both.ours, make)).rate;
    },
  }));
  try {
    context.progress('rounds over 1, 100 and 1,000 logs');
    await warmUpUntilStable(context.isQuick ? 4 : 3, measured);
    const rounds = await interleave(context.isQuick ? 3 : 5, measured);
    results.add('append_ack_100_vs_1', ratios(rounds['100'], rounds['1']));
    results.add('append_ack_1000_vs_1', ratios(rounds['1000'], rounds['1']));
    for (const logs of ['1', '100', '1000'] as const) {
      results.add(`rounds_${logs}_logs_MB_per_s`, rounds[logs]);
    }
  } finally {
    await both.close();
  }
}

async function runReads(context: BenchContext, results: Results): Promise<void> {
  const both = workers();
  try {
    context.progress('reads');
    const path = await context.freshDirectory('read');
    const filler: LogWorker = startWorker(new URL('./log-worker.ts', import.meta.url));
    await filler.call({ kind: 'fill', path, totalBytes: context.isQuick ? 256e6 : 1024e6 });
    await filler.close();
    // Recover the log first, so that both readers see a cleanly closed log.
    await both.ours.call({ kind: 'start', path, idleMs: 0 });
    for (const kind of ['cold', 'cached'] as const) {
      const measure = async (worker: LogWorker): Promise<number> => {
        if (kind === 'cold') dropFromCache(path);
        const response = await worker.call({ kind: 'read', path });
        for (const error of response.errors) context.invalid(error);
        return response.bytes / 1e6 / response.seconds;
      };
      await measure(both.ours);
      const rounds = await interleave(context.isQuick ? 5 : 9, [
        { name: 'ours', measure: () => measure(both.ours) },
        { name: 'bare', measure: () => measure(both.bare) },
      ]);
      results.add(`read_${kind}_vs_bare`, ratios(rounds.ours, rounds.bare));
      results.add(`read_${kind}_MB_per_s`, rounds.ours);
      results.add(`read_${kind}_bare_MB_per_s`, rounds.bare);
    }
  } finally {
    await both.close();
  }
}

function dropFromCache(path: string): void {
  const [log] = readdirSync(`${path}/logs`);
  for (const name of readdirSync(`${path}/logs/${log}`)) {
    const file = `${path}/logs/${log}/${name}`;
    const words = [`of=${file}`, 'oflag=nocache', 'conv=notrunc,fdatasync', 'count=0'];
    execFileSync('dd', words, { stdio: 'ignore' });
  }
}

async function runRecovery(context: BenchContext, results: Results): Promise<void> {
  const totalBytes = context.isQuick ? 512e6 : 1e9;
  const samples: number[] = [];
  for (let round = 0; round < 3; round++) {
    context.progress(`recovery ${round + 1}`);
    const path = await context.freshDirectory('recovery');
    const filler: LogWorker = startWorker(new URL('./log-worker.ts', import.meta.url));
    await filler.call({ kind: 'fill', path, totalBytes });
    process.kill(filler.pid, 'SIGKILL');
    await filler.close();
    const starter: LogWorker = startWorker(new URL('./log-worker.ts', import.meta.url));
    const response = await starter.call({ kind: 'start', path, idleMs: 0 });
    const after = await starter.call({ kind: 'read', path });
    await starter.close();
    if (after.bytes < totalBytes)
      context.invalid(`recovered ${after.bytes} of ${totalBytes} bytes`);
    samples.push(response.seconds / (totalBytes / 1e9));
    rmSync(path, { recursive: true, force: true });
  }
  results.add('recovery_s_per_GB', samples);
}

async function runStart(context: BenchContext, results: Results): Promise<void> {
  context.progress('creating 10,000 partitions');
  const path = await context.freshDirectory('many');
  const maker: LogWorker = startWorker(new URL('./log-worker.ts', import.meta.url));
  const made = await maker.call({ kind: 'create', path, logs: 10_000 });
  for (const error of made.errors) context.invalid(error);
  await maker.close();
  const seconds: number[] = [];
  const idle: number[] = [];
  for (let round = 0; round < 3; round++) {
    const worker: LogWorker = startWorker(new URL('./log-worker.ts', import.meta.url));
    const response = await worker.call({
      kind: 'start',
      path,
      idleMs: context.isQuick ? 3000 : 10_000,
    });
    for (const error of response.errors) context.invalid(error);
    seconds.push(response.seconds);
    idle.push(response.idlePercent ?? 0);
    await worker.close();
  }
  results.add('start_s_10000_partitions', seconds);
  results.add('idle_cpu_percent_10000_partitions', idle);
}
