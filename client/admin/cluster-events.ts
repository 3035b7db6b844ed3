/** The flight recorder of the cluster as an async iterable: bounded reads, or following. */
import {
  adminService,
  type JournalEvent,
  type WatchEventsRequest,
} from '../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { isEventBefore } from '../../proto/model/event-order.ts';
import { forwardAbort, listenForAbort } from '../../proto/runtime/abort.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { RpcStream } from '../../proto/runtime/rpc.ts';
import type { ClientContext } from '../client-context.ts';
import { rejectUnknownOptions, validateOptions } from '../validation.ts';
import { abortError, interruptible, sleep, throwIfAborted } from '../waiting.ts';

export interface EventsOptions {
  /** Go on with what happens; otherwise end with what was kept. */
  readonly follow?: boolean;
  /** First sequence number wanted; the oldest kept by default. */
  readonly fromSequence?: number;
  /** Only these, such as `leader-elected`. */
  readonly kind?: string;
  /** Only about this, such as `orders/3`. */
  readonly subject?: string;
  readonly signal?: AbortSignal;
}

const names: Readonly<Record<keyof EventsOptions, true>> = {
  follow: true,
  fromSequence: true,
  kind: true,
  subject: true,
  signal: true,
};

/** One thing that happened, and why. */
export interface ClusterEvent {
  readonly sequence: number;
  readonly wallMs: number;
  readonly kind: string;
  readonly subject: string;
  readonly reason: string;
  readonly evidence: Readonly<Record<string, string>>;
  readonly revision: number;
}

/** Events not yet taken beyond which the stream is not read. */
const eventsQueuedMax = 1_000;
const backoff = { minMs: 20, maxMs: 500 };
/** Failures one after the other for so long are told. */
const patienceMs = 30_000;

/** What one stream has brought and the loop has not taken. */
class EventQueue {
  readonly events: JournalEvent[] = [];
  isCaughtUp = false;
  end: { readonly error: HighwaterError | undefined } | undefined;
  #wake: (() => void) | undefined;

  wake(): void {
    this.#wake?.();
  }

  moved(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}

/** The loop over them may be left at any time, also while nothing happens. */
export function clusterEvents(
  parts: ClientContext,
  options: EventsOptions = {},
): AsyncGenerator<ClusterEvent> {
  rejectUnknownOptions(validateOptions(options, 'events'), names, 'events');
  const end = new AbortController();
  const events = eventsOfAll(parts, { ...options, signal: end.signal });
  return interruptible(untilLeft(events, end, options.signal), () => end.abort(hasLeft));
}

const hasLeft = new Error('the loop was left');

/** Whoever has left is not told that somebody gave up. */
async function* untilLeft(
  events: AsyncGenerator<ClusterEvent>,
  end: AbortController,
  signal: AbortSignal | undefined,
): AsyncGenerator<ClusterEvent> {
  const stopListening = forwardAbort(end, signal);
  try {
    yield* events;
  } catch (caught) {
    if (HighwaterError.from(caught).cause !== hasLeft) throw caught;
  } finally {
    stopListening();
  }
}

/**
 * Events in their order. Where the broker that tells them dies, another one goes on. Each controller numbers
 * its own events, so the revision says which of them are behind the last that was given.
 */
async function* eventsOfAll(
  parts: ClientContext,
  options: EventsOptions,
): AsyncGenerator<ClusterEvent> {
  const { clock, random } = parts.runtime;
  const { signal } = options;
  let last: ClusterEvent | undefined;
  let failingSinceMs: number | undefined;
  for (let failures = 1; ; failures++) {
    const beganMs = clock.now();
    const queue = new EventQueue();
    try {
      const from = last === undefined ? options : { ...options, fromSequence: 0 };
      for await (const event of eventsOfOne(parts, from, queue)) {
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
      // A stream that told all there was, or was open for long, had no news: it did not fail all that time.
      if (queue.isCaughtUp || nowMs - beganMs > patienceMs) failingSinceMs = undefined;
      failingSinceMs ??= nowMs;
      const isOver = signal?.aborted === true || nowMs - failingSinceMs > patienceMs;
      // The broker has looked for an active controller long enough for who only wants what was kept.
      const isInVain = !options.follow && error.code === 'CONTROLLER_NOT_AVAILABLE';
      if (isOver || isInVain || !error.retriable) throw error;
    }
    parts.metadata.requestUpdate();
    await sleep(clock, backoffDelayMs(random, failures, backoff), signal);
  }
}

/** Reads events from the broker that the metadata comes from, as long as that lives. */
async function* eventsOfOne(
  { channels, metadata }: ClientContext,
  options: EventsOptions,
  queue: EventQueue,
): AsyncGenerator<ClusterEvent> {
  const { signal, follow = false } = options;
  throwIfAborted(signal);
  channels.checkOpen();
  const { address } = metadata;
  if (address === undefined) throw new HighwaterError('CONNECTION_LOST', 'no broker answers');
  const stream: RpcStream<WatchEventsRequest> = channels.channel(address, 'control').stream(
    adminService.watchEvents,
    {
      onMessage: (message) => {
        queue.events.push(...message.events);
        if (message.caughtUp) queue.isCaughtUp = true;
        if (queue.events.length > eventsQueuedMax) stream.pause();
        queue.wake();
      },
      onClose: (error) => {
        queue.end = { error: error && channels.toCallerError(address, error) };
        queue.wake();
      },
    },
    { headers: channels.headers },
  );
  const onAbort = (): void => {
    queue.end = { error: signal === undefined ? undefined : abortError(signal) };
    queue.wake();
  };
  if (signal !== undefined) listenForAbort(signal, onAbort);
  const { fromSequence = 0, kind = '', subject = '' } = options;
  stream.send({ fromSequence, follow, kind, subject });
  try {
    for (;;) {
      for (const event of queue.events.splice(0)) yield eventOf(event);
      stream.resume();
      if (queue.events.length > 0) continue;
      if (queue.end?.error !== undefined) throw queue.end.error;
      if (queue.isCaughtUp && !follow) return;
      if (queue.end !== undefined)
        throw new HighwaterError('CONNECTION_LOST', 'the broker ended the stream of events');
      await queue.moved();
    }
  } finally {
    signal?.removeEventListener('abort', onAbort);
    stream.cancel();
  }
}

function eventOf(event: JournalEvent): ClusterEvent {
  return { ...event, evidence: Object.fromEntries(event.evidence) };
}
