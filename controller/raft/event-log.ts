import type { Logger } from '../../proto/runtime/logger.ts';
import type { RaftEvent } from './core/effects.ts';

/** Writes the Raft core's events to the node's log. */
export class QuorumEventLog {
  readonly #logger: Logger;
  /** The kinds of campaign logged since a leader was last known. */
  readonly #campaigns = new Set<'votes' | 'pre-votes'>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /**
   * Without a majority, a member campaigns several times a second, possibly for hours. Only the
   * first campaign of each kind is logged at info level.
   */
  log(raftEvent: RaftEvent): void {
    const { event, ...fields } = raftEvent;
    let isFirst = true;
    if (raftEvent.event === 'quorum-campaign') {
      const kind = raftEvent.isPreVote ? 'pre-votes' : 'votes';
      isFirst = !this.#campaigns.has(kind);
      this.#campaigns.add(kind);
    }
    if (event === 'quorum-leader' || event === 'quorum-following') this.#campaigns.clear();
    this.#logger[isFirst ? 'info' : 'debug'](event, messages[event], fields);
  }
}

const messages: Readonly<Record<RaftEvent['event'], string>> = {
  'quorum-campaign': 'Starting an election for quorum leader.',
  'quorum-leader': 'This controller is now the quorum leader.',
  'quorum-stepped-down': 'This controller stepped down as quorum leader.',
  'quorum-following': 'Following a new quorum leader.',
  'quorum-voters': 'Committed a quorum voter set.',
  'quorum-log-truncated':
    "Truncated uncommitted metadata log entries that conflict with the leader's log.",
  'quorum-snapshot-installed': 'Installed a metadata snapshot from the quorum leader.',
  'quorum-snapshot-rejected': 'Rejected a metadata snapshot from the quorum leader.',
  'quorum-log-repaired':
    'Repaired the metadata log from the leader. This controller can vote and be elected again.',
};
