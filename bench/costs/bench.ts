/** Measures what requests cost the brokers, beside another build of Highwater if one is named. */
import type { Bench } from '../bench.ts';
import { type System, startSystem } from '../compare/system.ts';
import { isWorkload, workloadNames, workloadNotes, workloads } from '../compare/workloads.ts';
import { baselinePath, programOf } from '../harness/baseline.ts';
import { driverNote } from '../peers/driver.ts';
import { driverProgram, requireInstalled } from '../peers/locations.ts';

const comparedFigures = [
  'cpu_us_per_record',
  'read_cpu_us_per_record',
  'cpu_s_per_GB',
  'read_cpu_s_per_GB',
];
/** A gigabyte takes so few requests that V8 optimizes their code only after ten or so. */
const readsPerRound = 5;

export const costsBench: Bench = {
  purpose:
    'Broker CPU, allocation and system calls per request. Set BENCH_BASELINE to a built checkout to compare with it.',
  rows: [...workloadNames, 'bulk', 'read'],
  async measure(context) {
    const { run, isQuick, scale } = context;
    requireInstalled(driverProgram);
    const program = baselinePath && programOf(baselinePath);
    await using ours = await startSystem(context);
    await using baseline = program ? await startSystem(context, { program }) : undefined;
    for (const row of context.rows) {
      const contenders = {
        [row]: await prepareRound(ours.system, row, scale),
        ...(baseline && { [`${row}_baseline`]: await prepareRound(baseline.system, row, scale) }),
      };
      await run.warmUp(isQuick ? 1 : 3, contenders);
      await run.measure(isQuick ? 3 : 5, contenders);
      for (const figure of comparedFigures)
        run.addRatio(row, `${figure}_vs_baseline`, figure, `${row}_baseline`);
    }
    return {
      client: driverNote,
      ...workloadNotes,
      bulk: 'writes 1 GB to a new topic, and reads it',
      read: `reads the same 1 GB ${readsPerRound} times a round, from the page cache`,
    };
  },
};

async function prepareRound(system: System, row: string, scale: number) {
  const records = Math.ceil(1_000_000 * scale);
  if (row === 'read') return system.prepareRead(records, readsPerRound);
  if (isWorkload(row)) return () => system.run(workloads[row], 5 * scale);
  return () => system.throughput(records, 'os');
}
