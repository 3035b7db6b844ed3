/**
 * The `npm run suite -- sim` command. Runs seeds in parallel, shrinks the first failure and prints the
 * command that replays it.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseToolOptions } from '../../bench/harness/tool-options.ts';
import { evidenceDirectory } from '../support/evidence.ts';
import { nothingLeftOut, type ReduciblePart, reducibleParts } from './cluster/reduction.ts';
import {
  everyFeature,
  type Variant,
  variantGoals,
  variantNames,
  variants,
} from './cluster/variants/variants.ts';
import { damageGoals } from './damage/simulate.ts';
import { backupGoals, clusterGoals, quorumGoals } from './goals.ts';
import { operatorGoals } from './operator/simulate.ts';
import { runInThisProcess, runRange, workersFor } from './runner/seed-pool.ts';
import { replayCommand, type SeedRun } from './runner/seed-run.ts';
import { shrink } from './runner/shrink.ts';
import type { RunResult } from './world.ts';

const usage = `Simulates clusters on virtual time. The same seed always produces the same run.

  npm run suite -- sim --seed 42                   run one seed and print its trace
  npm run suite -- sim --seeds 1..2000             run a range and print its coverage
  npm run suite -- sim --minutes 10 --seed 5000    run for 10 minutes, starting at seed 5000

A cluster has every feature at once: ${everyFeature.join(', ')}.
Name variants to run only those. Compaction and automatic repair need no variant.

  --plain                 no variant: only topics and groups, over gRPC
  --of cluster|quorum     simulate a whole cluster (default) or only the controller quorum
  --of backup             destroy a cluster at a random moment, restore it and resume its applications
  --of damage             damage the files of several brokers at once; every record with a copy must return
  --of operator           change settings and replicas, drain and restart, with a backlog and undetected damage
${variantNames.map((name) => `  --${name.padEnd(22)}${variants[name].description}`).join('\n')}
  --mutant NAME           patch a bug into the product (see npm run suite -- mutants --list)
  --faults 1,2,3 | none   inject only these of the seed's faults
  --leave-out PART,...    omit or reduce: ${reducibleParts.join(', ')}
  --workers N             number of processes (default: one per CPU)
  --lines N               number of trace lines to print (default: 400)

Exits with 1 if an invariant is violated, or if 300 or more seeds (100 of damage or operator) miss a coverage goal.
The trace of each failed seed is saved in test-results.`;

const { values } = parseToolOptions(usage, {
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string' },
    minutes: { type: 'string' },
    of: { type: 'string', default: 'cluster' },
    mutant: { type: 'string' },
    plain: { type: 'boolean', default: false },
    kafka: { type: 'boolean', default: false },
    'over-budget': { type: 'boolean', default: false },
    deleting: { type: 'boolean', default: false },
    'going-back': { type: 'boolean', default: false },
    forgetting: { type: 'boolean', default: false },
    transactions: { type: 'boolean', default: false },
    unclean: { type: 'boolean', default: false },
    delayed: { type: 'boolean', default: false },
    bridged: { type: 'boolean', default: false },
    machines: { type: 'boolean', default: false },
    'kafka-groups': { type: 'boolean', default: false },
    'group-settings': { type: 'boolean', default: false },
    queues: { type: 'boolean', default: false },
    'queue-settings': { type: 'boolean', default: false },
    skipping: { type: 'boolean', default: false },
    acls: { type: 'boolean', default: false },
    tiered: { type: 'boolean', default: false },
    distances: { type: 'boolean', default: false },
    locks: { type: 'boolean', default: false },
    faults: { type: 'string' },
    'leave-out': { type: 'string' },
    workers: { type: 'string' },
    lines: { type: 'string', default: '400' },
  },
});

/** Coverage goals are enforced only for ranges of at least this size. */
const seedsForGoals = values.of === 'damage' || values.of === 'operator' ? 100 : 300;
/** A run that fails this often has a defect that hides the others. */
const maxFailures = 100;

await main();

async function main(): Promise<void> {
  const run = parseRun();
  const [from, to] = parseSeeds();
  const started = process.hrtime.bigint();
  const seconds = (): number => Number(process.hrtime.bigint() - started) / 1e9;
  const maxSeconds = Number(values.minutes ?? 'Infinity') * 60;
  const range = { from, to, shouldContinue: () => seconds() < maxSeconds };
  const workers = values.workers === undefined ? workersFor(range) : Number(values.workers);
  const failed: RunResult[] = [];
  const sum = { seeds: 0, events: 0, virtualMs: 0, acknowledged: 0, cpuMs: 0 };
  const reached = new Map<string, number>();
  for await (const result of runRange(run, range, workers)) {
    sum.seeds++;
    sum.events += result.events;
    sum.virtualMs += result.virtualMs;
    sum.acknowledged += result.acknowledged;
    sum.cpuMs += result.cpuMs;
    for (const [situation, count] of result.reached)
      reached.set(situation, (reached.get(situation) ?? 0) + count);
    if (from === to) printRun(run, result);
    else if (result.violation !== undefined) printFailure(run, result);
    if (result.violation === undefined) continue;
    console.log(`trace: ${saveTrace(run, result)}`);
    if (failed.push({ ...result, tail: [] }) === maxFailures) break;
  }
  const speedup = (sum.virtualMs / sum.cpuMs).toFixed(1);
  const outcome = failed.length === 0 ? 'all hold' : `${failed.length} FAILED`;
  console.log(`seeds ${from}..${from + sum.seeds - 1}: ${outcome}, ${sum.events} events`);
  console.log(
    `${seconds().toFixed(1)} s with ${workers} processes, acknowledged ${sum.acknowledged}`,
  );
  console.log(`${speedup} simulated seconds in each second of processor time`);
  for (const [situation, count] of [...reached].sort(([a], [b]) => (a < b ? -1 : 1)))
    console.log(`  ${count}\t${situation}`);
  if (run.of === 'damage') console.log(`${reached.get('batches-repaired') ?? 0} batch repairs`);
  printKinds(failed);
  if (failed.length > 0) process.exitCode = 1;
  if (sum.seeds >= seedsForGoals) checkGoals(reached, run.variants);
  if (failed[0] !== undefined) await printShrunk(run, failed[0]);
}

