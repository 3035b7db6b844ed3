/** Lines that tell the story of an incident from a node's side. */
import type { LogIndex } from '../../proto/model/offset.ts';
import type { Logger } from '../../proto/ports/logger.ts';

/** In or out of touch with the controllers. */
export function tellLease(logger: Logger, isHeld: boolean): void {
  if (isHeld) logger.info('lease-held', 'In touch with the controllers.');
  else
    logger.warn(
      'lease-lost',
      'Lost touch with the controllers: weak writes are refused, metadata is marked stale.',
    );
}

/** Whether the controllers let this broker serve. */
export function tellFenced(logger: Logger, isFenced: boolean, isStopping: boolean): void {
  if (isFenced && isStopping) logger.info('broker-fenced', 'The controllers let this broker stop.');
  else if (isFenced) logger.warn('broker-fenced', 'The controllers fenced this broker.');
  else logger.info('broker-unfenced', 'The controllers let this broker serve.');
}

/** At each start until it is healed: who waits for a majority has to know why this voter is none of it. */
export function tellQuorumDamaged(logger: Logger, lastIndex: LogIndex): void {
  logger.error(
    'quorum-damaged',
    'The quorum log has lost what it had stored: this controller neither votes nor leads until a leader has filled it again.',
    { lastIndex },
  );
}
