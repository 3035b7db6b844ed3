/** What a node says when its disk begins or ceases to refuse writes. */
import type { Logger } from '../../proto/runtime/logger.ts';
import type { LogDirectory } from '../storage/log-directory.ts';

export function tellDisk({ space, limits }: LogDirectory, logger: Logger): void {
  const facts = { freeBytes: space.freeBytes, reserveBytes: limits.reserveBytes };
  if (space.isFullDespiteFreeBytes) {
    const message =
      'The disk refuses writes though bytes are free: it may have no inodes left (df -i), or a quota is reached.';
    logger.warn('disk-full', message, facts);
  } else if (space.isOutOfSpace) {
    logger.warn('disk-full', 'The disk is full: writes are refused until there is room.', facts);
  } else {
    logger.info('disk-has-room', 'The disk has room again: writes are taken.', facts);
  }
}
