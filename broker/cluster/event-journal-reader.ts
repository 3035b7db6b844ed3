/**
 * Pages through the event journal of the active controller.
 *
 * Each controller numbers its events independently. After a failover or a restart, the new journal
 * is therefore read from the beginning, skipping the events that were already returned.
 */
import type {
  ReadEventsRequest,
  ReadEventsResponse,
  RecordedEvent,
} from '../../proto/generated/highwater/peer/v1/control.ts';
import { type EventPosition, isEventBefore } from '../../proto/model/cluster/events.ts';
import type { NodeId } from '../../proto/model/ids.ts';

export interface EventJournalSource {
  readonly activeController: () => NodeId | undefined;
  readonly term: () => number;
  read(from: NodeId, request: ReadEventsRequest): Promise<ReadEventsResponse>;
}

/** An empty string matches everything. */
export interface EventFilter {
  readonly kind: string;
  readonly subject: string;
}

export interface ReadPage {
  readonly events: readonly RecordedEvent[];
  /** True if the journal currently has no further events. */
  readonly isCaughtUp: boolean;
  /** The term of the controller that returned this page. */
  readonly term: number;
}

const maxPageEvents = 500;

export class EventJournalReader {
  readonly #source: EventJournalSource;
  readonly #filter: EventFilter;
  #nextSequence: number;
  /** The controller and term to which `#nextSequence` refers. */
  #journal: { readonly node: NodeId; readonly term: number } | undefined;
  /** Everything before this position has been read. A page may end within a revision. */
  #readTo: EventPosition = { revision: 0, sequence: 0 };
  /** Events before this position were returned from a previous journal. */
  #skipBefore = this.#readTo;

  constructor(source: EventJournalSource, filter: EventFilter, fromSequence: number) {
    this.#source = source;
    this.#filter = filter;
    this.#nextSequence = fromSequence;
  }

  /** Reads the next page. Resolves to undefined while no controller is active. */
  async next(): Promise<ReadPage | undefined> {
    const node = this.#source.activeController();
    if (node === undefined) return undefined;
    const term = this.#source.term();
    const previous = this.#journal;
    if (previous !== undefined && (previous.node !== node || previous.term !== term)) {
      this.#nextSequence = 0;
      this.#skipBefore = this.#readTo;
    }
    this.#journal = { node, term };
    const { kind, subject } = this.#filter;
    const from = { fromSequence: this.#nextSequence, knownSequence: 0 };
    const page = await this.#source.read(node, { ...from, kind, subject, limit: maxPageEvents });
    this.#nextSequence = page.nextSequence;
    const end = { revision: page.revision, sequence: page.nextSequence };
    if (isEventBefore(this.#readTo, end)) this.#readTo = end;
    const events = page.events.filter((event) => !isEventBefore(event, this.#skipBefore));
    return { events, isCaughtUp: page.caughtUp, term };
  }
}
