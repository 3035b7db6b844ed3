/** Entry point of `npm run suite -- release` and `npm run suite -- nightly`. */
import { execFileSync, spawnSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { delimiter, join } from 'node:path';
import { parseToolOptions } from '../../../bench/harness/tool-options.ts';
import { resultsPath } from '../evidence.ts';
import { root } from '../repository.ts';
import { countSeeds, type StepResult, summarize } from './results.ts';
import { skippedLine } from './skip-reporter.ts';
import { nightlySuites, releaseSuites, type Step, type Suite } from './suites.ts';

const namesOf = (suites: readonly Suite[]): string => suites.map(({ name }) => name).join(', ');

const usage = `Runs suites on the current commit, one at a time, and prints a table. Run it as root on Debian, with
CI's languages and micromamba, so that it can install what it needs.

  npm run suite -- release              run whatever has not passed on this commit
  npm run suite -- release soak sweep   only these suites, or the steps whose names start like this
  npm run suite -- release --table      print the table, and run nothing
  npm run suite -- nightly              search new seeds for two hours, and run the endurance hour;
                                        takes the same arguments, and starts anew once all has passed

  --keep-earlier   do not repeat the steps that passed on an earlier commit
  --restart        forget all results, and draw new seeds

Release: ${namesOf(releaseSuites())}
Nightly: ${namesOf(nightlySuites(0))}

Results and logs are kept in test-results/release or test-results/nightly. Exits with 0 only if every step
has passed on this commit, at its first attempt and with no test skipped.`;

const { values, positionals } = parseToolOptions(usage, {
  allowPositionals: true,
  options: {
    nightly: { type: 'boolean', default: false },
    table: { type: 'boolean', default: false },
    'keep-earlier': { type: 'boolean', default: false },
    restart: { type: 'boolean', default: false },
  },
});

interface State {
  /** It stays the same after a failure, so that a fix has to pass the seed that failed. */
  readonly seed: number;
  readonly results: Record<string, StepResult>;
}

const directory = join(resultsPath, values.nightly ? 'nightly' : 'release');
const statePath = join(directory, 'state.json');
const toolsPath = process.env['TEST_TOOLS'] ?? join(resultsPath, 'tools');
const environment = {
  ...process.env,
  NO_COLOR: '1',
  TEST_TOOLS: toolsPath,
  REPORT_SKIPPED: '1',
  PATH: [process.env['PATH'], join(toolsPath, 'bin')].join(delimiter),
};

const interruptions = ['SIGINT', 'SIGTERM', 'SIGHUP'];
const interruptedStatus = 130;

function git(...args: string[]): string {
  return execFileSync('git', args, { cwd: root, encoding: 'utf8' }).trim();
}

/** A result names a commit, so nothing may differ from it, before a step or after. */
function requireUnchanged(commit: string): void {
  if (git('status', '--porcelain') !== '' || git('rev-parse', '--short=8', 'HEAD') !== commit)
    throw new Error(`the working tree differs from ${commit}; commit or remove the changes first`);
}

function loadState(): State {
  if (existsSync(statePath) && !values.restart) {
    const state = JSON.parse(readFileSync(statePath, 'utf8')) as State;
    if (!startsNewNight(state)) return state;
  }
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  return { seed: 100_000 * randomInt(100, 10_000), results: {} };
}

/** Seeds that have all passed are not new any more. */
function startsNewNight({ seed, results }: State): boolean {
  if (!values.nightly || values.table || values['keep-earlier'] || positionals.length > 0)
    return false;
  return nightlySuites(seed)
    .flatMap(({ steps }) => steps)
    .every(({ name }) => results[name]?.status === 'passed' && !results[name].hasFailedBefore);
}

function saveState(state: State): void {
  writeFileSync(`${statePath}.new`, JSON.stringify(state, undefined, 2));
  renameSync(`${statePath}.new`, statePath);
}

/** Runs a command with its output in a new log. The logs of earlier failures stay. */
function execute(name: string, command: string): { isOk: boolean; log: string } {
  const log = join(directory, `${name.replaceAll(/\W+/g, '-')}-${Date.now()}.log`);
  const file = openSync(log, 'w');
  const { status, signal } = spawnSync('bash', ['-c', command], {
    cwd: root,
    env: environment,
    stdio: ['ignore', file, file],
  });
  closeSync(file);
  // An interrupted step has not failed, and must stay unrecorded.
  if (status === interruptedStatus || interruptions.includes(signal ?? ''))
    process.exit(interruptedStatus);
  return { isOk: status === 0, log };
}

function runStep({ name, command }: Step, commit: string, last?: StepResult): StepResult {
  console.log(`${name}: running`);
  const startMs = performance.now();
  const { isOk, log } = execute(name, command);
  const seconds = Math.round((performance.now() - startMs) / 1_000);
  requireUnchanged(commit);
  const output = readFileSync(log, 'utf8');
  const status = isOk ? (skippedLine.test(output) ? 'skipped' : 'passed') : 'failed';
  console.log(`${name}: ${status} after ${seconds} s${status === 'passed' ? '' : `; see ${log}`}`);
  const hasFailedBefore =
    last?.commit === commit && (last.status === 'failed' || last.hasFailedBefore === true);
  return { status, commit, seconds, hasFailedBefore, seeds: countSeeds(output) };
}

function selectSteps(suite: Suite): readonly Step[] {
  if (positionals.length === 0 || positionals.includes(suite.name)) return suite.steps;
  return suite.steps.filter(({ name }) => positionals.some((start) => name.startsWith(start)));
}

function runSuite(suite: Suite, state: State, commit: string): void {
  const steps = selectSteps(suite).filter(({ name }) => {
    const result = state.results[name];
    if (result?.status !== 'passed') return true;
    return result.commit !== commit && (!values['keep-earlier'] || result.hasFailedBefore);
  });
  if (steps.length === 0) return;
  requireUnchanged(commit);
  for (const command of suite.installs ?? []) {
    const { isOk, log } = execute(`install for ${suite.name}`, command);
    if (!isOk) return console.log(`${suite.name}: could not install all that it needs; see ${log}`);
  }
  for (const step of steps) {
    state.results[step.name] = runStep(step, commit, state.results[step.name]);
    saveState(state);
  }
}

const head = git('rev-parse', '--short=8', 'HEAD');
const state = loadState();
const suites = values.nightly ? nightlySuites(state.seed) : releaseSuites();
const names = suites.flatMap(({ name, steps }) => [name, ...steps.map((step) => step.name)]);
const unknown = positionals.find((start) => !names.some((name) => name.startsWith(start)));
if (unknown !== undefined) throw new Error(`no suite or step is called "${unknown}"; see --help`);
saveState(state);
if (!values.table) for (const suite of suites) runSuite(suite, state, head);
const { table, seeds, isComplete } = summarize(suites, state.results, head);
console.log(`\nCommit ${head}, Node ${process.version}\n\n${table}`);
if (values.nightly) console.log(`\nSearched ${seeds} new seeds, from ${state.seed} on.`);
console.log(`\n${isComplete ? 'Everything has' : 'Not everything has'} passed on this commit.`);
process.exitCode = isComplete ? 0 : 1;