function printRun(run: SeedRun, result: RunResult): void {
  for (const line of result.tail.slice(-Number(values.lines))) console.log(line);
  console.log(`seed ${result.seed} ${JSON.stringify(result.swarm)}`);
  console.log(`events ${result.events}, virtual ms ${result.virtualMs}, trace ${result.traceHash}`);
  console.log(`acknowledged ${result.acknowledged}`);
  if (result.violation !== undefined) printFailure(run, result);
}

function printFailure(run: SeedRun, result: RunResult): void {
  console.log(`FAILED seed ${result.seed}: ${result.violation}`);
  console.log(`replay with: ${replayCommand(run, result.seed)}`);
}

function saveTrace(run: SeedRun, { seed, swarm, violation, tail }: RunResult): string {
  const path = join(evidenceDirectory(`sim-${run.of}-${seed}`), 'trace.txt');
  const lines = [replayCommand(run, seed), violation, JSON.stringify(swarm), ...tail];
  writeFileSync(path, `${lines.join('\n')}\n`);
  return path;
}

/** Prints the failed seeds by the invariant that they broke. */
function printKinds(failed: readonly RunResult[]): void {
  for (const kind of new Set(failed.map(({ violation }) => invariantOf(violation)))) {
    const seeds = failed.filter(({ violation }) => invariantOf(violation) === kind);
    console.log(`${kind}: seeds ${seeds.map(({ seed }) => seed).join(', ')}`);
  }
}

function invariantOf(violation: string | undefined): string | undefined {
  return violation?.split(':', 1)[0];
}

/** Shrinks a failing run and prints the command that replays the result. */
async function printShrunk(run: SeedRun, failed: RunResult): Promise<void> {
  const isUnreduced = run.reduction.faults === undefined && run.reduction.leftOut.length === 0;
  if (run.of !== 'cluster' || !isUnreduced) return;
  const smaller = await shrink(failed.reached.get('fault') ?? 0, async (reduction) => {
    const { violation } = await runInThisProcess({ ...run, reduction }, failed.seed);
    return violation !== undefined && invariantOf(violation) === invariantOf(failed.violation);
  });
  console.log(`smaller: ${replayCommand({ ...run, reduction: smaller }, failed.seed)}`);
}

/** Fails the command if no seed reached some coverage goal. */
function checkGoals(reached: ReadonlyMap<string, number>, selected: readonly Variant[]): void {
  const defaults =
    { quorum: quorumGoals, backup: backupGoals, damage: damageGoals, operator: operatorGoals }[
      values.of
    ] ?? clusterGoals;
  // Other variants change the faults or remove workloads, so they reach only their own goals.
  const hasDefaults = selected.length === 0 || selected === everyFeature;
  const goals = [...(hasDefaults ? defaults : []), ...variantGoals(selected)];
  const missing = goals.filter((goal) => !reached.has(goal));
  if (missing.length === 0) return;
  console.log(`NEVER REACHED ${missing.join(', ')}`);
  process.exitCode = 1;
}

function parseRun(): SeedRun {
  const { of, mutant, faults } = values;
  if (
    of !== 'cluster' &&
    of !== 'quorum' &&
    of !== 'backup' &&
    of !== 'damage' &&
    of !== 'operator'
  )
    throw new Error(
      `unknown simulator "${of}"; expected cluster, quorum, backup, damage or operator`,
    );
  const numbers = faults === 'none' ? [] : faults?.split(',').map(Number);
  const named = variantNames.filter((name) => values[name]);
  if (values.plain && named.length > 0)
    throw new Error(`--plain cannot be combined with --${named[0]}; leave it out`);
  const isDefault = of === 'cluster' && !values.plain && named.length === 0;
  return {
    of,
    mutant,
    variants: isDefault ? everyFeature : named,
    reduction: { ...nothingLeftOut, faults: numbers, leftOut: parseLeftOut() },
  };
}

function parseLeftOut(): readonly ReduciblePart[] {
  const names = values['leave-out']?.split(',') ?? [];
  return names.map((name) => {
    const part = reducibleParts.find((known) => known === name);
    if (part === undefined)
      throw new Error(`unknown part "${name}"; expected one of ${reducibleParts.join(', ')}`);
    return part;
  });
}

function parseSeeds(): readonly [number, number] {
  const text = values.seeds ?? values.seed ?? '1';
  const [from, to] = text.split('..').map(Number);
  if (from === undefined || !Number.isSafeInteger(from))
    throw new Error(`invalid seed "${text}"; expected N or FROM..TO`);
  return [from, to ?? (values.minutes === undefined ? from : Number.MAX_SAFE_INTEGER)];
}
