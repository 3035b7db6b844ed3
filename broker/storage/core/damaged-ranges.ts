/**
 * Works out which parts of a segment are damaged, from the runs of valid batches that were found in it.
 *
 * A valid checksum does not prove that a batch belongs where it is. It does not cover the base offset,
 * and a misplaced or stale block can hold whole batches of another place or log.
 */
import type { Offset } from '../../../proto/model/offset.ts';

export interface BatchId {
  readonly baseOffset: Offset;
  readonly crc: number;
}

/** Valid batches that follow each other in both their offsets and their bytes. Ends are exclusive. */
export interface BatchRun {
  readonly to: Offset;
  readonly position: number;
  readonly endPosition: number;
  readonly first: BatchId;
  readonly last: BatchId;
}

/** What a segment should hold, according to its neighbours and the log's metadata. */
export interface ExpectedSegment {
  readonly path: string;
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  /** The flushed size of the active segment. For any other, only the size that its file has now. */
  readonly bytes: number;
  readonly isActive: boolean;
  /** The file is from before a compaction, so none of it can be kept. */
  readonly isOldCopy?: boolean;
}

/** Offsets that have no intact batch, and the bytes that they take up. Ends are exclusive. */
export interface DamagedRange {
  readonly segment: ExpectedSegment;
  readonly from: Offset;
  /** Equals `from` if no offset is missing, but the segment has bytes that do not belong in it. */
  readonly to: Offset;
  readonly position: number;
  /** Undefined at the end of a sealed segment, whose file may have been shortened. */
  readonly endPosition: number | undefined;
  /** The intact batches on either side. */
  readonly neighbours: readonly BatchId[];
  /** Set by an attempt at repair to which some replica did not respond. */
  readonly mayHaveCopy?: boolean;
  /** The range begins in a log's first block, and a repair has found no reason to distrust that block. */
  readonly trustsFirstBlock?: boolean;
}

export type OffsetSpan = Pick<DamagedRange, 'from' | 'to'>;

/** The unit in which disks lose and misplace writes. */
export const diskBlockBytes = 4096;

/**
 * Whether a position is in a log's first disk block. All logs begin at offset 0, so another log's first block
 * would look valid if it were written here by mistake.
 */
export function isInFirstBlock(segmentBase: Offset, position: number): boolean {
  return segmentBase === 0 && position <= diskBlockBytes;
}

/** Whether the run may be another log's block, which would end in damage within 4 KiB of a file's start. */
export function isDoubtful(segment: ExpectedSegment, run: BatchRun): boolean {
  const isWhole = run.endPosition === segment.bytes && run.to === segment.endOffset;
  return run.position === 0 && run.endPosition <= diskBlockBytes && !isWhole;
}

/** Selects the runs that hold the most bytes without contradicting each other's offsets. */
export function intactRuns(
  segment: ExpectedSegment,
  runs: readonly BatchRun[],
): readonly BatchRun[] {
  interface Chain {
    readonly runs: readonly BatchRun[];
    readonly bytes: number;
  }
  const chains: Chain[] = [];
  const largestUpTo = (end: number): Chain =>
    chains
      .filter((chain) => (chain.runs.at(-1)?.to ?? 0) <= end)
      .reduce((a, b) => (b.bytes > a.bytes ? b : a), { runs: [], bytes: 0 });
  for (const run of runs.filter((each) => isCredible(segment, each))) {
    const before = largestUpTo(run.first.baseOffset);
    // A run within the first block may be from another log, so it yields to any that contradicts it.
    const isWeak = run.position === 0 && run.endPosition <= diskBlockBytes;
    const bytes = before.bytes + (isWeak ? 1 : run.endPosition - run.position);
    chains.push({ runs: [...before.runs, run], bytes });
  }
  return largestUpTo(Infinity).runs;
}

/** A run amid damage counts only if neither one misplaced block nor one wrong offset explains it. */
function isCredible(segment: ExpectedSegment, run: BatchRun): boolean {
  if (run.endPosition === segment.bytes && run.to === segment.endOffset) return true;
  // A first block that covers all of the segment's offsets but not all of its bytes is from another log.
  if (run.to === segment.endOffset && isInFirstBlock(segment.baseOffset, run.endPosition))
    return false;
  if (run.position === 0 && run.first.baseOffset === segment.baseOffset) return true;
  return (
    run.last.baseOffset > run.first.baseOffset && run.endPosition - run.position > diskBlockBytes
  );
}

/** Returns what lies before, between and after the intact runs. */
export function damagedRanges(
  segment: ExpectedSegment,
  intact: readonly BatchRun[],
): DamagedRange[] {
  return [...intact, undefined].flatMap((after, index) => {
    const before = intact[index - 1];
    const [from, to] = [
      before?.to ?? segment.baseOffset,
      after?.first.baseOffset ?? segment.endOffset,
    ];
    const [position, end] = [before?.endPosition ?? 0, after?.position ?? segment.bytes];
    const isAtEdge = before === undefined || after === undefined;
    if (isAtEdge && from === to && position === end) return [];
    const endPosition = after === undefined && !segment.isActive ? undefined : end;
    const neighbours = [before?.last, after?.first].filter((batch) => batch !== undefined);
    return [{ segment, from, to, position, endPosition, neighbours }];
  });
}

export function describeOffsets({ from, to }: OffsetSpan): string {
  return to - from > 1 ? `offsets ${from} to ${to - 1}` : `offset ${from}`;
}
