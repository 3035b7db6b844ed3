/** The types that all operations share: the request context, streams and the sizes of results. */

import type { HighwaterError } from '../../proto/model/errors.ts';
import type { Failure } from '../../proto/model/failure.ts';
import { yieldToEventLoop } from '../../proto/runtime/time-slicing.ts';
import type { Principal } from '../security/authenticator.ts';

/** The client and lifetime of one request or stream. Created by `Admission.admit`. */
export interface RequestContext {
  readonly principal: Principal;
  /** Identifies the client connection, for per-connection limits. */
  readonly connection: string;
  /** The named listener that the client connected to. Responses must carry its addresses. */
  readonly listener?: string | undefined;
  /** When the client stops waiting, on the scale of `clock.now()`. */
  readonly deadlineMs: number;
  /** Aborts when the client cancels, disconnects or reaches its deadline. */
  readonly signal: AbortSignal;
  /**
   * Like `clock.soon`, but within the listener's time slice for clients. Use it for expensive work
   * after a wait that may end for hundreds of requests at once.
   */
  readonly soon: (callback: () => void) => void;
}

/** The IP address that the client connects from. */
export function remoteHostOf({ connection }: Pick<RequestContext, 'connection'>): string {
  return connection.replace(/:\d+$/, '');
}

/** The listener's side of a long-lived exchange with a client. */
export interface ClientStream<Response> {
  /**
   * Queues a response. Returns false if the send buffer is now full, until `onDrain`. Calls
   * `onSent` once the response is no longer referenced, and never if the stream ends first.
   */
  send(response: Response, onSent?: () => void): boolean;
  /** Stops reading requests, which applies backpressure to the client. */
  pause(): void;
  resume(): void;
  /** Closes the stream cleanly, after the queued responses. */
  end(): void;
  cancel(error: HighwaterError): void;
}

/** The API's side of a long-lived exchange. The listener forwards the stream's events to it. */
export interface StreamSession<Request> {
  /** If this throws, the listener must cancel the stream with the error. */
  onRequest(request: Request): void;
  /** The client will send no more requests, but still reads responses. */
  onEnd(): void;
  /** The listener is shutting down. */
  onStopping?(): void;
  onDrain(): void;
  /** Called exactly once, last. */
  onClose(): void;
}

/** Upper bound on the encoded size of a partition's result without batches or failure details. */
export const bareResultBytes = 128;
const detailOverheadBytes = 8;

/**
 * The encoded size of a failure's message and details. They contain names and addresses, which add up
 * when a broker leads none of thousands of requested partitions.
 */
export function failureDetailBytes(failure: Failure | undefined): number {
  if (failure === undefined) return 0;
  let bytes = Buffer.byteLength(failure.message);
  for (const [name, value] of failure.details)
    bytes += detailOverheadBytes + name.length + Buffer.byteLength(value);
  return bytes;
}

/** The items of a request that are served in one turn, if each takes microseconds. */
export const itemsPerTurn = 2_000;

/** Waits for the client's next turn on the event loop. Throws if the request has ended by then. */
export async function nextTurn(context: RequestContext): Promise<void> {
  await yieldToEventLoop(context);
  context.signal.throwIfAborted();
}

/** Serves the items of a request, `itemsPerTurn` at a time. The first ones start synchronously. */
export async function mapInTurns<Item, Result>(
  context: RequestContext,
  items: readonly Item[],
  serve: (item: Item) => Result | Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  while (results.length < items.length) {
    if (results.length > 0) await nextTurn(context);
    const slice = items.slice(results.length, results.length + itemsPerTurn);
    results.push(...(await Promise.all(slice.map(serve))));
  }
  return results;
}
