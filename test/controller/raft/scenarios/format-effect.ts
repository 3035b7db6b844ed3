import type { Effect } from '../../../../controller/raft/core/effects.ts';
import { nodeIdOf } from '../../../../controller/raft/core/voter.ts';

/** Formats an effect as a transcript line, or returns undefined if transcripts omit it. */
export function formatEffect(effect: Effect): string | undefined {
  switch (effect.kind) {
    case 'committed':
      return `commits up to ${effect.entries.at(-1)?.index}`;
    case 'rejected':
      return `rejects request ${effect.id}: ${effect.code}, ${effect.reason}`;
    case 'read-ready':
      return `serves reads at ${effect.index}`;
    case 'done':
      return `completes request ${effect.id}`;
    case 'event':
      return formatEvent(effect.event);
    case 'send':
    case 'persist-hard-state':
    case 'append':
    case 'truncate':
    case 'save-snapshot':
    case 'install-snapshot':
    case 'restore':
    case 'proposed':
      return undefined;
  }
}

function formatEvent(event: Extract<Effect, { kind: 'event' }>['event']): string | undefined {
  switch (event.event) {
    case 'quorum-campaign':
      return event.isPreVote ? `starts a pre-vote` : `campaigns in term ${event.term}`;
    case 'quorum-leader':
      return `leads term ${event.term}, elected by ${event.votes
        .map(nodeIdOf)
        .sort((a, b) => a - b)
        .join(' ')}`;
    case 'quorum-stepped-down':
      return `steps down in term ${event.term}: ${event.reason}`;
    case 'quorum-following':
      return `follows ${nodeIdOf(event.leader)} in term ${event.term}`;
    case 'quorum-voters':
      return `commits voters ${event.voters.map(nodeIdOf).join(' ')}`;
    case 'quorum-log-truncated':
      return `truncates ${event.from}..${event.to}`;
    case 'quorum-snapshot-installed':
      return `installs a snapshot at ${event.index}`;
    case 'quorum-snapshot-rejected':
      return `rejects a snapshot at ${event.index}: ${event.reason}`;
    case 'quorum-log-conflict':
      return `keeps committed entry ${event.index} against ${nodeIdOf(event.leader)}`;
    case 'quorum-rolled-back':
      return `once had entries up to ${event.had}`;
    case 'quorum-log-repaired':
      return `is repaired up to ${event.index}`;
  }
}
