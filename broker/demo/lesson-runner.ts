/**
 * Runs lessons for the web console of `highwater dev`, and keeps their facts. Each run is a
 * `highwater demo --facts` process. It starts its own cluster and is never told the address of the
 * user's, and it stops when its IPC channel closes, so it cannot outlive this process.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { createInterface } from 'node:readline';
import {
  type Choices,
  type Fact,
  type FactsResponse,
  formatChoices,
  type LessonsResponse,
  type RunSummary,
  type Verdict,
} from '../../proto/console/lessons.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import type { LessonHost } from '../testing/dev/console-proxy.ts';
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

/** How long a cancelled lesson may clean up, before a signal tells it to exit at once. */
const cancelTimeoutMs = 5_000;
const maxErrorLength = 500;

export class LessonRunner implements LessonHost {
  /** The latest run for each lesson and set of choices, oldest first. */
  readonly #runs = new Map<string, Run>();
  #active: ActiveRun | undefined;
  #isCancelled = false;

  list(): LessonsResponse {
    return {
      lessons,
      runs: Array.from(this.#runs.values(), ({ id, lesson, choices, status }) => ({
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
    const key = `${name} ${formatChoices(choices)}`;
    this.#runs.delete(key);
    this.#runs.set(key, run);
    const flags = Object.entries(choices).flatMap((choice) => ['--with', choice.join('=')]);
    const program = packagePath('dist/broker/cli/highwater.cjs');
    const child = spawn(process.execPath, [program, 'demo', name, '--facts', ...flags], {
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    });
    this.#isCancelled = false;
    this.#active = { run, child, ended: this.#follow(run, child) };
    return run.id;
  }

  facts(id: string, from: number): FactsResponse {
    const run = [...this.#runs.values()].find((candidate) => candidate.id === id);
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
    const timer = setTimeout(() => child.kill('SIGTERM'), cancelTimeoutMs);
    await ended;
    clearTimeout(timer);
  }

  /** Collects the facts until the process has exited, and makes sure that they end in a verdict. */
  async #follow(run: Run, child: ChildProcess): Promise<void> {
    let errorText = '';
    child.stderr?.on(
      'data',
      (chunk: Buffer) => (errorText = (errorText + chunk.toString()).slice(-maxErrorLength)),
    );
    if (child.stdout !== null)
      createInterface(child.stdout).on('line', (line) => run.facts.push(...parseFact(line)));
    await new Promise((resolve) => {
      child.once('close', resolve);
      child.on('error', (error) => resolve((errorText = error.message)));
    });
    let verdict = run.facts.find((fact) => fact.kind === 'verdict');
    if (verdict === undefined) {
      const ending: Pick<Verdict, 'outcome' | 'text'> = this.#isCancelled
        ? { outcome: 'cancelled', text: '' }
        : { outcome: 'error', text: errorText.trim() || 'Its process was killed.' };
      verdict = { kind: 'verdict', atMs: run.facts.at(-1)?.atMs ?? 0, claims: [], ...ending };
      run.facts.push(verdict);
    }
    run.status = verdict.outcome;
    this.#active = undefined;
  }
}

/** A process that is killed can leave half a line. */
function parseFact(line: string): Fact[] {
  try {
    return [JSON.parse(line) as Fact];
  } catch {
    return [];
  }
}
