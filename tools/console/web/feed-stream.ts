/**
 * Reads the node's live feed, and reconnects when it ends, stalls or lags. A healthy node sends
 * several messages per second, so a few seconds of silence count as a lost connection.
 */
import type { FeedMessage } from '../messages.ts';
import { ApiError, authHeaders, readError } from './api.ts';
import { StreamDelay } from './core/stream-delay.ts';

export type FeedStatus =
  | { readonly kind: 'connecting' }
  | { readonly kind: 'live' }
  | {
      readonly kind: 'lost';
      readonly sinceMs: number;
      readonly reason: string;
      /** The HTTP status, if the node rejected the request. */
      readonly status?: number;
    };

export interface FeedListener {
  onMessage(message: FeedMessage): void;
  onStatus(status: FeedStatus): void;
}

const idleTimeoutMs = 3_000;
const reconnectDelayMs = 400;

class FeedLagError extends Error {}

export class FeedStream {
  readonly #listener: FeedListener;
  #query = '';
  #abort: AbortController | undefined;
  #lostSince: number | undefined;

  constructor(listener: FeedListener) {
    this.#listener = listener;
  }

  /** Opens the feed, or reopens it with a different query string. */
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
        lost = { reason: 'the node closed the live feed' };
      } catch (error) {
        if (error instanceof ApiError) lost = { reason: error.message, status: error.status };
        else if (error instanceof FeedLagError)
          lost = { reason: 'the page fell too far behind the live feed' };
        else
          lost = {
            reason: abort.signal.aborted
              ? 'the live feed timed out'
              : 'the connection to the node failed',
          };
      }
      // Without an abort, an abandoned response would keep its connection open.
      abort.abort();
      this.#lostSince ??= Date.now();
      this.#listener.onStatus({ kind: 'lost', sinceMs: this.#lostSince, ...lost });
      await new Promise((resolve) => setTimeout(resolve, reconnectDelayMs));
    }
  }

  /** Resolves when the node ends the stream. Throws `ApiError` if the request is rejected. */
  async #read(abort: AbortController): Promise<void> {
    let watchdog = setTimeout(() => abort.abort(), idleTimeoutMs);
    try {
      const response = await fetch(`/api/live${this.#query}`, {
        headers: authHeaders(),
        signal: abort.signal,
      });
      if (!response.ok || response.body === null) throw await readError(response);
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
      const delay = new StreamDelay();
      let text = '';
      for (;;) {
        const { done, value } = await reader.read();
        if (done) return;
        clearTimeout(watchdog);
        watchdog = setTimeout(() => abort.abort(), idleTimeoutMs);
        text = this.#deliver(text + value, delay);
      }
    } finally {
      clearTimeout(watchdog);
    }
  }

  /**
   * Dispatches the complete messages and returns the remainder. Throws if the feed lags too much.
   */
  #deliver(text: string, delay: StreamDelay): string {
    const events = text.split('\n\n');
    const rest = events.pop() ?? '';
    for (const event of events) {
      if (!event.startsWith('data: ')) continue;
      const message = JSON.parse(event.slice(6)) as FeedMessage;
      if (delay.isBehind(message, Date.now())) throw new FeedLagError();
      this.#lostSince = undefined;
      this.#listener.onMessage(message);
    }
    if (events.length > 0) this.#listener.onStatus({ kind: 'live' });
    return rest;
  }
}
