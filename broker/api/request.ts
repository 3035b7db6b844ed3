/** The types that all operations share: the request context, streams and the sizes of results. */

import type { HighwaterError } from '../../proto/model/errors.ts';
import type { Failure } from '../../proto/model/failure.ts';
import type { Lane } from '../../proto/runtime/scheduler.ts';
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
  /** The client's share of the event loop, for work after a wait and for long loops. */
  readonly lane: Lane;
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

/** The usual cost of one partition, offset or other item of a request. */
export const itemMicros = 12.5;
/**
 * A request with up to this many items never yields between them. So its checks still hold when it takes
 * effect, and an item that stalls does not keep the others from starting.
 */
export const itemsPerStep = 2_000;

/**
 * Waits for the client's next turn on the event loop, and throws if the request has ended by then.
 * Also use it after a wait that may end for hundreds of requests at once.
 */
export async function nextTurn(context: RequestContext): Promise<void> {
  await context.lane.yield();
  context.signal.throwIfAborted();
}

/** Serves the items of a request concurrently, `itemsPerStep` at a time. The first step starts synchronously. */
export async function serveItems<Item, Result>(
  context: RequestContext,
  items: readonly Item[],
  serve: (item: Item) => Result | Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  while (results.length < items.length) {
    if (results.length > 0 && context.lane.mustYield(itemsPerStep * itemMicros))
      await nextTurn(context);
    const step = items.slice(results.length, results.length + itemsPerStep);
    results.push(...(await Promise.all(step.map(serve))));
  }
  return results;
}
