/** `npm run floors -- [BENCH…]`: fails if a benchmark has fallen below the level that a release must keep. */
import { execFileSync } from 'node:child_process';
import { type BenchResult, type Spread, spreadOf } from '../../broker/tools/bench/result.ts';
import { median } from '../../client/cli/report/figures.ts';
import { parseToolOptions } from '../../test/support/tool-options.ts';

/** A limit of 0 is not subject to noise, so it must hold in every run. */
type Floor = readonly [
  row: string,
  figure: string,
  of: keyof Spread,
  bound: '>=' | '<=',
  limit: number,
];

/** These lie below the usual figures by about their noise. */
const floors: Readonly<Record<string, readonly Floor[]>> = {
  replicate: [
    ['all_os_512K', 'vs_bare', 'median', '>=', 0.7],
    ['all_ack_512K', 'vs_bare', 'median', '>=', 0.65],
    ['stalled', 'rss_MB', 'max', '<=', 256],
  ],
  produce: [['batch_1KB', 'vs_bare', 'median', '>=', 0.6]],
  consume: [
    ['partitions_1', 'vs_produce', 'median', '>=', 1.3],
    ['partitions_6', 'vs_produce', 'median', '>=', 1.3],
  ],
  failover: [
    ['kill', 'gap_ms', 'max', '<=', 500],
    ['pause', 'gap_ms', 'max', '<=', 2_600],
    ['replicas', 'lost', 'max', '<=', 0],
    ['replicas', 'duplicated', 'max', '<=', 0],
  ],
  partitions: [
    ['partitions_1000', 'vs_10', 'median', '>=', 0.55],
    ['idle_10000', 'cpu_percent', 'max', '<=', 4],
  ],
};

const usage = `Checks the regression floors. Use an otherwise idle machine.

  npm run floors -- [${Object.keys(floors).join('] [')}]

A benchmark that misses a floor runs twice more, and its medians decide.`;

/** Throws if the run is not valid. */
function measure(bench: string): BenchResult {
  const args = ['run', '-s', 'bench', '--', bench, '--quick', '--json'];
  return JSON.parse(
    String(execFileSync('npm', args, { stdio: ['ignore', 'pipe', 2] })),
  ) as BenchResult;
}

function judge(bench: string, runs: readonly BenchResult[]) {
  return (floors[bench] ?? []).map(([row, figure, of, bound, limit]) => {
    const values = runs.map((result) => spreadOf(result, row, figure)?.[of] ?? Number.NaN);
    const value = limit === 0 ? Math.max(...values) : median(values);
    return {
      text: `${bench} ${row} ${figure}: ${values.join(', ')}, floor ${bound} ${limit}`,
      holds: bound === '>=' ? value >= limit : value <= limit,
    };
  });
}

const { positionals } = parseToolOptions(usage, { allowPositionals: true });
for (const bench of positionals.length > 0 ? positionals : Object.keys(floors)) {
  if (!(bench in floors)) throw new Error(`"${bench}" has no floors; see --help`);
  const runs = [measure(bench)];
  if (judge(bench, runs).some(({ holds }) => !holds)) runs.push(measure(bench), measure(bench));
  for (const { text, holds } of judge(bench, runs)) {
    console.log(`${holds ? 'holds ' : 'MISSED'} ${text}`);
    if (!holds) process.exitCode = 1;
  }
}
