/** `npm run floors -- [BENCH…]`: fails if a benchmark has fallen below the level that a release must keep. */
import { execFileSync } from 'node:child_process';
import { type Goal, isGoalMet } from '../../bench/harness/bench.ts';
import type { BenchReport } from '../../bench/harness/report.ts';
import { median } from '../../client/cli/report/figures.ts';
import { parseToolOptions } from '../support/tool-options.ts';

/** These lie below the usual figures by about their noise. */
const floors: Readonly<Record<string, Readonly<Record<string, Goal['goal']>>>> = {
  replicate: {
    all_os_512K_vs_bare: { atLeast: 0.7 },
    all_ack_512K_vs_bare: { atLeast: 0.65 },
    rss_MB_stalled: { atMost: 256 },
  },
  produce: { batch_1KB_vs_bare: { atLeast: 0.6 } },
  consume: { consume_1KB_vs_produce: { atLeast: 1.3 } },
  failover: {
    kill_gap_p99_ms: { atMost: 500 },
    pause_gap_p99_ms: { atMost: 2600 },
    lost: { atMost: 0 },
    duplicated: { atMost: 0 },
  },
  partitions: { throughput_1000_vs_10: { atLeast: 0.55 }, idle_cpu_percent_10000: { atMost: 4 } },
};
/** These are not noise, so they must hold in every run. */
const absolute = ['lost', 'duplicated'];

const usage = `Checks the regression floors. Use an otherwise idle machine.

  npm run floors -- [${Object.keys(floors).join('] [')}]

A benchmark that misses a floor runs twice more, and its medians decide.`;

/** Throws if the run is not valid. */
function measure(bench: string): BenchReport['figures'] {
  const args = ['run', '-s', 'bench', '--', bench, '--quick', '--json'];
  const output = execFileSync('npm', args, {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  return (JSON.parse(output) as BenchReport).figures;
}

function judge(bench: string, runs: readonly BenchReport['figures'][]) {
  return Object.entries(floors[bench] ?? {}).map(([key, goal]) => {
    const values = runs.map((figures) => figures[key] ?? Number.NaN);
    const figure = absolute.includes(key) ? Math.max(...values) : median(values);
    return {
      text: `${bench} ${key}: ${values.join(', ')}, floor ${JSON.stringify(goal)}`,
      holds: isGoalMet({ goal }, figure),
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
