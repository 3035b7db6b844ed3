/**
 * Copies the active controller's event journal to a standby by long polling, so that the events
 * leading up to a failover can be read afterwards. Only the very last events can be lost.
 */
import type { RecordedEvent } from '../../proto/generated/highwater/peer/v1/control.ts';
import { PeerClient } from '../../proto/link/calls.ts';
import { controlMethods } from '../../proto/link/methods.ts';
import type { EventKind } from '../../proto/model/cluster/events.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { Quorum } from '../raft/quorum.ts';
import type { JournalEvent } from './core/journal.ts';
import type { EventJournal } from './event-journal.ts';

export interface JournalFollowerOptions {
  readonly nodeId: NodeId;
  readonly quorum: Quorum;
  readonly journal: EventJournal;
  readonly endpoint: LinkEndpoint;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The delay after an empty or failed poll. */
const retryMs = 200;
/** A shorter delay until the first response, because a new cluster records many events at once. */
const firstRetryMs = 20;
/** How often the leader checks whether it has become a standby. */
const leaderCheckMs = 1_000;
/** The server's long poll of a second, and six round trips of 300 ms. */
const readTimeoutMs = 3_000;
const maxPageEvents = 500;

export class JournalFollower {
  readonly #options: JournalFollowerOptions;
  readonly #peers: PeerClient;
  #leader: PeerAddress | undefined;
  #timer: Timer | undefined;
  #hasResponse = false;
  #isClosed = false;

  constructor(options: JournalFollowerOptions) {
    this.#options = options;
    this.#peers = new PeerClient(options);
  }

  start(): void {
    const { clock, quorum } = this.#options;
    const standbyMs = this.#hasResponse ? retryMs : firstRetryMs;
    const waitMs = quorum.status.role === 'leader' ? leaderCheckMs : standbyMs;
    this.#timer = clock.after(waitMs, () => void this.#poll());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#peers.disconnect();
  }

  async #poll(): Promise<void> {
    let hasMore = true;
    while (hasMore && !this.#isClosed) hasMore = await this.#fetchPage().catch(() => false);
    if (!this.#isClosed) this.start();
  }

  /** Fetches and stores one page. Returns true if the next poll should follow immediately. */
  async #fetchPage(): Promise<boolean> {
    const { journal } = this.#options;
    const leader = this.#followLeader();
    if (leader === undefined) return false;
    const last = journal.lastSequence;
    // Fetch the last known event again, to detect whether the two journals have diverged.
    const from = { fromSequence: last, knownSequence: last };
    const request = { ...from, kind: '', subject: '', limit: maxPageEvents };
    const page = await this.#peers.call(leader, controlMethods.readEvents, request, readTimeoutMs);
    this.#hasResponse = true;
    // This controller may have become the leader, and started recording, during the call.
    if (this.#options.quorum.status.role === 'leader') return false;
    journal.follow(page.events.map(eventFromWire));
    return page.events.length > 0;
  }

  /** Returns the leader, unless it is unknown or is this controller. Disconnects from a former one. */
  #followLeader(): PeerAddress | undefined {
    const { quorum, nodeId } = this.#options;
    const { leader, voters } = quorum.status;
    if (this.#leader?.nodeId !== leader) {
      this.#peers.disconnect();
      this.#leader = undefined;
    }
    // A leader that is no longer among the voters is followed at its last address.
    this.#leader = voters.find((voter) => voter.nodeId === leader) ?? this.#leader;
    return leader === nodeId ? undefined : this.#leader;
  }
}

function eventFromWire(event: RecordedEvent): JournalEvent {
  const kind = event.kind as EventKind;
  return { ...event, kind, details: Object.fromEntries(event.details) };
}
