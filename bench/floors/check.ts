/** `npm run suite -- floors [BENCH…]`: fails if a benchmark has fallen below the level that a release must keep. */
import { execFileSync } from 'node:child_process';
import { type BenchResult, type Spread, spreadOf } from '../../tools/bench/result.ts';
import { median } from '../../tools/lib/report/figures.ts';
import { baselinePath, programOf } from '../harness/baseline.ts';
import { exitWithUsage, parseToolOptions } from '../harness/tool-options.ts';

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
    ['all_os_512K', 'cpu_vs_bare', 'median', '<=', 2],
    ['all_os_512K', 'read_cpu_vs_bare', 'median', '<=', 3.2],
    ['awaited', 'cpu_vs_bare', 'median', '<=', 1.3],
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

/** How much worse than the baseline a figure may be. */
const tolerance = 0.15;

const usage = `Checks the regression floors. Use an otherwise idle machine.

  npm run suite -- floors [${Object.keys(floors).join('] [')}]

A benchmark that misses a floor runs twice more, and its medians decide.

The floors were set on one machine. If BENCH_BASELINE names a built checkout, it then runs there too,
and a floor is missed only if the figure is also ${100 * tolerance}% worse than the baseline's.`;

/** Throws if the run is not valid. */
function measure(bench: string, cwd?: string): BenchResult {
  const args = ['run', '-s', 'bench', '--', bench, '--quick', '--json'];
  return JSON.parse(
    String(execFileSync('npm', args, { cwd, stdio: ['ignore', 'pipe', 2] })),
  ) as BenchResult;
}

function judge(bench: string, runs: readonly BenchResult[], baselineRuns: readonly BenchResult[]) {
  return (floors[bench] ?? []).map(([row, figure, of, bound, limit]) => {
    const read = (result: BenchResult) => spreadOf(result, row, figure)?.[of] ?? Number.NaN;
    const [values, theirs] = [runs.map(read), baselineRuns.map(read)];
    const value = limit === 0 ? Math.max(...values) : median(values);
    const reaches = (level: number, margin = 0): boolean =>
      bound === '>=' ? value >= level * (1 - margin) : value <= level * (1 + margin);
    const beside = theirs.length > 0 ? `, baseline ${theirs.join(', ')}` : '';
    const isExcused =
      !reaches(limit) && limit > 0 && theirs.length > 0 && reaches(median(theirs), tolerance);
    const excuse = isExcused ? '; it holds only beside the baseline' : '';
    return {
      text: `${bench} ${row} ${figure}: ${values.join(', ')}, floor ${bound} ${limit}${beside}${excuse}`,
      holds: reaches(limit) || isExcused,
    };
  });
}

const { positionals } = parseToolOptions(usage, { allowPositionals: true });
const unknown = positionals.find((bench) => !(bench in floors));
if (unknown !== undefined) exitWithUsage(`"${unknown}" has no floors`, usage);
// The baseline runs only after a miss, which is too late to report a wrong path.
if (baselinePath) programOf(baselinePath);
for (const bench of positionals.length > 0 ? positionals : Object.keys(floors)) {
  const runs = [measure(bench)];
  const baselineRuns: BenchResult[] = [];
  if (judge(bench, runs, []).some(({ holds }) => !holds))
    for (let repeat = 0; repeat < 2; repeat++) {
      if (baselinePath) baselineRuns.push(measure(bench, baselinePath));
      runs.push(measure(bench));
    }
  for (const { text, holds } of judge(bench, runs, baselineRuns)) {
    console.log(`${holds ? 'holds ' : 'MISSED'} ${text}`);
    if (!holds) process.exitCode = 1;
  }
}
