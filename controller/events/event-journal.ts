/** The event journal records what the active controller decided and why, for operators. */

import type { NodeId } from '../../proto/model/ids.ts';
import { type Revision, revision } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { whenActive } from '../raft/leadership.ts';
import type { Quorum } from '../raft/quorum.ts';
import type { EventDraft } from '../state/core/decision.ts';
import { Journal, type JournalEvent, type JournalPage, type JournalQuery } from './core/journal.ts';
import { summarizeEvents } from './core/summarize-events.ts';

/** Holds recent cluster events in memory, and writes each new event to the node's log. */
export class EventJournal {
  readonly #journal = new Journal();
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #waiters = new Set<() => void>();

  constructor(options: { readonly clock: Clock; readonly logger: Logger }) {
    this.#clock = options.clock;
    this.#logger = options.logger;
  }

  /** Records the events of a committed change. */
  add(drafts: readonly EventDraft[], revision: Revision): void {
    const events = summarizeEvents(drafts);
    this.#journal.append(events, { timestampMs: this.#clock.wall(), revision });
    this.wakeWaiters();
    for (const { kind, subject, reason, details } of events) {
      this.#logger.info(kind, `${subject}: ${reason}`, { subject, ...details, revision });
    }
  }

  /** The sequence number of the latest event, or 0 if there is none. */
  get lastSequence(): number {
    return this.#journal.nextSequence - 1;
  }

  /** Waits up to `waitMs` while `sequence` is the latest event. */
  waitForEventAfter(sequence: number, waitMs: number): Promise<void> {
    if (this.lastSequence !== sequence) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel();
        this.#waiters.delete(wake);
        resolve();
      };
      const timer = this.#clock.after(waitMs, wake);
      this.#waiters.add(wake);
    });
  }

  /** Ends all long polls. Must be called at shutdown, or their timers keep the process alive. */
  wakeWaiters(): void {
    for (const wake of this.#waiters) wake();
  }

  /** On a standby, stores events copied from the active controller. */
  follow(events: readonly JournalEvent[]): void {
    this.#journal.follow(events);
  }

  read(query: JournalQuery): JournalPage {
    return this.#journal.read(query);
  }
}

export interface ControllerElectionOptions {
  readonly nodeId: NodeId;
  readonly quorum: Quorum;
  readonly journal: EventJournal;
  readonly clock: Clock;
}

/** Adds a `controller-elected` event whenever this controller becomes active. */
export function recordControllerElections({
  nodeId,
  quorum,
  journal,
  clock,
}: ControllerElectionOptions): void {
  let former: NodeId | undefined;
  /** When this controller lost track of the previous leader. */
  let lostMs: number | undefined;
  let isTransfer = false;
  quorum.watch(({ leader }) => {
    const { role } = quorum.state;
    if (role.kind === 'candidate') isTransfer = role.isTransfer;
    if (leader === undefined || leader === nodeId) {
      lostMs ??= clock.now();
    } else {
      former = leader;
      lostMs = undefined;
    }
  });
  whenActive(quorum, ({ term, appliedIndex }) => {
    const lost =
      former === undefined
        ? 'no active controller was known'
        : 'the previous active controller stopped responding';
    const reason = isTransfer ? 'the previous active controller transferred leadership' : lost;
    const details = {
      term,
      former: former ?? 'none',
      afterMs: clock.now() - (lostMs ?? clock.now()),
    };
    const subject = `controller ${nodeId}`;
    const event = { kind: 'controller-elected', subject, reason, details } as const;
    journal.add([event], revision(appliedIndex));
  });
}
