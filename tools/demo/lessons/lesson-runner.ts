/**
 * Runs lessons for the web console of `highwater dev`, and keeps their facts. Each run is a
 * `highwater demo --facts` process. It starts its own cluster and is never told the address of the
 * user's, and it stops when its IPC channel closes, so it cannot outlive this process.
 *
 * A run has its own process group and temporary directory. Whichever of the two processes survives
 * the other cleans up.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { createInterface } from 'node:readline';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import {
  type Choices,
  type Fact,
  type FactsResponse,
  formatChoices,
  type LessonsResponse,
  type RunSummary,
  type Verdict,
} from '../../console/lesson-messages.ts';
import type { LessonHost } from '../../dev/console-proxy.ts';
import { findLesson, lessons, resolveChoices } from './lesson-table.ts';

interface Run extends Omit<RunSummary, 'status'> {
  readonly facts: Fact[];
  status: RunSummary['status'];
}

interface ActiveRun {
  readonly run: Run;
  readonly child: ChildProcess;
  readonly ended: Promise<void>;
}

/** How long a cancelled lesson may clean up, before its processes are killed. */
const cancelTimeoutMs = 5_000;
const maxErrorLength = 500;
const directoryPrefix = 'highwater-lesson-';

export class LessonRunner implements LessonHost {
  /**
   * Oldest first. For each lesson and set of choices: the latest run, and if that has no verdict,
   * also the latest that has one.
   */
  #runs: Run[] = [];
  #active: ActiveRun | undefined;
  #isCancelled = false;

  list(): LessonsResponse {
    return {
      lessons,
      runs: this.#runs.map(({ id, lesson, choices, status }) => ({
        id,
        lesson,
        choices,
        status,
      })),
    };
  }

  start(name: string, wanted: Choices): string {
    const choices = resolveChoices(findLesson(name), wanted);
    if (this.#active !== undefined)
      throw new HighwaterError(
        'INVALID_REQUEST',
        `the lesson "${this.#active.run.lesson}" is still running; wait for it or cancel it first`,
      );
    const run: Run = { id: randomUUID(), lesson: name, choices, status: 'running', facts: [] };
    const directory = mkdtempSync(join(tmpdir(), directoryPrefix));
    const flags = Object.entries(choices).flatMap((choice) => ['--with', choice.join('=')]);
    const program = packagePath('dist/tools/cli/highwater.cjs');
    const child = spawn(process.execPath, [program, 'demo', name, '--facts', ...flags], {
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      env: { ...process.env, TMPDIR: directory },
      detached: true,
    });
    this.#runs = [...this.#runs.filter((old) => !replaces(run, old) || hasVerdict(old)), run];
    this.#isCancelled = false;
    this.#active = { run, child, ended: this.#follow(run, child, directory) };
    return run.id;
  }

  facts(id: string, from: number): FactsResponse {
    const run = this.#runs.find((candidate) => candidate.id === id);
    if (run === undefined)
      throw new HighwaterError(
        'INVALID_REQUEST',
        `there is no run "${id.slice(0, 100)}"; it may have been replaced by a newer one`,
      );
    return { facts: run.facts.slice(from), isRunning: run.status === 'running' };
  }

  async cancel(): Promise<void> {
    if (this.#active === undefined) return;
    const { child, ended } = this.#active;
    if (!this.#isCancelled) child.kill('SIGTERM');
    this.#isCancelled = true;
    const timer = setTimeout(() => killGroup(child), cancelTimeoutMs);
    await ended;
    clearTimeout(timer);
  }

  /** Collects the facts until the process has exited, and makes sure that they end in a verdict. */
  async #follow(run: Run, child: ChildProcess, directory: string): Promise<void> {
    let errorText = '';
    child.stderr?.on(
      'data',
      (chunk: Buffer) => (errorText = (errorText + chunk.toString()).slice(-maxErrorLength)),
    );
    if (child.stdout !== null)
      createInterface(child.stdout).on('line', (line) => run.facts.push(...parseFact(line)));
    // A frozen node cannot notice that the lesson has died.
    child.once('exit', () => killGroup(child));
    await new Promise((resolve) => {
      child.once('close', resolve);
      child.on('error', (error) => resolve((errorText = error.message)));
    });
    removeDirectory(directory);
    let verdict = run.facts.find((fact) => fact.kind === 'verdict');
    if (verdict === undefined) {
      const ending: Pick<Verdict, 'outcome' | 'text'> = this.#isCancelled
        ? { outcome: 'cancelled', text: '' }
        : { outcome: 'error', text: errorText.trim() || 'Its process was killed.' };
      verdict = { kind: 'verdict', atMs: run.facts.at(-1)?.atMs ?? 0, claims: [], ...ending };
      run.facts.push(verdict);
    }
    run.status = verdict.outcome;
    if (hasVerdict(run)) this.#runs = this.#runs.filter((old) => !replaces(run, old));
    this.#active = undefined;
  }
}

/** In a lesson that a runner has started, removes the run's directory even if the runner has died. */
export function removeRunDirectoryOnExit(): void {
  const directory = tmpdir();
  if (process.send !== undefined && basename(directory).startsWith(directoryPrefix))
    process.once('exit', () => removeDirectory(directory));
}

function removeDirectory(directory: string): void {
  try {
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  } catch (caught) {
    process.emitWarning(`could not remove the lesson's files in ${directory}: ${String(caught)}`);
  }
}

function killGroup({ pid }: ChildProcess): void {
  try {
    if (pid !== undefined) process.kill(-pid, 'SIGKILL');
  } catch {
    // Every process of the group has already exited.
  }
}

function replaces(run: Run, old: Run): boolean {
  return (
    old !== run &&
    old.lesson === run.lesson &&
    formatChoices(old.choices) === formatChoices(run.choices)
  );
}

function hasVerdict({ status }: Run): boolean {
  return status === 'holds' || status === 'fails';
}

/** A process that is killed can leave half a line. */
function parseFact(line: string): Fact[] {
  try {
    return [JSON.parse(line) as Fact];
  } catch {
    return [];
  }
}
