/** Reads the cluster's event journal as an async iterable, with failover between brokers. */
import {
  adminService,
  type JournalEvent,
  type WatchEventsRequest,
} from '../../proto/generated/highwater/v1/admin.ts';
import { isEventBefore } from '../../proto/model/cluster/events.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import {
  abortError,
  forwardAbort,
  listenForAbort,
  throwIfAborted,
} from '../../proto/runtime/abort.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { RpcStream } from '../../proto/runtime/rpc.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { ClientContext } from '../context/client-context.ts';
import { rejectUnknownOptions, validateOptions } from '../validation.ts';
import { interruptible } from '../waiting.ts';

/** Options for {@link Admin.events}. */
export interface EventsOptions {
  /**
   * Keeps waiting for new events instead of ending after the retained ones.
   *
   * @defaultValue false
   */
  readonly follow?: boolean;
  /**
   * The first sequence number to return. 0 starts at the oldest retained event.
   *
   * @defaultValue 0
   */
  readonly fromSequence?: number;
  /** Returns only events of this kind, such as `leader-elected`. */
  readonly kind?: string;
  /** Returns only events about this subject, such as `orders/3`. */
  readonly subject?: string;
  /** Ends the iteration with a `CANCELLED` error. */
  readonly signal?: AbortSignal;
}

const optionNames: Readonly<Record<keyof EventsOptions, true>> = {
  follow: true,
  fromSequence: true,
  kind: true,
  subject: true,
  signal: true,
};

/** An entry in the cluster's event journal. */
export interface ClusterEvent {
  /** Position in the journal. Each controller numbers its events independently. */
  readonly sequence: number;
  /** Time of the event in epoch milliseconds, by the clock of the node that recorded it. */
  readonly timestampMs: number;
  /** The event type, such as `leader-elected` or `isr-changed`. */
  readonly kind: string;
  /** The affected resource, such as `orders/3` or `broker 2`. */
  readonly subject: string;
  /** A human-readable explanation. */
  readonly reason: string;
  /** Supporting details. The keys depend on `kind`. */
  readonly details: Readonly<Record<string, string>>;
  /** The metadata revision of the event, which orders events across controllers. */
  readonly revision: number;
}

/** The stream is paused while more events than this are buffered. */
const maxQueuedEvents = 1_000;
const backoff = { minMs: 20, maxMs: 500 };
/** How long consecutive failures are retried. */
const retryTimeoutMs = 30_000;

/** Implements `Admin.events`. Calling `return()` also interrupts a pending wait for events. */
export function clusterEvents(
  context: ClientContext,
  options: EventsOptions = {},
): AsyncGenerator<ClusterEvent> {
  rejectUnknownOptions(validateOptions(options, 'events'), optionNames, 'events');
  const end = new AbortController();
  const events = readWithFailover(context, { ...options, signal: end.signal });
  return interruptible(untilClosed(events, end, options.signal), () => end.abort(iteratorClosed));
}

const iteratorClosed = new Error('the event iterator was closed');

/** Forwards the caller's signal, and hides the cancellation caused by closing the iterator. */
async function* untilClosed(
  events: AsyncGenerator<ClusterEvent>,
  end: AbortController,
  signal: AbortSignal | undefined,
): AsyncGenerator<ClusterEvent> {
  const stopListening = forwardAbort(end, signal);
  try {
    yield* events;
  } catch (caught) {
    if (HighwaterError.from(caught).cause !== iteratorClosed) throw caught;
  } finally {
    stopListening();
  }
}

/**
 * Yields events in order, reconnecting when a stream fails. Sequence numbers differ between
 * controllers, so a new stream starts from the beginning and skips duplicates by revision.
 */
async function* readWithFailover(
  context: ClientContext,
  options: EventsOptions,
): AsyncGenerator<ClusterEvent> {
  const { clock, random } = context.runtime;
  const { signal } = options;
  let last: ClusterEvent | undefined;
  let failingSinceMs: number | undefined;
  for (let failures = 1; ; failures++) {
    const startedMs = clock.now();
    const progress = { isCaughtUp: false };
    try {
      const from = last === undefined ? options : { ...options, fromSequence: 0 };
      for await (const event of readStream(context, from, progress)) {
        if (last !== undefined && !isEventBefore(last, event)) continue;
        yield event;
        last = event;
        failingSinceMs = undefined;
        failures = 1;
      }
      return;
    } catch (caught) {
      const error = HighwaterError.from(caught);
      const nowMs = clock.now();
      // A stream that caught up or stayed open for long was healthy, even if it had no new events.
      if (progress.isCaughtUp || nowMs - startedMs > retryTimeoutMs) failingSinceMs = undefined;
      failingSinceMs ??= nowMs;
      const isExpired = signal?.aborted === true || nowMs - failingSinceMs > retryTimeoutMs;
      // The broker has already waited for a controller. Only `follow` justifies waiting longer.
      const lacksController = !options.follow && error.code === 'CONTROLLER_NOT_AVAILABLE';
      if (isExpired || lacksController || !error.retriable) throw error;
    }
    context.metadata.requestUpdate();
    await sleep(clock, backoffDelayMs(random, failures, backoff), signal);
  }
}

/** Reads one stream from the broker that supplies the client's metadata. */
async function* readStream(
  { channels, metadata }: ClientContext,
  options: EventsOptions,
  progress: { isCaughtUp: boolean },
): AsyncGenerator<ClusterEvent> {
  const { signal, follow = false } = options;
  throwIfAborted(signal);
  channels.checkOpen();
  const { address } = metadata;
  if (address === undefined) throw new HighwaterError('CONNECTION_LOST', 'no broker is reachable');
  const queue: JournalEvent[] = [];
  let end: { readonly error: HighwaterError | undefined } | undefined;
  let wake: (() => void) | undefined;
  const stream: RpcStream<WatchEventsRequest> = channels.channel(address, 'control').stream(
    adminService.watchEvents,
    {
      onMessage: (message) => {
        queue.push(...message.events);
        if (message.caughtUp) progress.isCaughtUp = true;
        if (queue.length > maxQueuedEvents) stream.pause();
        wake?.();
      },
      onClose: (error) => {
        end = { error: error && channels.toCallerError(address, error) };
        wake?.();
      },
    },
    { headers: channels.headers },
  );
  const onAbort = (): void => {
    end = { error: signal === undefined ? undefined : abortError(signal) };
    wake?.();
  };
  if (signal !== undefined) listenForAbort(signal, onAbort);
  const { fromSequence = 0, kind = '', subject = '' } = options;
  stream.send({ fromSequence, follow, kind, subject });
  try {
    for (;;) {
      for (const event of queue.splice(0)) yield toClusterEvent(event);
      stream.resume();
      if (queue.length > 0) continue;
      if (end?.error !== undefined) throw end.error;
      if (progress.isCaughtUp && !follow) return;
      if (end !== undefined)
        throw new HighwaterError('CONNECTION_LOST', 'the broker closed the event stream');
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
    }
  } finally {
    signal?.removeEventListener('abort', onAbort);
    stream.cancel();
  }
}

export function toClusterEvent(event: JournalEvent): ClusterEvent {
  return { ...event, details: Object.fromEntries(event.details) };
}
