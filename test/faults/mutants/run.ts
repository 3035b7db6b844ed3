/** The `npm run suite -- mutants` command. */
import { spawnSync } from 'node:child_process';
import { parseToolOptions } from '../../../bench/harness/tool-options.ts';
import { getHarness, type Harness, harnesses } from './harnesses.ts';
import { readKills, saveKills, tryKill, type Verdict } from './kills.ts';
import { mutants } from './mutants.ts';
import { parseShare, takeShare } from './shares.ts';

/** Node never unloads a module, and the bundles of all mutants do not fit in one heap. */
const batchSize = 10;
const seedsAfterStaleOne = 100;

const usage = `Patches one bug at a time into the product and checks that a test harness detects it.

  npm run suite -- mutants                   replay every recorded kill
  npm run suite -- mutants raft/ watermark   only mutants whose name contains one of these
  npm run suite -- mutants --list            describe the mutants without running them
  npm run suite -- mutants --search          find and record seeds for mutants that survive
  npm run suite -- mutants --share 3/8       only the third of eight shares
  npm run suite -- mutants --share auto/8    the share that a hash of the source files selects, as in CI
  npm run suite -- mutants --killed-in raft  only mutants with a kill in a harness whose name contains this
  npm run suite -- mutants --batch 2         only the second batch of ${batchSize} mutants

Options for --search:
  --in HARNESS   look for a kill in this harness, such as cluster-simulator
  --from N       first seed (default: 1)
  --seeds N      seeds to try in each harness (default: 5000)

Exits with 1 if a mutant is not killed.`;

const { values, positionals: filters } = parseToolOptions(usage, {
  allowPositionals: true,
  options: {
    list: { type: 'boolean', default: false },
    search: { type: 'boolean', default: false },
    share: { type: 'string', default: '1/1' },
    'killed-in': { type: 'string' },
    batch: { type: 'string' },
    in: { type: 'string' },
    from: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '5000' },
  },
});

await main();

async function main(): Promise<void> {
  const share = parseShare(values.share);
  const shareOption = `--share=${share.number}/${share.count}`;
  const selected = takeShare(mutants, share).filter(({ name }) => matchesFilters(name));
  if (selected.length === 0)
    throw new Error(
      `no mutant matches "${filters.join(' ')}". Run "npm run suite -- mutants --list".`,
    );
  if (share.count > 1 && values.batch === undefined)
    console.log(
      `${selected.length} of ${mutants.length} mutants. To repeat: npm run suite -- mutants ${shareOption}`,
    );
  if (values.list) {
    for (const { name, rule, breaks } of selected) printRow(name, `${breaks} (rule ${rule})`);
    return;
  }
  const batchCount = Math.ceil(selected.length / batchSize);
  if (values.batch === undefined && batchCount > 1) return spawnBatches(batchCount, shareOption);
  const batch = Number(values.batch ?? 1);
  if (!Number.isInteger(batch) || batch < 1 || batch > batchCount)
    throw new Error(`--batch must be from 1 to ${batchCount}, not "${values.batch}"`);
  await runBatch(selected.slice((batch - 1) * batchSize, batch * batchSize));
}

function matchesFilters(mutant: string): boolean {
  const killers = Object.keys(readKills()[mutant] ?? {});
  const harness = values['killed-in'];
  if (harness !== undefined && !killers.some((name) => name.includes(harness))) return false;
  return filters.length === 0 || filters.some((filter) => mutant.includes(filter));
}

/** Runs this command again for each batch, one process after another. */
function spawnBatches(count: number, shareOption: string): void {
  for (let batch = 1; batch <= count; batch++) {
    const args = [...process.execArgv, ...process.argv.slice(1), shareOption, `--batch=${batch}`];
    if (spawnSync(process.execPath, args, { stdio: 'inherit' }).status !== 0) process.exitCode = 1;
  }
  if (process.exitCode === 1) console.log('At least one batch failed; see above.');
}

async function runBatch(selected: typeof mutants): Promise<void> {
  let failures = 0;
  for (const { name } of selected) {
    const isKilled = values.search ? await search(name) : await replay(name);
    if (!isKilled) failures++;
  }
  console.log(`${selected.length} mutants, ${failures} failures, ${process.uptime().toFixed(1)} s`);
  if (failures > 0) process.exitCode = 1;
}

/**
 * Returns true if each recorded harness still kills the mutant. Any change to the product can alter what
 * a seed does, so a harness whose recorded seed fails to gets a short search.
 */
async function replay(mutant: string): Promise<boolean> {
  const { valid, stale } = await checkRecordedSeeds(mutant);
  let isKilled = valid.size + stale.length > 0;
  for (const harness of stale)
    isKilled &&= (await findSeed(mutant, harness, seedsAfterStaleOne)) !== undefined;
  if (stale.length > 0 || !isKilled)
    console.log(`  To record a seed, run: npm run suite -- mutants --search ${mutant}`);
  return isKilled;
}

/** Replaces the mutant's stale seeds, and finds a first seed if it has none. */
async function search(mutant: string): Promise<boolean> {
  const { valid, stale } = await checkRecordedSeeds(mutant);
  const required = values.in === undefined ? stale : [getHarness(values.in)];
  const fallbacks = harnesses.filter(
    ({ areas }) => values.in === undefined && areas.some((area) => mutant.startsWith(`${area}/`)),
  );
  for (const harness of new Set([...required, ...fallbacks])) {
    if (valid.size > 0 && !required.includes(harness)) break;
    const seed = valid.get(harness.name) ?? (await findSeed(mutant, harness));
    if (seed !== undefined) valid.set(harness.name, seed);
  }
  const isKilled = values.in === undefined ? valid.size > 0 : valid.has(values.in);
  if (isKilled) saveKills(mutant, Object.fromEntries(valid));
  return isKilled;
}

async function checkRecordedSeeds(
  mutant: string,
): Promise<{ valid: Map<string, number>; stale: Harness[] }> {
  const valid = new Map<string, number>();
  const stale: Harness[] = [];
  for (const [name, seed] of Object.entries(readKills()[mutant] ?? {})) {
    const harness = getHarness(name);
    const verdict = await tryKill(mutant, harness, seed);
    printVerdict(mutant, harness, seed, verdict);
    if (verdict.kind === 'killed') valid.set(name, seed);
    else stale.push(harness);
  }
  return { valid, stale };
}

async function findSeed(
  mutant: string,
  harness: Harness,
  count = Number(values.seeds),
): Promise<number | undefined> {
  const first = Number(values.from);
  const last = Math.min(first + count - 1, harness.lastSeed ?? Infinity);
  for (let seed = first; seed <= last; seed++) {
    const verdict = await tryKill(mutant, harness, seed);
    if (verdict.kind !== 'survived') printVerdict(mutant, harness, seed, verdict);
    if (verdict.kind === 'killed') return seed;
    if (verdict.kind === 'crashed') return undefined;
  }
  printRow(mutant, `NOT KILLED in ${harness.name}, seeds ${first}..${last}`);
  return undefined;
}

function printVerdict(
  mutant: string,
  harness: Harness,
  seed: number,
  { kind, detail }: Verdict,
): void {
  const run = `${harness.name}, seed ${seed}`;
  if (kind === 'killed') printRow(mutant, `killed in ${run}: ${detail.slice(0, 80)}`);
  else printRow(mutant, `${kind.toUpperCase()} in ${run}\n${detail}`.trimEnd());
}

function printRow(mutant: string, text: string): void {
  console.log(`${mutant.padEnd(44)} ${text}`);
}
