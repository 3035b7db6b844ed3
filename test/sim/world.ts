/**
 * The base of every simulation: virtual time, a network, a trace, and checkers that run after every
 * event. All randomness comes from one seed and is forked by label, so an extra draw in one
 * subsystem does not affect the others. Changing a label changes what every seed does.
 */
import { MemoryNetwork } from '../../tools/testing/virtual/link/memory-network.ts';
import { SeededRandom } from '../../tools/testing/virtual/seeded-random.ts';
import { VirtualTime } from '../../tools/testing/virtual/virtual-time.ts';

/** Runs after every event and throws a `Violation` if its invariant is broken. */
export interface Checker {
  readonly name: string;
  check(): void;
}

/** The outcome of one seed. */
export interface RunResult {
  readonly seed: number;
  readonly swarm: object;
  /** The failure message, or undefined if the run passed. */
  readonly violation: string | undefined;
  readonly traceHash: string;
  readonly events: number;
  readonly virtualMs: number;
  readonly acknowledged: number;
  readonly reached: ReadonlyMap<string, number>;
  readonly tail: readonly string[];
}

/** A broken invariant. */
export class Violation extends Error {
  override readonly name = 'Violation';
  readonly invariant: string;

  constructor(invariant: string, detail: string) {
    super(`${invariant}: ${detail}`);
    this.invariant = invariant;
  }
}

let onPreempted: (() => void) | undefined;

/** Calls `listener` from within each preemption of every world. */
export function observePreemptions(listener: (() => void) | undefined): void {
  onPreempted = listener;
}

export class World {
  readonly seed: number;
  readonly time: VirtualTime;
  readonly random: SeededRandom;
  readonly network: MemoryNetwork;
  readonly trace = new Trace();
  /** Coverage counters: how often each log event or named situation occurred. */
  readonly reached = new Map<string, number>();
  /** Called for every event that a node logs. */
  readonly logListeners: ((event: string, fields: object) => void)[] = [];
  readonly #checkers: Checker[] = [];
  #failure: Violation | undefined;
  #preemptsOneIn = 0;

  /** Worlds that share their time can run side by side. */
  constructor(seed: number, time = new VirtualTime()) {
    this.seed = seed;
    this.time = time;
    this.random = new SeededRandom(seed);
    this.network = new MemoryNetwork(this.time.clock, this.random.fork('network'));
    this.time.observe(() => {
      if (this.#failure !== undefined) throw this.#failure;
      for (const checker of this.#checkers) checker.check();
    });
  }
  /** The part of a run's result that the world has recorded. */
  get outcome() {
    const { trace, time, reached } = this;
    const totals = { events: time.executedCount, virtualMs: time.now() };
    return { traceHash: trace.digest, reached, tail: trace.tail, ...totals };
  }

  watch(...checkers: readonly Checker[]): void {
    this.#checkers.push(...checkers);
  }

  /** From now on, the seed decides where the processes that start have to yield. */
  enablePreemption(oneIn = choose(this.random.fork('preemption'), [0, 200, 20, 4])): void {
    this.#preemptsOneIn = oneIn;
  }

  /** Returns a process's `Clock.preempt`. A rare long wait lets a whole round trip pass. */
  preemptionOf(process: string): (() => number | undefined) | undefined {
    const oneIn = this.#preemptsOneIn;
    if (oneIn === 0) return undefined;
    const random = this.random.fork(`preemption of ${process}`);
    return () => {
      if (random.below(oneIn) > 0) return undefined;
      this.reach('work was preempted');
      onPreempted?.();
      return random.below(random.below(50) === 0 ? 20_000 : 1_000) / 1_000;
    };
  }

  /** Increments a coverage counter. */
  reach(situation: string): void {
    this.reached.set(situation, (this.reached.get(situation) ?? 0) + 1);
  }

  /** Fails the run after this event. Use it where product code might catch a thrown `Violation`. */
  fail(invariant: string, detail: string): void {
    this.#failure ??= new Violation(invariant, detail);
  }

  /** Appends a timestamped line to the trace. */
  note(line: string): void {
    this.trace.add(`${this.time.now().toFixed(3)} ${line}`);
  }

  /** Waits on the world's own clock. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.time.clock.after(ms, resolve);
    });
  }
}

/** Returns a random element, consuming exactly one draw. */
export function choose<Value>(random: SeededRandom, values: readonly Value[]): Value {
  const value = values[random.below(values.length)];
  if (value === undefined) throw new Error('cannot choose from an empty list');
  return value;
}

/** Formats a thrown value, with its stack if it has one. */
export function formatError(caught: unknown): string {
  return caught instanceof Error ? (caught.stack ?? caught.message) : String(caught);
}

const linesKept = 4_000;

/** Hashes every line of a run, to detect nondeterminism, and keeps the last lines for debugging. */
class Trace {
  readonly #lines: string[] = [];
  #hash = 0x811c9dc5;
  #count = 0;

  add(line: string): void {
    let hash = this.#hash;
    for (let at = 0; at < line.length; at++) {
      hash = Math.imul(hash ^ line.charCodeAt(at), 0x01000193);
    }
    this.#hash = Math.imul(hash ^ 10, 0x01000193);
    this.#count++;
    this.#lines.push(line);
    if (this.#lines.length > 2 * linesKept) this.#lines.splice(0, linesKept);
  }

  /** Hash and number of lines. */
  get digest(): string {
    return `${(this.#hash >>> 0).toString(16).padStart(8, '0')}-${this.#count}`;
  }

  get tail(): readonly string[] {
    return this.#lines.slice(-linesKept);
  }
}
