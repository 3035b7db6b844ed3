/**
 * The in-memory storage of the event journal. It is limited in bytes and evicts the oldest events
 * first. A slow reader can detect that from a gap in the sequence numbers.
 */
import { isSummarySubject } from '../../../proto/model/cluster/event-subjects.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { type Revision, revision } from '../../../proto/model/offset.ts';
import type { EventDraft } from '../../state/core/decision.ts';

export interface JournalEvent extends EventDraft {
  /** Consecutive, starting at 1. */
  readonly sequence: number;
  /** The wall-clock time on the node that recorded the event. For display only. */
  readonly timestampMs: number;
  /** The revision of the event's change. Never decreases from one event to the next. */
  readonly revision: Revision;
}

export interface JournalQuery {
  /** The first sequence number to return. 0 starts at the oldest retained event. */
  readonly fromSequence: number;
  /** Omit to match all kinds. */
  readonly kind?: string | undefined;
  /** Omit to match all subjects. A partition subject also matches every multi-partition summary. */
  readonly subject?: string | undefined;
  readonly limit: number;
}

export interface JournalPage {
  readonly events: readonly JournalEvent[];
  /** The `fromSequence` of the next page. */
  readonly nextSequence: number;
  /** Whether no further matching events exist yet. */
  readonly isCaughtUp: boolean;
  /** The revision of the last event before `nextSequence`, whether or not it matched. */
  readonly revision: Revision;
}

/** The estimated memory use of an event, excluding its strings. */
const overheadBytes = 160;
/** A page ends once its events' estimate reaches this, so that it fits in the header of a link frame. */
const targetPageBytes = limits.maxLinkHeaderBytes / 4;

export class Journal {
  readonly #maxBytes: number;
  #events: JournalEvent[] = [];
  #first = 0;
  #bytes = 0;
  #next = 1;

  constructor(maxBytes: number = limits.maxEventJournalBytes) {
    this.#maxBytes = maxBytes;
  }

  get nextSequence(): number {
    return this.#next;
  }

  /** Writes the events of one committed change. */
  append(drafts: readonly EventDraft[], at: { timestampMs: number; revision: Revision }): void {
    const before = this.#events.at(-1)?.revision ?? at.revision;
    const stamp = { ...at, revision: before > at.revision ? before : at.revision };
    for (const draft of drafts) {
      this.#events.push({ ...draft, ...stamp, sequence: this.#next++ });
      this.#bytes += estimateBytes(draft);
    }
    this.#evict();
  }

  /**
   * Appends events copied from another journal, which must start with this journal's last event. If
   * they do not, the journals have diverged or there is a gap, and this one is cleared so that it
   * can be copied from the start.
   */
  follow(copied: readonly JournalEvent[]): void {
    const last = this.#events.at(-1);
    const [first] = copied;
    const isContiguous =
      last === undefined ||
      (first?.sequence === last.sequence &&
        first.revision === last.revision &&
        first.kind === last.kind);
    if (!isContiguous) {
      this.#events = [];
      this.#first = 0;
      this.#bytes = 0;
      this.#next = 1;
      return;
    }
    for (const event of last === undefined ? copied : copied.slice(1)) {
      this.#events.push(event);
      this.#bytes += estimateBytes(event);
      this.#next = event.sequence + 1;
    }
    this.#evict();
  }

  /** Evicts the oldest events. The array is compacted only occasionally, to amortize the cost. */
  #evict(): void {
    while (this.#bytes > this.#maxBytes) {
      const oldest = this.#events[this.#first];
      if (oldest === undefined) break;
      this.#first++;
      this.#bytes -= estimateBytes(oldest);
    }
    if (this.#first > 1024 && this.#first * 2 > this.#events.length) {
      this.#events = this.#events.slice(this.#first);
      this.#first = 0;
    }
  }

  /** Returns the matching events, oldest first. */
  read(query: JournalQuery): JournalPage {
    const oldest = this.#next - (this.#events.length - this.#first);
    const from = Math.max(query.fromSequence, oldest);
    const events: JournalEvent[] = [];
    let bytes = 0;
    for (let sequence = from; sequence < this.#next; sequence++) {
      const event = this.#events[this.#first + sequence - oldest];
      if (event === undefined || !matches(event, query)) continue;
      if (events.length >= query.limit || bytes >= targetPageBytes) {
        return this.#page(events, sequence, false);
      }
      events.push(event);
      bytes += estimateBytes(event);
    }
    return this.#page(events, Math.max(this.#next, from), true);
  }

  #page(events: readonly JournalEvent[], nextSequence: number, isCaughtUp: boolean): JournalPage {
    const laterEvents = Math.max(0, this.#next - nextSequence);
    const last = this.#events.at(-1 - laterEvents);
    return { events, nextSequence, isCaughtUp, revision: last?.revision ?? revision(0) };
  }
}

function matches(event: JournalEvent, { kind, subject }: JournalQuery): boolean {
  return (
    (kind === undefined || event.kind === kind) &&
    (subject === undefined ||
      event.subject === subject ||
      (subject.includes('/') && isSummarySubject(event.subject)))
  );
}

function estimateBytes({ kind, subject, reason, details }: EventDraft): number {
  let chars = kind.length + subject.length + reason.length;
  for (const [name, value] of Object.entries(details)) {
    chars += name.length + (typeof value === 'string' ? value.length : 8) + 16;
  }
  return overheadBytes + 2 * chars;
}
