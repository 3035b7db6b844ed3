/**
 * Reads the flight recorder of whoever is the active controller, page by page. Each controller numbers its
 * own events: where another one has become active, or the same one again after a restart, its journal is
 * read from the beginning, and what is not newer than what was read is passed over.
 */
import type {
  ReadEventsRequest,
  ReadEventsResponse,
  RecordedEvent,
} from '../../proto/generated/highwater/peer/v1/control.ts';
import { type EventPosition, isEventBefore } from '../../proto/model/event-order.ts';
import type { NodeId } from '../../proto/model/ids.ts';

export interface EventJournalSource {
  readonly activeController: () => NodeId | undefined;
  readonly term: () => number;
  read(from: NodeId, request: ReadEventsRequest): Promise<ReadEventsResponse>;
}

/** Which events are wanted; empty for all. */
export interface EventFilter {
  readonly kind: string;
  readonly subject: string;
}

export interface ReadPage {
  readonly events: readonly RecordedEvent[];
  /** Nothing is left to be read at present. */
  readonly isCaughtUp: boolean;
  /** Of the controller that was read. */
  readonly term: number;
}

const pageMax = 500;

export class EventJournalReader {
  readonly #source: EventJournalSource;
  readonly #filter: EventFilter;
  #next: number;
  /** Whose numbers `#next` counts in, and since when it is the active one. */
  #journal: { readonly node: NodeId; readonly term: number } | undefined;
  /** Everything before this place has been read; a page may end within a revision. */
  #readTo: EventPosition = { revision: 0, sequence: 0 };
  /** Events before this place were another journal's to tell. */
  #toldTo = this.#readTo;

  constructor(source: EventJournalSource, filter: EventFilter, fromSequence: number) {
    this.#source = source;
    this.#filter = filter;
    this.#next = fromSequence;
  }

  /** The next page; undefined while there is no active controller. Rejects if it does not answer. */
  async next(): Promise<ReadPage | undefined> {
    const node = this.#source.activeController();
    if (node === undefined) return undefined;
    const term = this.#source.term();
    const before = this.#journal;
    if (before !== undefined && (before.node !== node || before.term !== term)) {
      this.#next = 0;
      this.#toldTo = this.#readTo;
    }
    this.#journal = { node, term };
    const { kind, subject } = this.#filter;
    const from = { fromSequence: this.#next, knownSequence: 0 };
    const page = await this.#source.read(node, { ...from, kind, subject, limit: pageMax });
    this.#next = page.nextSequence;
    // One of an earlier version does not tell its revision.
    const revision = Math.max(page.revision, page.events.at(-1)?.revision ?? 0);
    const end = { revision, sequence: page.nextSequence };
    if (isEventBefore(this.#readTo, end)) this.#readTo = end;
    const events = page.events.filter((event) => !isEventBefore(event, this.#toldTo));
    return { events, isCaughtUp: page.caughtUp, term };
  }
}
