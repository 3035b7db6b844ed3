/** One run of the lab: its worker, its scenario so far, and the facts that the worker has reported. */
import type { Action, LabProgress, LabRequest, Scenario } from '../../../proto/console/lab.ts';
import type { Fact } from '../../../proto/console/lessons.ts';
import { Replay } from '../core/replay.ts';
import { nextMicrosecond } from './core/pacing.ts';
import { cutAt } from './core/scenarios.ts';

/** No request covers more simulated time than this, so that each is answered soon. */
const sliceMs = 1_000;
const patienceMs = 30_000;

export class Run {
  scenario: Scenario;
  readonly replay = new Replay();
  readonly facts: Fact[] = [];
  /** How far the cluster has run. */
  liveMs = 0;
  trace = '';
  failure: string | undefined;
  #worker: Worker | undefined;
  #onAnswer = (): void => undefined;

  /** A run takes one call at a time, and the first is `open`. No call is ever rejected. */
  constructor(workerUrl: string, scenario: Scenario, onError: () => void) {
    this.scenario = scenario;
    this.#worker = new Worker(workerUrl);
    this.#worker.onmessage = ({ data }: MessageEvent<LabProgress>) => this.#receive(data);
    this.#worker.onerror = ({ message }) => {
      this.#fail(message || 'the cluster could not start');
      onError();
    };
  }

  get isAlive(): boolean {
    return this.#worker !== undefined;
  }

  open(): Promise<void> {
    return this.#ask({ kind: 'open', scenario: this.scenario });
  }

  /** May end before `untilMs`. */
  advance(request: Omit<Extract<LabRequest, { kind: 'advance' }>, 'kind'>): Promise<void> {
    const untilMs = nextMicrosecond(Math.min(request.untilMs, this.liveMs + sliceMs));
    return this.#ask({ ...request, kind: 'advance', untilMs });
  }

  act(action: Action): Promise<void> {
    const past = cutAt(this.scenario, this.liveMs);
    this.scenario = { ...past, actions: [...past.actions, { ...action, atMs: this.liveMs }] };
    return this.#ask({ kind: 'act', action });
  }

  close(): void {
    this.#worker?.terminate();
    this.#worker = undefined;
    this.#onAnswer();
  }

  async #ask(request: LabRequest): Promise<void> {
    if (!this.isAlive) return;
    const timer = setTimeout(
      () => this.#fail(`the cluster has not responded for ${patienceMs / 1_000} s`),
      patienceMs,
    );
    await new Promise<void>((resolve) => {
      this.#onAnswer = resolve;
      this.#worker?.postMessage(request);
    });
    clearTimeout(timer);
  }

  #receive({ nowMs, facts, trace, failure }: LabProgress): void {
    for (const fact of facts) this.facts.push(fact);
    this.replay.add(facts);
    this.liveMs = nowMs;
    this.trace = trace;
    if (failure === undefined) this.#onAnswer();
    else this.#fail(failure);
  }

  #fail(failure: string): void {
    this.failure ??= failure;
    this.close();
  }
}
