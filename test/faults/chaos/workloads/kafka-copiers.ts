/**
 * A group of two librdkafka processes that copy a topic in transactions. In turn, one is stopped
 * between writing its records and committing their offsets, until the other has copied the same
 * records. It then wakes as a zombie, which the group must fence.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { packagePath } from '../../../../proto/runtime/node/package-files.ts';
import { applicationEnvironment } from '../logins.ts';

type CopierEvent =
  | { readonly kind: 'written'; readonly values: readonly number[] }
  | { readonly kind: 'committed' }
  | { readonly kind: 'failed'; readonly reason: string };

/** An evicted copier outlasts `max.poll.interval.ms`. A frozen one also stops its heartbeats. */
type Fault = 'evicted' | 'frozen';

interface Disturbance {
  readonly fault: Fault;
  readonly victim: ChildProcess;
  /** The records in the victim's open transaction. */
  readonly values: ReadonlySet<number>;
  readonly timer: NodeJS.Timeout;
}

interface CopiersOptions {
  readonly python: string;
  readonly brokers: readonly string[];
  readonly source: string;
  readonly protocol: string;
  readonly onCommit: () => void;
}

const restartExitCode = 75;
const maxCommitGapMs = 3_000;
const intervalMs = 20_000;
/** Shorter than a copier's transaction timeout. */
const maxDisturbanceMs = 20_000;

export class KafkaCopiers {
  /** The name of the copy's topic, and of the group. */
  readonly target: string;
  readonly violations: string[] = [];
  readonly #options: CopiersOptions;
  readonly #processes = new Set<ChildProcess>();
  /** By fault, how often a copier woke after its records had been copied by the other. */
  readonly #zombies = { evicted: 0, frozen: 0 };
  readonly #failures = new Map<string, number>();
  #disturbance: Disturbance | undefined;
  #disturbanceCount = 0;
  #committedAtMs = -Infinity;
  #calmSinceMs = performance.now();
  #state: 'disturbing' | 'catching-up' | 'stopped' = 'disturbing';

  constructor(options: CopiersOptions) {
    this.#options = options;
    this.target = `${options.source}-copy-${options.protocol}`;
  }

  /** Whether each fault has made a zombie. */
  get hasMadeZombies(): boolean {
    const { evicted, frozen } = this.#zombies;
    return evicted > 0 && frozen > 0;
  }

  get summary(): string {
    const { evicted, frozen } = this.#zombies;
    const failures = Array.from(this.#failures, ([reason, count]) => `${count} ${reason}`);
    return `\n    ${this.target}: ${this.#disturbanceCount} disturbances made ${evicted} evicted and ${frozen} frozen zombies; restarts: ${failures.join(', ')}`;
  }

  start(): void {
    // A frozen copier cannot notice that the run has failed.
    process.once('exit', () => this.stop());
    for (const member of [1, 2]) this.#spawn(`${this.target}-${member}`);
  }

  stopDisturbing(): void {
    this.#state = 'catching-up';
    this.#wake();
  }

  stop(): void {
    this.#state = 'stopped';
    for (const copier of this.#processes) copier.kill('SIGKILL');
  }

  #spawn(name: string): void {
    const { python, brokers, source, protocol } = this.#options;
    const program = packagePath('test/faults/chaos/workloads/kafka-copier.py');
    const copier = spawn(
      python,
      [program, brokers.join(','), source, this.target, protocol, name],
      {
        stdio: ['pipe', 'pipe', 'inherit'],
        env: applicationEnvironment,
      },
    );
    this.#processes.add(copier);
    // A closed pipe means that the process has ended, which is judged by its exit code.
    copier.stdin.on('error', () => undefined);
    let values: readonly number[] = [];
    createInterface(copier.stdout).on('line', (line) => {
      const event = JSON.parse(line) as CopierEvent;
      if (event.kind === 'written') {
        ({ values } = event);
        this.#onWritten(copier, values);
      } else if (event.kind === 'committed') this.#onCommitted(values);
      else this.#countFailure(event.reason);
    });
    copier.once('exit', (code, signal) => {
      this.#processes.delete(copier);
      if (this.#state === 'stopped') return;
      if (signal !== null) this.#countFailure(signal);
      if (signal !== null || code === restartExitCode) this.#spawn(name);
      else this.violations.push(`${name} exited with code ${code}`);
    });
  }

  #countFailure(reason: string): void {
    this.#failures.set(reason, (this.#failures.get(reason) ?? 0) + 1);
  }

  #onWritten(copier: ChildProcess, values: readonly number[]): void {
    // Stopping the first transaction after an outage would add to the stall that the outage caused.
    const isWorking = performance.now() < this.#committedAtMs + maxCommitGapMs;
    const isDue =
      isWorking &&
      this.#state === 'disturbing' &&
      performance.now() >= this.#calmSinceMs + intervalMs;
    if (!isDue || this.#disturbance !== undefined) return void copier.stdin?.write('\n');
    const fault = this.#disturbanceCount++ % 2 === 0 ? 'evicted' : 'frozen';
    if (fault === 'frozen') copier.kill('SIGSTOP');
    const timer = setTimeout(() => this.#wake(), maxDisturbanceMs);
    this.#disturbance = { fault, victim: copier, values: new Set(values), timer };
  }

  #onCommitted(values: readonly number[]): void {
    this.#options.onCommit();
    this.#committedAtMs = performance.now();
    const disturbance = this.#disturbance;
    if (disturbance === undefined || !values.some((value) => disturbance.values.has(value))) return;
    this.#zombies[disturbance.fault]++;
    this.#wake();
  }

  #wake(): void {
    if (this.#disturbance === undefined) return;
    const { victim, timer } = this.#disturbance;
    clearTimeout(timer);
    victim.kill('SIGCONT');
    victim.stdin?.write('\n');
    this.#disturbance = undefined;
    this.#calmSinceMs = performance.now();
  }
}
