/**
 * Which numbers the blocks of a journal have. Its files are written over, so behind the newest block lie records of
 * the round before, and a producer can give these the form of a block, checksum and all. What it cannot know is the
 * sequence: each directory counts from a secret place, and only what is near to that is believed (row F37).
 */
import type { Random } from '../../proto/runtime/random.ts';
import { blockAlignment } from './journal-format.ts';
import { defaultLogLimits } from './log-config.ts';

/** Below it a journal has counted from 1. Above the 52 bits that are drawn, three times as much is left for counting. */
const secretMin = 2 ** 50;
const halfRange = 2 ** 26;

/** No node has a larger ring, and all blocks from the floor on are in it together. */
const blocksMax =
  (defaultLogLimits.maxJournalFiles * defaultLogLimits.journalFileBytes) / blockAlignment;

/** Where a journal goes on that holds nothing needed; never before `next`. */
export function secretSequence(next: number, random: Random): number {
  if (next >= secretMin) return next;
  return secretMin + random.below(halfRange) * halfRange + random.below(halfRange);
}

/** Whether a block of this sequence can have been written later than the one behind `last`. */
export function isLaterSequence(sequence: number, last: number): boolean {
  return sequence > last + 1 && sequence <= last + blocksMax;
}
