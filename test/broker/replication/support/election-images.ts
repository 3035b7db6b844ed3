/** Metadata images of one partition on nodes 1, 2 and 3: created, leaderless and re-elected. */
import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, partitionEpoch } from '../../../../proto/model/offset.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
  topicWith,
} from '../../../proto/metadata/metadata-builders.ts';

const inEpoch2 = (change: number, overrides: Parameters<typeof state>[1]) => ({
  topicId: theTopic,
  state: state([1, 2, 3], {
    leaderEpoch: leaderEpoch(2),
    partitionEpoch: partitionEpoch(change),
    ...overrides,
  }),
});

export const created = after(clusterOf(1, 2, 3), topicWith(state([1, 2, 3])));
export const opened = after(
  created,
  record('electionStarted', inEpoch2(2, { leader: undefined, electionCause: 'leader-lost' })),
);

export function electedWith(leader: number, isr: readonly number[]): MetadataImage {
  const elected = inEpoch2(3, { leader: nodeId(leader), isr: nodes(...isr) });
  return after(opened, record('partitionElected', elected));
}
