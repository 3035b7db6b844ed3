/** Keeps the latest events of the flight recorder for browsers that come later. */
import type { EventRow } from '../../../proto/console/messages.ts';
import { EventJournalReader, type EventJournalSource } from '../../cluster/event-journal-reader.ts';

/** Events kept here for browsers; the oldest goes first. */
const keptMax = 2_000;

export class EventFollower {
  readonly #reader: EventJournalReader;
  readonly #kept: EventRow[] = [];
  #fresh: EventRow[] = [];
  #isReading = false;

  constructor(source: EventJournalSource) {
    this.#reader = new EventJournalReader(source, { kind: '', subject: '' }, 0);
  }

  /** The latest events, oldest first. */
  get kept(): readonly EventRow[] {
    return this.#kept;
  }

  /** What came since the last call. */
  take(): readonly EventRow[] {
    const fresh = this.#fresh;
    this.#fresh = [];
    return fresh;
  }

  /** Reads on, unless a read is under way. */
  async poll(): Promise<void> {
    if (this.#isReading) return;
    this.#isReading = true;
    try {
      await this.#readOn();
    } catch {
      // It has just lost the lead or cannot be reached: the next poll asks who leads by then.
    } finally {
      this.#isReading = false;
    }
  }

  async #readOn(): Promise<void> {
    const page = await this.#reader.next();
    if (page === undefined) return;
    const { events, term } = page;
    this.#add(
      events.map(({ sequence, revision, wallMs, kind, subject, reason, evidence }) => ({
        sequence,
        term,
        revision,
        wallMs,
        kind,
        subject,
        reason,
        evidence: Object.fromEntries(evidence),
      })),
    );
  }

  #add(events: readonly EventRow[]): void {
    this.#kept.push(...events);
    this.#fresh.push(...events);
    this.#kept.splice(0, Math.max(0, this.#kept.length - keptMax));
    this.#fresh.splice(0, Math.max(0, this.#fresh.length - keptMax));
  }
}
