/** Adapts the Raft quorum to the log interface that `DecisionQueue` writes to. */

import type { Clock } from '../../proto/runtime/clock.ts';
import type { EventJournal } from '../events/event-journal.ts';
import type { Quorum } from '../raft/quorum.ts';
import type { MetadataLog } from './decision-queue.ts';
import type { MetadataStateMachine } from './metadata-state-machine.ts';

export function quorumMetadataLog(
  quorum: Quorum,
  state: MetadataStateMachine,
  journal: EventJournal,
  clock: Clock,
): MetadataLog {
  return {
    clock,
    get image() {
      return state.image;
    },
    get isActive() {
      return quorum.isActive;
    },
    propose: (data) => quorum.propose(data),
    confirm: () => quorum.readIndex(),
    onCommitted: (events, revision) => journal.add(events, revision),
  };
}
