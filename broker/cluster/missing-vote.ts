/** A voter that was started without the role of a controller: each majority counts it, and it never answers. */
import type { MetadataImage } from '../../proto/metadata/image.ts';
import type { NodeId, StorageId } from '../../proto/model/ids.ts';
import type { Logger } from '../../proto/runtime/logger.ts';

export interface OwnVote {
  readonly nodeId: NodeId;
  readonly storageId: StorageId;
  readonly isController: boolean;
}

/** Nobody else can tell: to the others it looks like a voter that is down. */
export function tellMissingVote(
  voters: MetadataImage['voters'],
  { nodeId, storageId, isController }: OwnVote,
  logger: Logger,
): void {
  const isVoter = voters.some((one) => one.nodeId === nodeId && one.storageId === storageId);
  if (isController || !isVoter) return;
  const text =
    'This node is a voter of the controllers, and was started as a broker alone: the quorum lacks its vote. ' +
    `Start it with both roles, or take its vote away: highwater cluster voters remove ${nodeId}.`;
  logger.warn('voter-without-role', text, { nodeId });
}
