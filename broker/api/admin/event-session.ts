/**
 * Streams the active controller's event journal to a client. Pages are fetched only as fast as the
 * client reads. Events that the journal drops meanwhile show as a gap in the sequence numbers.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import type {
  ControllerGateway,
  EventCursor,
  EventPage,
  EventQuery,
} from '../../cluster/controller-gateway.ts';
import { brokerShuttingDown, type MetadataSource } from '../../cluster/metadata-source.ts';
import type { ClientStream, StreamSession } from '../request.ts';

export interface EventSubscription extends EventQuery {
  /** Keeps the stream open for new events after it has caught up. */
  readonly follow: boolean;
}

export interface EventSessionOptions {
  readonly controller: ControllerGateway;
  readonly metadata: Pick<MetadataSource, 'isClosed'>;
  readonly clock: Clock;
  readonly isVisible: (event: EventPage['events'][number]) => boolean;
}

interface ActiveQuery {
  readonly cursor: EventCursor;
  readonly follow: boolean;
  /** Catching up is reported once even without events, to show the client that the stream works. */
  hasReportedCaughtUp: boolean;
}

const pollIntervalMs = 200;
/** After this long without a page, the stream fails so that the client can try another broker. */
const controllerTimeoutMs = 10_000;

export class EventSession implements StreamSession<EventSubscription> {
  readonly #stream: ClientStream<EventPage>;
  readonly #options: EventSessionOptions;
  #query: ActiveQuery | undefined;
  #isClosed = false;
  #lastError: HighwaterError | undefined;
  #resumeSending: (() => void) | undefined;

  constructor(stream: ClientStream<EventPage>, options: EventSessionOptions) {
    this.#stream = stream;
    this.#options = options;
  }

  onRequest(request: EventSubscription): void {
    const isFirst = this.#query === undefined;
    const cursor = this.#options.controller.readEvents(request);
    this.#query = { cursor, follow: request.follow, hasReportedCaughtUp: false };
    if (isFirst) void this.#run();
  }

  onEnd(): void {
    // A client that sends its request and half-closes still expects the events.
    if (this.#query === undefined) this.#stream.end();
  }

  onDrain(): void {
    this.#resumeSending?.();
  }

  onClose(): void {
    this.#isClosed = true;
    this.#resumeSending?.();
  }

  async #run(): Promise<void> {
    const { clock, metadata } = this.#options;
    let lastPageMs = clock.now();
    while (!this.#isClosed && this.#query !== undefined) {
      const query = this.#query;
      const outcome = await this.#sendPage(query);
      if (outcome !== 'unavailable') lastPageMs = clock.now();
      if (outcome === 'caught-up' && !query.follow && query === this.#query)
        return this.#stream.end();
      if (metadata.isClosed) return this.#stream.cancel(brokerShuttingDown());
      if (clock.now() - lastPageMs > controllerTimeoutMs)
        return this.#stream.cancel(this.#timeoutError());
      if (outcome !== 'more') await sleep(clock, pollIntervalMs);
    }
  }

  async #sendPage(query: ActiveQuery): Promise<'more' | 'caught-up' | 'unavailable'> {
    this.#lastError = undefined;
    try {
      const page = await query.cursor.next();
      if (page === undefined) return 'unavailable';
      const events = page.events.filter(this.#options.isVisible);
      if (events.length > 0 || (page.isCaughtUp && !query.hasReportedCaughtUp))
        await this.#send({ ...page, events });
      query.hasReportedCaughtUp ||= page.isCaughtUp;
      return page.isCaughtUp ? 'caught-up' : 'more';
    } catch (caught) {
      this.#lastError = HighwaterError.from(caught);
      return 'unavailable';
    }
  }

  async #send(page: EventPage): Promise<void> {
    if (this.#stream.send(page) || this.#isClosed) return;
    await new Promise<void>((resolve) => {
      this.#resumeSending = resolve;
    });
  }

  /** Passes OVERLOADED on, so that a throttled client retries instead of suspecting an outage. */
  #timeoutError(): HighwaterError {
    if (this.#lastError?.code === 'OVERLOADED') return this.#lastError;
    return new HighwaterError(
      'CONTROLLER_NOT_AVAILABLE',
      `no active controller responded within ${controllerTimeoutMs} ms`,
    );
  }
}
