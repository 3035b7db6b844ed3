/**
 * The live stream from the node: read as it comes, opened again when it ends, falls silent or lags. A node
 * that is alive sends some messages a second, so a few seconds without one are as good as an end.
 */
import type { FeedMessage } from '../../proto/console/messages.ts';
import { AnswerError, authorization, refusalIn } from './api.ts';
import { StreamDelay } from './core/stream-delay.ts';

export type StreamCondition =
  | { readonly kind: 'connecting' }
  | { readonly kind: 'live' }
  | {
      readonly kind: 'lost';
      readonly sinceMs: number;
      readonly reason: string;
      /** Of a node that answered, and refused. */
      readonly status?: number;
    };

export interface FeedListener {
  onMessage(message: FeedMessage): void;
  onCondition(condition: StreamCondition): void;
}

const silentMsMax = 3_000;
const againMs = 400;

class FallenBehind extends Error {}

export class FeedStream {
  readonly #listener: FeedListener;
  #query = '';
  #abort: AbortController | undefined;
  #lostSince: number | undefined;

  constructor(listener: FeedListener) {
    this.#listener = listener;
  }

  /** Opens the stream, or opens it anew with another query. */
  open(query: string): void {
    this.#query = query;
    if (this.#abort === undefined) void this.#run();
    else this.#abort.abort();
  }

  async #run(): Promise<void> {
    for (;;) {
      const abort = new AbortController();
      this.#abort = abort;
      let lost: { readonly reason: string; readonly status?: number };
      try {
        await this.#read(abort);
        lost = { reason: 'it ended the stream' };
      } catch (error) {
        if (error instanceof AnswerError) lost = { reason: error.message, status: error.status };
        else if (error instanceof FallenBehind) lost = { reason: 'the page has fallen behind' };
        else
          lost = { reason: abort.signal.aborted ? 'it has fallen silent' : 'it does not answer' };
      }
      // A stream that is only no longer read would keep its connection.
      abort.abort();
      this.#lostSince ??= Date.now();
      this.#listener.onCondition({ kind: 'lost', sinceMs: this.#lostSince, ...lost });
      await new Promise((next) => setTimeout(next, againMs));
    }
  }

  /** Resolves when the node ends the stream; throws AnswerError if it gives none. */
  async #read(abort: AbortController): Promise<void> {
    let watchdog = setTimeout(() => abort.abort(), silentMsMax);
    try {
      const response = await fetch(`/api/live${this.#query}`, {
        headers: authorization(),
        signal: abort.signal,
      });
      if (!response.ok || response.body === null) throw await refusalIn(response);
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
      const delay = new StreamDelay();
      let text = '';
      for (;;) {
        const { done, value } = await reader.read();
        if (done) return;
        clearTimeout(watchdog);
        watchdog = setTimeout(() => abort.abort(), silentMsMax);
        text = this.#deliver(text + value, delay);
      }
    } finally {
      clearTimeout(watchdog);
    }
  }

  /** Delivers what is whole; returns the rest. Throws where it is too old to be called live. */
  #deliver(text: string, delay: StreamDelay): string {
    const parts = text.split('\n\n');
    const rest = parts.pop() ?? '';
    for (const part of parts) {
      if (!part.startsWith('data: ')) continue;
      const message = JSON.parse(part.slice(6)) as FeedMessage;
      if (delay.isBehind(message, Date.now())) throw new FallenBehind();
      this.#lostSince = undefined;
      this.#listener.onMessage(message);
    }
    if (parts.length > 0) this.#listener.onCondition({ kind: 'live' });
    return rest;
  }
}
