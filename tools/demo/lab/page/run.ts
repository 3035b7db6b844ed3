/** One run of the lab: its worker, its scenario so far, and the facts that the worker has reported. */

import type { Fact, ReplicaState } from '../../../console/lesson-messages.ts';
import { Replay } from '../../../console/web/core/replay.ts';
import type { Action, LabProgress, LabRequest, Scenario } from '../messages.ts';
import { sampledMs, thinOut } from './core/history.ts';
import { nextMicrosecond } from './core/pacing.ts';
import { RecordNames } from './core/record-names.ts';
import { cutAt } from './core/scenarios.ts';

/** No request covers more simulated time than this, so that each is answered soon. */
const sliceMs = 1_000;
const patienceMs = 30_000;
/** At least this many of the latest facts are all kept, and at most twice as many. */
const detailedFacts = 20_000;

export class Run {
  scenario: Scenario;
  replay = new Replay();
  facts: Fact[] = [];
  /** The facts up to this time have been thinned out. */
  thinnedMs = -1;
  /** How far the cluster has run. */
  liveMs = 0;
  trace = '';
  failure: string | undefined;
  readonly #names = new RecordNames();
  /** Equal lists are shared, because their copies would be most of the history. */
  #epochs: ReplicaState['epochs'] = [];
  #thinAtCount = 2 * detailedFacts;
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

  /** The name of a record, which is known once a leader has appended it. */
  recordName(leaderEpoch: number, offset: number): string | undefined {
    return this.#names.get(leaderEpoch, offset);
  }

  /** The moment whose logs and totals stand for this time. */
  shownMs(atMs: number): number {
    return atMs < this.thinnedMs ? sampledMs(this.replay.all('narration'), atMs) : atMs;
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
    const kept = facts.map((fact) => this.#keep(fact));
    for (const fact of kept) this.facts.push(fact);
    if (this.facts.length < this.#thinAtCount) this.replay.add(kept);
    else this.#thinOut();
    this.liveMs = nowMs;
    this.trace = trace;
    if (failure === undefined) this.#onAnswer();
    else this.#fail(failure);
  }

  #keep(fact: Fact): Fact {
    this.#names.observe(fact);
    if (fact.kind !== 'replica') return fact;
    if (String(fact.epochs) !== String(this.#epochs)) this.#epochs = fact.epochs;
    return { ...fact, epochs: this.#epochs };
  }

  #thinOut(): void {
    this.thinnedMs = this.facts.at(-detailedFacts)?.atMs ?? 0;
    this.facts = thinOut(this.facts, this.thinnedMs);
    this.replay = new Replay(this.facts);
    this.#thinAtCount = this.facts.length + detailedFacts;
  }

  #fail(failure: string): void {
    this.failure ??= failure;
    this.close();
  }
}
