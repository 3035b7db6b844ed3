/**
 * The mark of a history that was forgotten. After most controllers lost their storage for good, one that
 * survived may go on alone (`cluster recover`). What the others had committed beyond its log is not in
 * the metadata any more, though brokers may have acted on it, and may hold records by it.
 */
import type { MetadataImage } from './image.ts';

/** So many revisions later the survivor goes on: more changes than a history can be ahead of it. */
export const revisionLeap = 1_000_000_000;

/** More elections than a history can be ahead of a survivor. */
export const epochLeap = 1_000_000;

/** True if what the later image lacks may have been forgotten, and was not taken away. */
export function hasForgotten(before: MetadataImage, after: MetadataImage): boolean {
  // The earlier one may itself be ahead of the survivor.
  return after.revision - before.revision > revisionLeap / 2;
}

/** True if elections between these leader epochs may have been forgotten, unclean ones too. */
export function hasForgottenEpochs(earlier: number, later: number): boolean {
  return later - earlier > epochLeap / 2;
}

/** Above the epochs of every partition that was added in a forgotten history; 0 where none was forgotten. */
export function aboveForgottenEpochs({ revision }: MetadataImage): number {
  return Math.floor(revision / revisionLeap) * epochLeap;
}
