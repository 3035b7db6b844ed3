/** Lines that tell the story of an incident from a node's side. */
import type { ClusterId, NodeId } from '../../proto/model/ids.ts';
import type { LogIndex } from '../../proto/model/offset.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import type { Logger } from '../../proto/runtime/logger.ts';

/** At each start until it is healed: who waits for a majority has to know why this voter is none of it. */
export function tellQuorumDamaged(logger: Logger, lastIndex: LogIndex): void {
  logger.error(
    'quorum-damaged',
    'The quorum log has lost what it had stored: this controller neither votes nor leads until a leader has filled it again.',
    { lastIndex },
  );
}

/**
 * The directory decides who votes, and may be that of another cluster. It is no reason to refuse: after a removal or
 * a recovery of the quorum the setting names former voters too, and the node has to start.
 */
export function tellOtherVoters(
  logger: Logger,
  clusterId: ClusterId,
  nodes: Readonly<Record<'voters' | 'named', readonly { readonly nodeId: NodeId }[]>>,
): void {
  const voters = nodes.voters.map(({ nodeId }) => nodeId);
  const named = nodes.named.map(({ nodeId }) => nodeId);
  // A controller that joins knows no voters yet.
  if (voters.length === 0 || named.every((nodeId) => voters.includes(nodeId))) return;
  logger.warn(
    'quorum-setting-differs',
    'The setting quorum names nodes that are no voters by this data directory, and the directory decides. ' +
      'Unless voters were changed (highwater cluster voters), it belongs to another cluster: stop this node, and see to the setting data.',
    { clusterId, voters, named },
  );
}

/** Until it is disposed of. A recovery is not broken off, and whoever has sent the signal waits. */
export function tellStopAtStart(logger: Logger, signal: AbortSignal): Disposable {
  const tell = (): void =>
    logger.info(
      'node-stop-requested',
      'Told to stop while starting; logs that need it are recovered first.',
    );
  if (signal.aborted) tell();
  else listenForAbort(signal, tell);
  return { [Symbol.dispose]: () => signal.removeEventListener('abort', tell) };
}
