/** Adapts the Raft quorum to the log interface that `DecisionQueue` writes to. */

import type { MetadataImage } from '../../proto/metadata/image.ts';
import { encodeChange, record } from '../../proto/metadata/records.ts';
import { revision } from '../../proto/model/offset.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { EventJournal } from '../events/event-journal.ts';
import { voterTag } from '../raft/core/voter.ts';
import type { Quorum } from '../raft/quorum.ts';
import type { QuorumStatus } from '../raft/status.ts';
import type { MetadataLog } from './decision-queue.ts';
import type { MetadataStateMachine } from './metadata-state-machine.ts';

export function quorumMetadataLog(
  quorum: Quorum,
  state: MetadataStateMachine,
  journal: EventJournal,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): MetadataLog {
  const processId = random.uuid();
  return {
    clock,
    get image() {
      return state.image;
    },
    get isActive() {
      return quorum.isActive;
    },
    propose: (data) => quorum.propose(withDigest(data, state.image, quorum.status, processId)),
    confirm: () => quorum.readIndex(),
    onCommitted: (events, revision) => journal.add(events, revision),
  };
}

/** Starts a change with the record that ties it to the history on which it was decided. */
function withDigest(
  change: Uint8Array,
  { history }: MetadataImage,
  { term, leader, voters, progress }: QuorumStatus,
  processId: string,
): Uint8Array {
  const link = record('historyExtended', {
    previousDigest: history.digest,
    digest: crc32c(change, history.digest),
    spanId: crc32c(Buffer.from(`${processId} ${term}`)),
    // Only committed entries count, because a voter may have to truncate the others.
    stored: voters.map(({ id, nodeId, storageId }) => {
      const flushed = nodeId === leader ? history.revision : (progress.get(id) ?? 0);
      return {
        voter: voterTag(storageId),
        revision: revision(Math.min(flushed, history.revision)),
      };
    }),
  });
  return Buffer.concat([encodeChange([link]), change]);
}
