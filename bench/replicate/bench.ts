/** What replication costs: three nodes and acks=all against the same hops without a broker. */
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import { interleave, isSettled, ratios, settle } from '../harness/rounds.ts';
import { median } from '../harness/statistics.ts';
import { memoryIsWarm, roundBytesMax } from '../harness/warm-memory.ts';
import type { BarePipeline, PipelineResult } from '../pipeline/bare-pipeline.ts';
import { besideBare } from '../pipeline/beside-bare.ts';
import { ClusterRounds } from './cluster-rounds.ts';
import { measureStalled } from './stalled.ts';

const sizes = [
  { name: '128K', batchBytes: 128 * 1024 },
  { name: '512K', batchBytes: 512 * 1024 },
] as const;
/** It has no goal, and the quick form no time for it. */
const small = { name: '16K', batchBytes: 16 * 1024 } as const;
const flushes = ['os', 'ack'] as const;

export const replicateBench: Bench = {
  name: 'replicate',
  purpose: 'Three nodes at acks=all against a bare pipeline of the same hops.',
  goals: [
    ...flushes.flatMap((flush) =>
      sizes.map(({ name }) => ({
        key: `all_${flush}_${name}_vs_bare`,
        goal: { atLeast: 0.8 },
        meaning: `acknowledged by all three, flush=${flush}, batches of ${name}, ÷ the bare pipeline`,
      })),
    ),
    {
      key: 'cpu_s_per_GB_nodes',
      goal: { atMost: 4.6 },
      meaning: 'CPU of the three nodes together, 512K, page cache',
    },
    {
      key: 'rss_MB_stalled',
      goal: { atMost: 256 },
      meaning: 'largest node with stalled consumers and a stopped follower',
    },
  ],
  async run(context) {
    const outcome = await besideBare(
      context,
      (directory) => ClusterRounds.start(directory),
      (sides) => measureRounds(context, sides),
    );
    context.progress('stalled consumers and follower');
    const stalled = await measureStalled(await context.freshDirectory('stalled'), {
      batchBytes: 128 * 1024,
      count: Math.floor((context.isQuick ? 400e6 : 1e9) / (128 * 1024)),
    });
    for (const fault of stalled.faults) context.invalid(`stalled: ${fault}`);
    return { ...outcome, figures: { ...outcome.figures, rss_MB_stalled: stalled.megabytes } };
  },
};

type Side = { run(round: Parameters<BarePipeline['run']>[0]): Promise<PipelineResult> };
type Sides = { readonly bare: Side; readonly ours: Side };

const figuresOfRound: Readonly<Record<string, (result: PipelineResult) => number>> = {
  MB_per_s: (result) => result.megabytesPerSecond,
  cpu_s_per_GB: (result) => result.nodesCpuPerGB,
  cpu_s_per_GB_leader: (result) => result.leaderCpuPerGB,
  cpu_s_per_GB_follower: (result) => (result.nodesCpuPerGB - result.leaderCpuPerGB) / 2,
};

async function measureRounds(context: BenchContext, sides: Sides): Promise<BenchOutcome> {
  const figures: Record<string, number> = {};
  const samples: Record<string, readonly number[]> = {};
  const bytes = context.isQuick ? 250e6 : roundBytesMax;
  context.progress('warm-up');
  await warmUp(context, sides, bytes);
  for (const { name, batchBytes } of context.isQuick ? sizes : [small, ...sizes]) {
    for (const flush of flushes) {
      const key = `all_${flush}_${name}`;
      context.progress(key);
      const count = Math.floor(bytes / batchBytes);
      const results: Record<'ours' | 'bare', PipelineResult[]> = { ours: [], bare: [] };
      const measured = (['ours', 'bare'] as const).map((side) => ({
        name: side,
        measure: async (): Promise<number> => {
          const result = await sides[side].run({ flush, batchBytes, count });
          for (const fault of result.faults) context.invalid(`${key}: ${fault}`);
          results[side].push(result);
          return result.megabytesPerSecond;
        },
      }));
      const rounds = await interleave(context.isQuick ? 3 : 11, measured);
      samples[`${key}_vs_bare`] = ratios(rounds.ours, rounds.bare);
      figures[`${key}_vs_bare`] = median(samples[`${key}_vs_bare`] ?? []);
      for (const side of ['ours', 'bare'] as const) {
        for (const [figure, pick] of Object.entries(figuresOfRound)) {
          const values = results[side].map(pick);
          samples[`${key}_${side}_${figure}`] = values;
          figures[`${key}_${side}_${figure}`] = median(values);
        }
      }
    }
  }
  figures['cpu_s_per_GB_nodes'] = figures['all_os_512K_ours_cpu_s_per_GB'] ?? Number.NaN;
  figures['cpu_s_per_GB_nodes_bare'] = figures['all_os_512K_bare_cpu_s_per_GB'] ?? Number.NaN;
  return { figures, samples, parity };
}

/** The compiler counts calls, not bytes: small batches warm all code in a fraction of the time. */
async function warmUp(context: BenchContext, sides: Sides, bytes: number): Promise<void> {
  const round = {
    flush: 'os',
    batchBytes: small.batchBytes,
    count: Math.floor(bytes / small.batchBytes),
  } as const;
  const measured = (['ours', 'bare'] as const).map((name) => ({
    name,
    measure: async (): Promise<number> => {
      const result = await sides[name].run(round);
      for (const fault of result.faults) context.invalid(`warm-up: ${fault}`);
      return result.megabytesPerSecond;
    },
  }));
  await settle(context.isQuick ? 10 : 5, measured);
}

const parity: BenchOutcome['parity'] = {
  page_cache: memoryIsWarm,
  warm_up: `in batches of 16 KiB: ${isSettled}`,
  processes: 'producer, and three nodes each, on both sides',
  replicas: 3,
  acks: 'all: stored by the leader and both followers',
  partitions: 1,
  in_flight: '64 MiB, one batch a message',
  batches: 'ready-made, one opaque record of random bytes each',
  bare: 'grpc-js 1.14.7 in (1 MiB windows), framed sockets out, writev, CRC-32C at each hop',
  bare_flush_ack: 'one fdatasync at a time serves all that waited, on each of the three',
  checked: 'every batch of every replica read again, its CRC-32C compared with the sent one',
  cpu: 'user and system of all threads, from first send to last acknowledgement',
  memory: 'greatest RssAnon, sampled every 50 ms; four paused consumers, one follower stopped',
};
