/**
 * An open-loop load that goes on through failures, for lessons and fault tests. It records
 * each outcome and the longest gap between acknowledgements.
 */

import type { Acks, Client, Producer, ProducerOptions, Receipt } from '../../client/index.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { runOpenLoop, sharedNow } from '../lib/open-loop.ts';
import { History } from './history.ts';

export interface SteadyWriterOptions {
  readonly topic: string;
  readonly partition?: number;
  readonly acks?: Acks;
  readonly everyMs?: number;
  readonly valueBytes?: number;
  readonly producer?: ProducerOptions;
  /** Called for each acknowledged record, with the time it took. */
  readonly onAcknowledged?: (latencyMs: number, receipt: Receipt, value: string) => void;
}

const stopTimeoutMs = 30_000;

export class SteadyWriter {
  readonly history = new History();
  /** Failed sends by code and outcome. */
  readonly failures = new Map<string, number>();
  readonly #options: SteadyWriterOptions;
  readonly #producer: Producer;
  readonly #stopped = new AbortController();
  #acknowledged = 0;
  #lastAckAt = performance.now();
  #longestGapMs = 0;

  constructor(client: Client, options: SteadyWriterOptions) {
    this.#options = options;
    // Only `stop` waits for pending sends. A caller that closes the client first is tearing down.
    this.#producer = client.producer({ closeTimeoutMs: 1, ...options.producer });
    const { everyMs = 2 } = options;
    void runOpenLoop({
      count: Number.POSITIVE_INFINITY,
      recordsPerSecond: 1_000 / everyMs,
      startMs: sharedNow() + everyMs,
      signal: this.#stopped.signal,
      send: (dueTimes) => dueTimes.forEach((dueMs) => this.#send(dueMs)),
    });
  }

  get acknowledged(): number {
    return this.#acknowledged;
  }

  get failed(): number {
    let count = 0;
    for (const times of this.failures.values()) count += times;
    return count;
  }

  /** The longest gap between acknowledgements since the last call, including an ongoing gap. */
  takeLongestGapMs(): number {
    const now = performance.now();
    const gap = Math.max(this.#longestGapMs, now - this.#lastAckAt);
    this.#longestGapMs = 0;
    this.#lastAckAt = now;
    return gap;
  }

  /** Resolves once that many more records are acknowledged. */
  async waitForAcks(count: number, timeoutMs = 20_000): Promise<void> {
    const goal = this.#acknowledged + count;
    const deadline = performance.now() + timeoutMs;
    while (this.#acknowledged < goal) {
      if (this.#stopped.signal.aborted)
        throw new HighwaterError(
          'CLOSED',
          'the writer was stopped while waiting for acknowledgements',
        );
      if (performance.now() > deadline)
        throw new HighwaterError(
          'DEADLINE_EXCEEDED',
          `still waiting for ${goal - this.#acknowledged} acknowledgements after ${timeoutMs} ms; failures: ${JSON.stringify([...this.failures])}`,
        );
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  }

  /** Stops sending and waits for every pending send to settle. */
  async stop(): Promise<void> {
    this.#stopped.abort();
    await this.#producer.flush({ signal: AbortSignal.timeout(stopTimeoutMs) });
    await this.#producer.close({ timeoutMs: stopTimeoutMs });
  }

  #send(dueMs: number): void {
    const { topic, partition = 0, acks = 'all', valueBytes = 100 } = this.#options;
    const value = this.history.next(filler(valueBytes));
    this.#producer.send({ topic, partition, value }, { acks }).then(
      (receipt) => {
        this.history.acknowledged(value, receipt.offset);
        this.#acknowledged++;
        const now = performance.now();
        this.#longestGapMs = Math.max(this.#longestGapMs, now - this.#lastAckAt);
        this.#lastAckAt = now;
        this.#options.onAcknowledged?.(sharedNow() - dueMs, receipt, value);
      },
      (caught: unknown) => {
        const { code, outcome } = HighwaterError.from(caught);
        this.history.failed(value, outcome === 'not-written' ? 'not-written' : 'maybe-written');
        const kind = `${code} ${outcome ?? ''}`.trim();
        this.failures.set(kind, (this.failures.get(kind) ?? 0) + 1);
      },
    );
  }
}

function filler(bytes: number): string {
  let text = '';
  while (text.length < bytes) text += Math.random().toString(36).slice(2);
  return text.slice(0, bytes);
}
