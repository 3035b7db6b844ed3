/** What a broker says where its own time has run out. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Logger } from '../../proto/ports/logger.ts';

export function tellStoodStill(logger: Logger, silentMs: number, sessionMs: number): void {
  const text =
    'This process stood still (paused, swapped out or busy) and sent no heartbeat for a session: the controllers may have fenced it meanwhile.';
  logger.warn('node-stood-still', text, { silentMs, sessionMs });
}

/** Its files are closed in order all the same, and the last line says only that. */
export function tellStopOverdue(logger: Logger, shutdownMs: number): void {
  const text =
    'shutdown-ms has run out before the controllers let this broker stop: what it still leads is served by nobody until another leader is elected.';
  logger.warn('stop-overdue', text, { shutdownMs });
}

/** Whoever reads this has two processes of one id, and may not know of the other. */
export function superseded(nodeId: NodeId): HighwaterError {
  return new HighwaterError(
    'STALE_BROKER_EPOCH',
    `a later incarnation of this node is registered: another process was started as node ${nodeId}, so this ` +
      'one ends. highwater cluster describe tells its address; keep only one of the two',
  );
}
