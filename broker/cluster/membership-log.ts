/** What a broker says where its own time has run out. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { Lacking } from './core/membership.ts';

export function tellStoodStill(logger: Logger, silentMs: number, sessionMs: number): void {
  const text =
    'This process stood still (paused, swapped out or busy) and sent no heartbeat for a session: the controllers may have fenced it meanwhile.';
  logger.warn('node-stood-still', text, { silentMs, sessionMs });
}

/** Its files are closed in order all the same, and the last line says only that. */
export function tellStopLacking(
  logger: Logger,
  lacking: Lacking | undefined,
  shutdownMs: number,
): void {
  const left = 'what it still leads is served by nobody until another leader is elected.';
  if (lacking === 'time') {
    const text = `shutdown-ms has run out before the controllers let this broker stop: ${left}`;
    logger.warn('stop-overdue', text, { shutdownMs });
  }
  // No warning: so do the last nodes of any cluster that is stopped as a whole.
  if (lacking === 'controller')
    logger.info('stop-unattended', `This broker stops out of touch with the controllers: ${left}`);
}

/** Whoever reads this has two processes of one id, and may not know of the other. */
export function superseded(nodeId: NodeId): HighwaterError {
  return new HighwaterError(
    'STALE_BROKER_EPOCH',
    `a later incarnation of this node is registered: another process was started as node ${nodeId}, so this ` +
      'one ends. highwater cluster describe tells its address; keep only one of the two',
  );
}
