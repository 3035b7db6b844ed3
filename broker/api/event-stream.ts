/**
 * The flight recorder for clients: pages of the active controller's journal, and what comes after them
 * for a client that follows. A client that reads slowly is paged slowly; what the journal has dropped
 * meanwhile shows as a gap in the numbers.
 */
import {
  adminService,
  type WatchEventsRequest,
  type WatchEventsResponse,
} from '../../proto/generated/highwater/v1/admin.ts';
import { controlMethods } from '../../proto/link/control-methods.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { RpcRegistry, RpcStream, RpcStreamHandlers } from '../../proto/runtime/rpc.ts';
import type { ControllerLinks } from '../cluster/controller-links.ts';
import { EventJournalReader, type EventJournalSource } from '../cluster/event-journal-reader.ts';
import type { Authorizer } from '../security/authorizer.ts';
import { brokerStops, type MetadataSource } from './metadata-source.ts';

export interface EventStreamOptions {
  readonly authorizer: Authorizer;
  readonly links: ControllerLinks;
  readonly source: Pick<MetadataSource, 'activeController' | 'isOver' | 'term'>;
  readonly clock: Clock;
}

/** Far above every kind and subject; what is asked for is kept as long as the stream lives (row F32). */
const filterLengthMax = 1_024;
const followMs = 200;
const readMs = 2_000;
/** Without an active controller for so long the stream ends, and the client asks elsewhere. */
const patienceMs = 10_000;

/** Registers `WatchEvents`. */
export function registerEvents(registry: RpcRegistry, options: EventStreamOptions): void {
  const { authorizer } = options;
  registry.stream(adminService.watchEvents, (stream, context) => {
    authorizer.authorize(authorizer.authenticate(context), 'read', { kind: 'cluster' });
    return new EventStream(stream, options).handlers;
  });
}

function checkFilter({ kind, subject }: WatchEventsRequest): void {
  const length = Math.max(kind.length, subject.length);
  if (length <= filterLengthMax) return;
  const text = `a kind or subject of ${length} characters; expected at most ${filterLengthMax}`;
  throw new HighwaterError('INVALID_REQUEST', text);
}

/** Who was one reader too many is to try again, and not to look for a fault of the controllers. */
function givenUp(last: HighwaterError | undefined): HighwaterError {
  if (last?.code === 'OVERLOADED') return last;
  return new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'no active controller answered');
}

interface Asked {
  readonly reader: EventJournalReader;
  readonly follows: boolean;
  /** The client was told that it has all: also who follows knows by that that the stream works. */
  hasCaughtUp: boolean;
}

class EventStream {
  readonly #stream: RpcStream<WatchEventsResponse>;
  readonly #options: EventStreamOptions;
  /** What was asked for last. */
  #asked: Asked | undefined;
  #isRunning = false;
  #isClosed = false;
  /** Why the last page did not come. */
  #failure: HighwaterError | undefined;
  #drained: (() => void) | undefined;

  constructor(stream: RpcStream<WatchEventsResponse>, options: EventStreamOptions) {
    this.#stream = stream;
    this.#options = options;
  }

  readonly handlers: RpcStreamHandlers<WatchEventsRequest> = {
    onMessage: (request) => {
      checkFilter(request);
      const reader = new EventJournalReader(this.#source(), request, request.fromSequence);
      this.#asked = { reader, follows: request.follow, hasCaughtUp: false };
      if (!this.#isRunning) void this.#run();
    },
    // Who sends its one request and half-closes still waits for the answer.
    onEnd: () => {
      if (this.#asked === undefined) this.#stream.end();
    },
    onDrain: () => this.#drained?.(),
    onClose: () => {
      this.#isClosed = true;
      this.#drained?.();
    },
  };

  async #run(): Promise<void> {
    this.#isRunning = true;
    const { clock, source } = this.#options;
    let heardMs = clock.now();
    while (!this.#isClosed && this.#asked !== undefined) {
      const { reader, follows } = this.#asked;
      const isCaughtUp = await this.#page(this.#asked);
      if (isCaughtUp !== undefined) heardMs = clock.now();
      const isAskedAnew = this.#asked.reader !== reader;
      if (isCaughtUp === true && !follows && !isAskedAnew) return this.#stream.end();
      // It reaches no controller any more: another broker tells the rest.
      if (source.isOver) return this.#stream.cancel(brokerStops());
      if (clock.now() - heardMs > patienceMs) return this.#stream.cancel(givenUp(this.#failure));
      if (isCaughtUp !== false) await this.#pause();
    }
  }

  /** Sends one page; undefined if no controller answered. */
  async #page(asked: Asked): Promise<boolean | undefined> {
    this.#failure = undefined;
    try {
      const page = await asked.reader.next();
      if (page === undefined) return undefined;
      const { events, isCaughtUp } = page;
      if (events.length > 0 || (isCaughtUp && !asked.hasCaughtUp))
        await this.#send({ events, caughtUp: isCaughtUp });
      asked.hasCaughtUp ||= isCaughtUp;
      return isCaughtUp;
    } catch (caught) {
      this.#failure = HighwaterError.from(caught);
      return undefined;
    }
  }

  #source(): EventJournalSource {
    const { links, source } = this.#options;
    return {
      activeController: () => source.activeController,
      term: () => source.term,
      read: (from, question) => links.call(from, controlMethods.readEvents, question, readMs),
    };
  }

  async #send(response: WatchEventsResponse): Promise<void> {
    if (this.#stream.send(response) || this.#isClosed) return;
    await new Promise<void>((resolve) => {
      this.#drained = resolve;
    });
  }

  #pause(): Promise<void> {
    return new Promise((resolve) => {
      this.#options.clock.after(followMs, resolve);
    });
  }
}
