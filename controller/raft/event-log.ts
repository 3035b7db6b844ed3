import type { Logger } from '../../proto/runtime/logger.ts';
import type { RaftEvent } from './core/effects.ts';

/** Writes the Raft core's events to the node's log. */
export class QuorumEventLog {
  readonly #logger: Logger;
  /** The kinds of campaign logged since a leader was last known. */
  readonly #campaigns = new Set<'votes' | 'pre-votes'>();

  /** The leader repeats a conflicting request with every heartbeat. */
  #conflictingLeader: string | undefined;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /**
   * Without a majority, a member campaigns several times a second, possibly for hours. Only the
   * first campaign of each kind is logged at info level.
   */
  log(raftEvent: RaftEvent): void {
    const { event, ...fields } = raftEvent;
    if (raftEvent.event === 'quorum-log-conflict') {
      if (raftEvent.leader === this.#conflictingLeader) return;
      this.#conflictingLeader = raftEvent.leader;
    }
    if (event === 'quorum-log-conflict' || event === 'quorum-rolled-back')
      return this.#logger.error(event, messages[event], fields);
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
  'quorum-log-conflict':
    "The quorum leader's log contradicts committed entries of this controller, which keeps them. See docs/operations/forked-metadata.md.",
  'quorum-rolled-back':
    'This controller once had more of the metadata log, so its data directory is an old copy. It will not vote or lead until a leader has brought it up to date.',
  'quorum-log-repaired':
    'Repaired the metadata log from other controllers. This controller can vote and be elected again.',
};
