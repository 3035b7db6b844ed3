/** Converts a share partition's stored state to and from the parts in which a restore sends it. */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import { blockOf, blockOffsets } from './record-table.ts';
import type { StoredBlock } from './share-partition.ts';
import type { SharePosition } from './share-store.ts';

/** Consecutive jobs within one block. No worker or transaction holds them, since those are gone. */
interface UnfinishedJobs {
  readonly offset: Offset;
  readonly count: number;
  readonly attempts: number;
  readonly dueMs: number;
  readonly keyHash: number;
}

/** The jobs from `fromOffset` to `endOffset` are finished, except those listed. */
export interface RestoredProgress {
  readonly startOffset: Offset;
  readonly fromOffset: Offset;
  readonly endOffset: Offset;
  readonly leaderEpoch: LeaderEpoch;
  readonly deadCount: number;
  readonly jobs: readonly UnfinishedJobs[];
}

const maxPartBlocks = 1_000;
const maxPartRuns = 5_000;
/** What a row can count. */
const maxAttempts = 255;
/** The last instant that a date can express. */
const maxDueMs = 8.64e15;

/** Splits the state into parts, leaving out whatever the blocks say beyond the position. */
export function* toRestoredParts(
  position: SharePosition,
  blocks: readonly StoredBlock[],
): Generator<RestoredProgress> {
  const { startOffset, scanOffset, scanEpoch, deadCount } = position;
  let part = { startOffset, deadCount, fromOffset: offset(0), jobs: [] as UnfinishedJobs[] };
  let blockCount = 0;
  for (const block of blocks.toSorted((a, b) => a.block - b.block)) {
    const jobs = jobsOf(block, position);
    if (jobs.length === 0) continue;
    if (blockCount === maxPartBlocks || part.jobs.length + jobs.length > maxPartRuns) {
      const endOffset = offset(block.block * blockOffsets);
      yield { ...part, endOffset, leaderEpoch: leaderEpoch(0) };
      part = { ...part, fromOffset: endOffset, jobs: [] };
      blockCount = 0;
    }
    part.jobs.push(...jobs);
    blockCount++;
  }
  yield { ...part, endOffset: scanOffset, leaderEpoch: scanEpoch };
}

function jobsOf({ block, runs }: StoredBlock, position: SharePosition): UnfinishedJobs[] {
  return runs.flatMap(({ index, count, attempts, dueMs, keyHash }) => {
    const first = block * blockOffsets + index;
    const from = offset(Math.max(first, position.startOffset));
    const end = Math.min(first + count, position.scanOffset);
    return end > from ? { offset: from, count: end - from, attempts, dueMs, keyHash } : [];
  });
}

/** Throws INVALID_REQUEST unless a leader could have stored the same. */
export function toStoredBlocks(part: RestoredProgress): StoredBlock[] {
  checkPart(part);
  const byBlock = Map.groupBy(part.jobs, (jobs) => blockOf(jobs.offset));
  if (byBlock.size > maxPartBlocks)
    throw invalid(`the jobs span ${byBlock.size} blocks; expected at most ${maxPartBlocks}`);
  const unheld = { abandonments: 0, suspectLimit: 0, delivery: 0 };
  return Array.from(byBlock, ([block, jobs]) => ({
    block,
    runs: jobs.map(({ offset: at, ...run }) => ({ ...run, ...unheld, index: at % blockOffsets })),
  }));
}

function checkPart({ startOffset, fromOffset, endOffset, jobs }: RestoredProgress): void {
  let next = Math.max(startOffset, fromOffset);
  if (fromOffset % blockOffsets !== 0 || next > endOffset)
    throw invalid(
      `it covers offsets ${fromOffset} to ${endOffset} and starts at ${startOffset}; expected a multiple of ${blockOffsets} first, and the end last`,
    );
  for (const { offset: at, count, attempts, dueMs } of jobs) {
    const isInBlock = count > 0 && (at % blockOffsets) + count <= blockOffsets;
    if (
      at < next ||
      !isInBlock ||
      at + count > endOffset ||
      attempts > maxAttempts ||
      dueMs > maxDueMs
    )
      throw invalid(
        `${count} jobs at offset ${at}; expected ascending offsets from ${next} to ${endOffset} within one block, at most ${maxAttempts} attempts and a valid due time`,
      );
    next = at + count;
  }
}

function invalid(problem: string): HighwaterError {
  return new HighwaterError('INVALID_REQUEST', `invalid queue progress: ${problem}`);
}
