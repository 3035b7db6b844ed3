/** A line of the node's log for each event of the quorum core. */
import type { Logger } from '../../proto/runtime/logger.ts';
import type { RaftEvent } from './core/effects.ts';

export class QuorumEventLog {
  readonly #logger: Logger;
  /** What was told of campaigns since there was a leader: that votes were asked for, or only whether they would be given. */
  readonly #campaigns = new Set<'votes' | 'pre-votes'>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Without a majority a member stands several times a second, for hours perhaps: the first time is the news. */
  tell(told: RaftEvent): void {
    const { event, ...fields } = told;
    let isNews = true;
    if (told.event === 'quorum-campaign') {
      const asked = told.isPreVote ? 'pre-votes' : 'votes';
      isNews = !this.#campaigns.has(asked);
      this.#campaigns.add(asked);
    }
    if (event === 'quorum-leader' || event === 'quorum-follows') this.#campaigns.clear();
    this.#logger[isNews ? 'info' : 'debug'](event, sentences[event], fields);
  }
}

const sentences: Readonly<Record<RaftEvent['event'], string>> = {
  'quorum-campaign': 'Asks the voters for the lead.',
  'quorum-leader': 'This controller leads the quorum.',
  'quorum-stepped-down': 'This controller no longer leads the quorum.',
  'quorum-follows': 'Another controller leads the quorum.',
  'quorum-voters': 'The voters of the quorum are these from here on.',
  'quorum-log-cut':
    'What was never committed is cut from the quorum log: the leader has other entries.',
  'quorum-snapshot-installed': 'A snapshot of the metadata was taken over from the leader.',
  'quorum-snapshot-refused': 'A snapshot of the metadata could not be taken over.',
  'quorum-healed':
    'What the quorum log had lost was filled again: this controller may vote and lead.',
};
