/** Collects failures, and the long ticks and errors that the nodes logged during each case. */
import { readFileSync } from 'node:fs';
import type { ProcessNode } from '../../support/process-cluster.ts';
import type { Outcome } from './caller.ts';
import { metric } from './cluster.ts';

interface LogLine {
  readonly time: string | number;
  readonly event: string;
  readonly operation?: string;
  readonly cpuMs?: number;
}

export class Report {
  readonly #isVerbose: boolean;
  readonly #maxTickCpuMs: number;
  readonly #cases: { readonly label: string; readonly startMs: number }[] = [];
  readonly #longestTicks = new Map<string, { readonly cpuMs: number; readonly label: string }>();
  #failureCount = 0;
  #sentCount = 0;
  #acceptedCount = 0;

  constructor(isVerbose: boolean, maxTickCpuMs: number) {
    this.#isVerbose = isVerbose;
    this.#maxTickCpuMs = maxTickCpuMs;
  }

  get hasFailed(): boolean {
    return this.#failureCount > 0;
  }

  /** Attributes what happens from now on to `label`. */
  begin(label: string): void {
    this.#cases.push({ label, startMs: Date.now() });
  }

  /** Runs a step whose failure does not end the sweep. */
  async step(label: string, run: () => Promise<unknown>): Promise<void> {
    this.begin(label);
    const startMs = Date.now();
    await run().catch((error: unknown) => this.fail(String(error)));
    if (this.#isVerbose) print(`${label} took ${Date.now() - startMs} ms`);
  }

  count({ code, message = '' }: Outcome): void {
    this.#sentCount++;
    if (code === undefined) this.#acceptedCount++;
    const { label = '', startMs = 0 } = this.#cases.at(-1) ?? {};
    if (this.#isVerbose)
      print(`  ${Date.now() - startMs} ms ${label} -> ${code ?? 'accepted'} ${message}`);
  }

  fail(problem: string, label = this.#cases.at(-1)?.label): void {
    this.#failureCount++;
    print(`FAILED ${label}: ${problem}`);
  }

  /** Call this before a node is stopped on purpose. Unlike the log, the metric omits no tick. */
  async checkNode(node: ProcessNode): Promise<void> {
    if (!node.isRunning) throw new Error(`node ${node.id} exited: ${node.log.slice(-3).join('')}`);
    const seconds = await metric(node, 'highwater_tick_cpu_max_seconds');
    if (seconds === 0) this.fail(`node ${node.id} does not measure its ticks`);
    if (seconds * 1_000 > this.#maxTickCpuMs)
      this.fail(`node ${node.id} had a tick of ${seconds} s`);
  }

  readLog({ id, logPath }: ProcessNode): void {
    for (const text of readFileSync(logPath, 'utf8').split('\n')) {
      if (!/^\{.*("long-tick"|"level":"(error|fatal)").*\}$/.test(text)) continue;
      const { time, event, operation = '', cpuMs = 0 } = JSON.parse(text) as LogLine;
      // A tick is logged after its response has gone out, so look up a moment within it.
      const atMs = new Date(time).getTime() - cpuMs / 2;
      const label = this.#cases.findLast(({ startMs }) => startMs <= atMs)?.label ?? 'startup';
      if (event !== 'long-tick') this.fail(`node ${id} logged ${text}`, label);
      if (cpuMs > this.#maxTickCpuMs)
        this.fail(`${operation} took ${cpuMs} ms of CPU in one tick on node ${id}`, label);
      if (cpuMs > (this.#longestTicks.get(operation)?.cpuMs ?? 0))
        this.#longestTicks.set(operation, { cpuMs, label });
    }
  }

  printSummary(): void {
    print('The longest tick of each operation that exceeded 100 ms of CPU:');
    for (const [operation, { cpuMs, label }] of [...this.#longestTicks].sort(
      ([, a], [, b]) => b.cpuMs - a.cpuMs,
    ))
      print(`${String(cpuMs).padStart(6)} ms  ${operation}, during ${label}`);
    print(
      `${this.#sentCount} requests, of which ${this.#acceptedCount} were accepted; ${this.#failureCount} failures`,
    );
  }
}

/** Prints a line without the padding of its names. */
function print(line: string): void {
  console.log(
    line
      .replaceAll(/(.)\1{20,}/g, '$1…')
      .replaceAll('\0', '')
      .slice(0, 1_500),
  );
}
