/** Polls the controllers' event journal and retains the latest events for the web console. */

import {
  EventJournalReader,
  type EventJournalSource,
} from '../../../broker/cluster/event-journal-reader.ts';
import type { ClusterStatus } from '../../../broker/metrics/node-view.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type { EventRow } from '../messages.ts';

const maxEvents = 2_000;

export class EventFollower {
  readonly #reader: EventJournalReader;
  readonly #recent: EventRow[] = [];
  #unsent: EventRow[] = [];
  #isReading = false;
  #hasBeenInTouch = false;
  #quorumLostAtMs: number | undefined;

  constructor(source: EventJournalSource) {
    this.#reader = new EventJournalReader(source, { kind: '', subject: '' }, 0);
  }

  /** The latest events, oldest first. */
  get recent(): readonly EventRow[] {
    return this.#recent;
  }

  /** Returns the events received since the previous call. */
  take(): readonly EventRow[] {
    const unsent = this.#unsent;
    this.#unsent = [];
    return unsent;
  }

  /**
   * Adds an event when this node loses or regains the quorum. The journal cannot record the loss,
   * because only an active controller writes to it.
   */
  observeQuorum(node: NodeId, { isStale, image, term }: ClusterStatus, timestampMs: number): void {
    const lostAtMs = this.#quorumLostAtMs;
    this.#hasBeenInTouch ||= !isStale;
    if (!this.#hasBeenInTouch || isStale === (lostAtMs !== undefined)) return;
    this.#quorumLostAtMs = isStale ? timestampMs : undefined;
    const [kind, reason] =
      lostAtMs === undefined
        ? [
            'quorum-lost',
            'no contact with a majority of the controllers; the state of the cluster is unknown',
          ]
        : [
            'quorum-restored',
            `contact with the controllers resumed after ${((timestampMs - lostAtMs) / 1_000).toFixed(1)} s`,
          ];
    // Sorts after the journal's events of the same revision.
    const position = { revision: image.revision, sequence: Number.MAX_SAFE_INTEGER };
    this.#add([
      { ...position, term, timestampMs, kind, subject: `node ${node}`, reason, details: {} },
    ]);
  }

  /** Reads the next page, unless a read is already in flight. */
  async poll(): Promise<void> {
    if (this.#isReading) return;
    this.#isReading = true;
    try {
      await this.#readNextPage();
    } catch {
      // The controller is unreachable or no longer active. The next poll uses the current one.
    } finally {
      this.#isReading = false;
    }
  }

  async #readNextPage(): Promise<void> {
    const page = await this.#reader.next();
    if (page === undefined) return;
    const { events, term } = page;
    this.#add(
      events.map(({ sequence, revision, timestampMs, kind, subject, reason, details }) => ({
        sequence,
        term,
        revision,
        timestampMs,
        kind,
        subject,
        reason,
        details: Object.fromEntries(details),
      })),
    );
  }

  #add(events: readonly EventRow[]): void {
    this.#recent.push(...events);
    this.#unsent.push(...events);
    this.#recent.splice(0, Math.max(0, this.#recent.length - maxEvents));
    this.#unsent.splice(0, Math.max(0, this.#unsent.length - maxEvents));
  }
}
