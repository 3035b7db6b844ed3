/**
 * Runs the same workloads on Highwater, Kafka and NATS JetStream on one machine. The rounds are too
 * short to warm up Kafka's JVM, so the ratios overstate Highwater.
 */
import { type Bench, type BenchContext, type BenchOutcome, isGoalMet } from '../harness/bench.ts';
import { median } from '../harness/rounds.ts';
import { measureCeilings } from './ceilings.ts';
import { compareFailover } from './failover.ts';
import { explainMiss, goals, warmUpWarning } from './goals.ts';
import { describeConditions } from './parity.ts';
import { createPlan, type Plan } from './plan.ts';
import { type Findings, writeReport } from './report.ts';
import { bestMedian, makeRows, type Row } from './rows.ts';
import { compareConsuming, compareHalfLoad, compareMemory } from './scenarios.ts';
import { type Systems, startSystems } from './systems.ts';

export const compareBench: Bench = {
  name: 'compare',
  purpose: `The same workloads on Highwater, Apache Kafka and NATS JetStream. ${warmUpWarning}`,
  goals,
  async run(context) {
    context.progress(warmUpWarning);
    const plan = createPlan(context.isQuick);
    const ceilings = await measureCeilings(context, plan);
    const systems = await startSystems({ ...context, directory: context.freshDirectory });
    try {
      const measured = await measure(context, plan, systems);
      const figures = { ...measured.figures, ...ceilings };
      const parity = { ...measured.parity, not_reached: notReached(figures) };
      const outcome = { ...measured, figures, parity };
      context.progress(`report: ${await writeReport(outcome)}`);
      return outcome;
    } finally {
      await systems.close();
    }
  },
};

async function measure(context: BenchContext, plan: Plan, systems: Systems): Promise<BenchOutcome> {
  const found: Findings = { figures: {}, samples: {}, histograms: {} };
  const rows = makeRows(systems);
  const { first, others } = plan.maxWarmUpRounds;
  for (const [at, row] of rows.entries())
    await runRow(context, plan, { row, maxWarmUpRounds: at === 0 ? first : others });
  for (const row of rows) addRow(found, row);
  await compareConsuming(context, plan, systems, found);
  await compareHalfLoad(context, plan, systems, found);
  compareMemory(systems, found);
  await compareFailover(context, plan, systems, found);
  return { ...found, parity: describeConditions(plan, rows), skipped: skippedGoals(systems) };
}

/** Warms up each contestant, then measures them in an order that reverses every round. */
async function runRow(
  { progress }: BenchContext,
  plan: Plan,
  { row, maxWarmUpRounds }: { readonly row: Row; readonly maxWarmUpRounds: number },
): Promise<void> {
  progress(`${row.name}: warming up`);
  for (const runner of row.runners) await runner.warmUp(plan.warmUpSeconds, maxWarmUpRounds);
  for (let round = 0; round < plan.rounds; round++) {
    const order = round % 2 === 0 ? row.runners : [...row.runners].reverse();
    for (const runner of order) {
      const rate = await runner.measure(plan.roundSeconds);
      const megabytes = (rate * row.valueBytes) / 1e6;
      progress(
        `${row.name} ${round + 1}/${plan.rounds}  ${runner.contestant.name}: ${megabytes.toFixed(1)} MB/s`,
      );
    }
  }
}

/** Records each contestant's throughput and CPU cost, and the ratios of the best medians. */
function addRow({ figures, samples }: Findings, row: Row): void {
  for (const { contestant, measurements } of row.runners) {
    const name = `${row.name}: ${contestant.name}`;
    samples[name] = measurements.map(
      ({ recordsPerSecond }) => (recordsPerSecond * row.valueBytes) / 1e6,
    );
    figures[`MB_per_s ${name}`] = median(samples[name]);
    for (const cost of ['nodesCpuPerGB', 'clientCpuPerGB'] as const) {
      const key = `cpu_s_per_GB_${cost === 'nodesCpuPerGB' ? 'nodes' : 'client'} ${name}`;
      figures[key] = median(measurements.map((round) => round[cost]));
    }
  }
  const best = bestMedian(row, 'highwater') ?? Number.NaN;
  for (const { key, against } of row.figures) {
    const reference = bestMedian(row, against);
    if (reference !== undefined) figures[key] = best / reference;
  }
}

/** Lists the missed goals with their likely causes. */
function notReached(figures: Readonly<Record<string, number>>): readonly string[] {
  return goals
    .filter((goal) => {
      const figure = figures[goal.key];
      return figure !== undefined && !isGoalMet(goal, figure);
    })
    .map(({ key }) => `${key}: ${explainMiss(key)}`);
}

/** Maps each goal that needs a missing peer to the reason it is missing. */
function skippedGoals({ kafka, nats }: Systems): Record<string, string> {
  const skipped: Record<string, string> = {};
  for (const { key } of goals) {
    if (key === 'single_1KB_vs_nats') {
      if ('missing' in nats) skipped[key] = nats.missing;
    } else if ('missing' in kafka) skipped[key] = kafka.missing;
  }
  return skipped;
}
