/** Collects the facts of a run for the page, and keeps the hash by which two runs are compared. */
import type { Fact, NarrationStyle } from '../../../console/lesson-messages.ts';
import type { FactSink, Narrator } from '../../recorder/cluster-recorder.ts';
import type { Sentence } from '../../recorder/sentences.ts';
import { partitionName } from './records.ts';

export class Journal implements FactSink, Narrator {
  /** The elections and their reports, at which the recorder looks back. */
  readonly facts: Fact[] = [];
  readonly #now: () => number;
  readonly #onFact: (fact: Fact) => void;
  #unsent: Fact[] = [];
  #hash = 0x811c9dc5;
  #startMs: number | undefined;

  /** `now` is virtual time. */
  constructor(now: () => number, onFact: (fact: Fact) => void) {
    this.#now = now;
    this.#onFact = onFact;
  }

  /** Makes this moment time 0. Of what came before, only the states are kept. */
  begin(): void {
    this.#startMs = this.#now();
  }

  get hasBegun(): boolean {
    return this.#startMs !== undefined;
  }

  get elapsedMs(): number {
    return this.elapsedAt(this.#now());
  }

  get trace(): string {
    return (this.#hash >>> 0).toString(16).padStart(8, '0');
  }

  elapsedAt(timeMs: number): number {
    return Math.round((timeMs - (this.#startMs ?? timeMs)) * 1_000) / 1_000;
  }

  add(fact: Fact): void {
    if ('partition' in fact && fact.partition !== partitionName) return;
    if (!this.hasBegun && ['narration', 'election', 'report'].includes(fact.kind)) return;
    if (fact.kind === 'election' || fact.kind === 'report') this.facts.push(fact);
    this.#unsent.push(fact);
    const text = JSON.stringify(fact);
    for (let at = 0; at < text.length; at++)
      this.#hash = Math.imul(this.#hash ^ text.charCodeAt(at), 0x01000193);
    this.#onFact(fact);
  }

  /** Adds a fact that one viewer may ask for and another may not. */
  addUntraced(fact: Fact): void {
    this.#unsent.push(fact);
  }

  /** Virtual time has no samples to drop: every state is kept. */
  sample(_key: string, fact: Fact): void {
    this.add(fact);
  }

  keepSamples(): void {}

  act(style: NarrationStyle, text: string): void {
    this.tell([style, text]);
  }

  event(_atMs: number, sentence: Sentence): void {
    this.tell(sentence);
  }

  tell([style, text, why]: Sentence): void {
    this.add({ kind: 'narration', atMs: this.elapsedMs, style, text, why });
  }

  /** Returns the facts since the last call. */
  take(): Fact[] {
    const facts = this.#unsent;
    this.#unsent = [];
    return facts;
  }
}
