/**
 * One attempt to repair a log: finds its damaged ranges, asks the other replicas for them, and writes
 * what `core/batch-repair.ts` allows. The replica keeps serving and appending meanwhile.
 */
import type { CopyBatchesResponse } from '../../../proto/generated/highwater/peer/v1/repair.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { type LeaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import { isTransactional } from '../../../proto/records/control-batch.ts';
import {
  type DamagedRange,
  type ExpectedSegment,
  isInFirstBlock,
  type OffsetSpan,
} from '../../storage/core/damaged-ranges.ts';
import { epochAt } from '../../storage/core/epoch-history.ts';
import { FileSystemError } from '../../storage/disk/file-system.ts';
import type { LogOrigin } from '../../storage/log/log-integrity.ts';
import type { LogRepair } from '../../storage/log/log-repair.ts';
import type { PartitionLog } from '../../storage/log/partition-log.ts';
import {
  type Copy,
  findObstacle,
  hasAllRecords,
  judgeFirstBlock,
  maySplice,
  type Obstacle,
  type Reply,
  trimCopy,
  type UnrepairedRange,
  verifyCopy,
} from '../core/batch-repair.ts';

/** The other replicas of a partition, and the effects of a repair outside storage. */
export interface RepairPeers {
  /** Those most likely to respond come first. */
  readonly nodes: readonly NodeId[];
  readonly leader: NodeId | undefined;
  readonly leaderEpoch: LeaderEpoch;
  /** Resolves to undefined if the replica does not respond. */
  copy(
    node: NodeId,
    request: { offset: Offset; leaderEpoch: LeaderEpoch; maxBytes: number },
  ): Promise<CopyBatchesResponse | undefined>;
  /** Runs `task` while the local replica is closed. */
  whileClosed(task: () => Promise<boolean>): Promise<boolean>;
  onRepaired(repair: FinishedRepair): void;
  /** A replacement has failed, as on a disk without room for it. Its range counts as unrepaired. */
  readonly onFailure: (error: unknown) => void;
}

export interface FinishedRepair {
  readonly method: 'splice' | 'replacement';
  readonly source: NodeId;
  readonly from: Offset;
  readonly to: Offset;
  readonly batches: number;
}

type CopyReply = Reply & { readonly nextIntactOffset?: Offset | undefined };
type ReceivedCopy = Copy & Pick<CopyBatchesResponse, 'isCompacted' | 'version' | 'isDoubtful'>;

export const maxCopyBytes = 2 * 1024 * 1024;

export class RepairAttempt {
  readonly #files: LogRepair;
  readonly #log: PartitionLog;
  readonly #peers: RepairPeers;
  /** Asking these again would only cost another timeout. */
  readonly #silent = new Set<NodeId>();
  #isCompacted: boolean;
  /** See `SpliceEvidence`. Unknown unless the log was surveyed to its end. */
  #completeFrom = Infinity;
  #hasChangedFiles = false;

  constructor(files: LogRepair, peers: RepairPeers) {
    this.#files = files;
    this.#log = files.log;
    this.#peers = peers;
    this.#isCompacted = isCompacted(files.log);
  }

  /**
   * Repairs the segments that overlap `suspected`, and the active segment, which is needed to load the log.
   * Returns the ranges that are still damaged, oldest first. Returns `changed` if the files have changed, so
   * that another attempt must find what remains, and undefined if the repair has to wait.
   */
  async run(suspected: readonly OffsetSpan[]): Promise<UnrepairedRange[] | 'changed' | undefined> {
    const { leader } = this.#peers;
    if (leader !== undefined && isOutdated(this.#log, this.#peers)) return this.#recopy(leader);
    const unrepaired: UnrepairedRange[] = [];
    const wasCompacted = this.#isCompacted;
    // Newest first, because a damaged range hides whether compaction has dropped records there.
    for (const range of (await this.#survey(suspected)).toReversed()) {
      const rest = await this.#repairRange(range);
      if (rest === undefined) continue;
      unrepaired.unshift({ ...rest, obstacle: await this.#finalObstacle(rest) });
      this.#completeFrom = Math.max(this.#completeFrom, rest.to);
    }
    if (this.#isCompacted && !wasCompacted) return this.run(suspected);
    if (unrepaired.length === 0 && this.#log.truncation.isRunning) await this.#files.reload();
    for (const range of unrepaired.toReversed()) {
      if (this.#hasChangedFiles) break;
      if (range.obstacle === 'unusable')
        await this.#replace(range.segment).catch(this.#peers.onFailure);
      if (range.obstacle === 'lost') await this.#spliceEnd(range);
    }
    // Waits for a truncation in progress, whose half-removed files look damaged.
    const isCurrent = await this.#log.operations.run(() => Promise.resolve(this.#files.isCurrent));
    if (this.#hasChangedFiles || !isCurrent) return 'changed';
    return unrepaired.map((range) => ({ ...range, mayHaveCopy: this.#silent.size > 0 }));
  }

  /** Replaces all records with the leader's. Until then the log can supply those that the leader lacks. */
  async #recopy(leader: NodeId): Promise<UnrepairedRange[] | 'changed' | undefined> {
    this.#isCompacted = true;
    const segments = this.#files.segments.filter((each) => each.baseOffset < each.endOffset);
    const replies = new Map<NodeId, CopyReply>();
    if (await this.#replaceFrom(leader, segments, replies)) return 'changed';
    const [segment] = segments;
    if (segment === undefined || replies.get(leader)?.status !== 'absent') return undefined;
    const { logStartOffset: from, logEndOffset: to } = this.#log;
    const all = { segment, from, to, position: 0, endPosition: undefined, neighbours: [] };
    return [{ ...all, obstacle: 'not-on-leader' }];
  }

  async #survey(suspected: readonly OffsetSpan[]): Promise<DamagedRange[]> {
    const ranges: DamagedRange[] = [];
    let completeFrom = this.#log.rewriter.cleanedTo;
    for (const segment of this.#files.segments) {
      const { baseOffset, endOffset } = segment;
      const isSuspected = suspected.some(({ from, to }) => from < endOffset && baseOffset < to);
      const isNeeded = isSuspected || segment.isActive || (this.#isCompacted && ranges.length > 0);
      if (!isNeeded || !this.#files.isCurrent) continue;
      // The cleaner's checkpoint covers neither an interrupted pass nor what the leader had compacted.
      const found = await this.#files.survey(segment, (header) => {
        if (!hasAllRecords(header)) completeFrom = Math.max(completeFrom, header.lastOffset + 1);
      });
      ranges.push(...found);
    }
    if (this.#isCompacted) this.#completeFrom = completeFrom;
    return ranges;
  }

  /** Returns why a range stays damaged. `unusable` is kept only if replacing the whole segment could succeed. */
  async #finalObstacle(range: UnrepairedRange): Promise<Obstacle> {
    if (range.obstacle !== 'unusable') return range.obstacle;
    if (await this.#leadsNowhere(range)) return 'not-on-leader';
    return (await this.#endsUncommitted(range)) ? 'uncommitted' : 'unusable';
  }

  /** Whether no replica has the range's last offset, or knows that it was committed. */
  async #endsUncommitted({ from, to }: DamagedRange): Promise<boolean> {
    if (to <= Math.max(from, this.#log.highWatermark)) return false;
    const last = { from: offset(to - 1), to };
    const replies = new Map<NodeId, CopyReply>();
    for (const source of this.#peers.nodes) await this.#fetch(source, last, 1, replies);
    return this.#obstacleAt(last.from, replies) === 'uncommitted';
  }

  #obstacleAt(from: Offset, replies: ReadonlyMap<NodeId, CopyReply>): Obstacle {
    const local = { highWatermark: this.#log.highWatermark, leader: this.#peers.leader };
    return findObstacle(from, local, replies);
  }

  /**
   * Whether the leader has no batch that ends where the range's segment does, so that no replacement can
   * succeed. That end may be uncommitted, or be stray batches that recovery took for the rest of the log.
   */
  async #leadsNowhere({ segment }: DamagedRange): Promise<boolean> {
    const { leader, nodes } = this.#peers;
    const source = nodes.find((node) => node === leader);
    if (source === undefined || !this.#log.integrity.awaitsBatches) return false;
    const from = offset(Math.max(0, segment.endOffset - 1));
    const replies = new Map<NodeId, CopyReply>();
    const last = await this.#fetch(source, { from, to: offset(from + 1) }, 1, replies);
    if (last === undefined) return replies.get(source)?.status === 'absent';
    return !last.isDoubtful && trimCopy(last, last.from, segment.endOffset) === undefined;
  }

  /** Returns what is left of the range. Batches of another log that precede it are repaired with it. */
  async #repairRange(range: DamagedRange): Promise<UnrepairedRange | undefined> {
    const { segment, position, neighbours } = range;
    if (position === 0 || !isInFirstBlock(segment.baseOffset, position)) return this.#splice(range);
    const verdict = await this.#judgeFirstBlock(range);
    const start = { from: segment.baseOffset, position: 0, neighbours: neighbours.slice(1) };
    if (verdict === 'foreign') return this.#splice({ ...range, ...start });
    const rest = await this.#splice(range);
    const isOnlyCopy = verdict === 'unconfirmed' && rest?.obstacle === 'lost';
    return rest && { ...rest, trustsFirstBlock: verdict === 'confirmed' || isOnlyCopy };
  }

  async #judgeFirstBlock({ segment, from, position }: DamagedRange) {
    const span = { from: segment.baseOffset, to: from };
    const copies: ReceivedCopy[] = [];
    for (const source of this.#peers.nodes) {
      const copy = await this.#fetch(source, span, position);
      if (copy !== undefined) copies.push(copy);
    }
    const verdict = judgeFirstBlock(
      await this.#files.readBytes({ segment, position: 0 }, position),
      copies,
    );
    // Compacted replicas can legitimately differ, so a difference between them is no evidence of damage.
    const mayDiffer = this.#isCompacted || copies.some(({ isCompacted }) => isCompacted);
    return mayDiffer && verdict !== 'confirmed' ? 'unconfirmed' : verdict;
  }

  /** Fills a range from its start, each piece from any replica. Returns what is left of it. */
  async #splice(whole: DamagedRange): Promise<UnrepairedRange | undefined> {
    let range = whole;
    if (range.segment.endOffset <= this.#log.logStartOffset && !range.segment.isActive)
      return { ...range, obstacle: 'not-on-leader' };
    // No replica need have the offsets below the log start, so a splice cannot rely on them.
    if (range.from === range.to || range.from < this.#log.logStartOffset || range.segment.isOldCopy)
      return { ...range, obstacle: 'unusable' };
    while (range.from < range.to) {
      const replies = new Map<NodeId, CopyReply>();
      const copy = await this.#splicePiece(range, replies);
      if (copy === undefined) return { ...range, obstacle: this.#obstacleAt(range.from, replies) };
      range = { ...range, from: copy.to, position: range.position + copy.bytes.length };
    }
    return undefined;
  }

  async #splicePiece(
    range: DamagedRange,
    replies: Map<NodeId, CopyReply>,
  ): Promise<Copy | undefined> {
    const maxBytes = Math.min(
      maxCopyBytes,
      Math.max(1, (range.endPosition ?? Infinity) - range.position),
    );
    const firsts: { source: NodeId; copy: ReceivedCopy }[] = [];
    for (const source of this.#peers.nodes) {
      const copy = await this.#fetch(source, range, maxBytes, replies);
      if (copy === undefined) continue;
      if (copy.isDoubtful || (range.position === 0 && copy.to < range.to))
        firsts.push({ source, copy });
      else if (await this.#trySplice(source, range, copy)) return copy;
    }
    // At the start of a file, a misplaced block of another log looks valid. But it soon ends in damage.
    for (const { source, copy } of firsts.sort((a, b) => b.copy.bytes.length - a.copy.bytes.length))
      if (await this.#trySplice(source, range, copy)) return copy;
    return undefined;
  }

  /** Fills the end of a range whose start is lost, backwards from the next intact batch. */
  async #spliceEnd(range: DamagedRange): Promise<void> {
    for (let { from } = range; from < range.to;) {
      let next = range.to;
      for (const source of this.#peers.nodes) {
        const replies = new Map<NodeId, CopyReply>();
        const copy = await this.#fetch(source, { ...range, from }, maxCopyBytes, replies);
        if (copy?.to === range.to) {
          const { length } = copy.bytes;
          const position = (range.endPosition ?? range.segment.bytes + length) - length;
          const end = { ...range, from, position };
          if (position >= range.position && (await this.#trySplice(source, end, copy))) return;
        }
        const resumeAt = copy?.to ?? replies.get(source)?.nextIntactOffset ?? from;
        if (from < resumeAt && resumeAt < next) next = resumeAt;
      }
      from = next;
    }
  }

  async #trySplice(source: NodeId, range: DamagedRange, copy: ReceivedCopy): Promise<boolean> {
    // A replica that has not responded may have a better copy.
    if (copy.isDoubtful && this.#silent.size > 0) return false;
    this.#isCompacted ||= copy.isCompacted;
    const evidence = {
      damagedBytes: await this.#files.readBytes(range, copy.bytes.length),
      isCompacted: this.#isCompacted,
      completeFrom: this.#completeFrom,
      hasOtherNeighbour: await this.#hasOtherNeighbour(source, range),
    };
    if (!maySplice(range, copy, evidence)) return false;
    // A bad sector can refuse the write. The segment is then replaced by a new file.
    if (!(await this.#files.splice(range, copy.bytes).catch(ignoreBadSector))) return false;
    const { from, to, headers } = copy;
    this.#hasChangedFiles = true;
    if (!headers.every(hasAllRecords)) this.#completeFrom = Math.max(this.#completeFrom, to);
    this.#peers.onRepaired({ method: 'splice', source, from, to, batches: headers.length });
    return true;
  }

  async #hasOtherNeighbour(source: NodeId, { neighbours }: DamagedRange): Promise<boolean> {
    for (const { baseOffset, crc } of neighbours) {
      const copy = await this.#fetch(source, { from: baseOffset, to: offset(baseOffset + 1) }, 1);
      if (copy !== undefined && copy.headers[0]?.crc !== crc) return true;
    }
    return false;
  }

  /** Replaces the segment or, in a compacted log, all segments up to the last that lacks a record. */
  async #replace(damaged: ExpectedSegment): Promise<void> {
    const end = Math.max(damaged.endOffset, this.#completeFrom);
    const segments = this.#isCompacted
      ? this.#files.segments.filter(
          ({ baseOffset, endOffset }) => baseOffset < Math.min(end, endOffset),
        )
      : [damaged];
    for (const source of this.#peers.nodes) {
      this.#hasChangedFiles = await this.#replaceFrom(
        source,
        segments.length > 0 ? segments : [damaged],
      );
      if (this.#hasChangedFiles) return;
    }
  }

  async #replaceFrom(
    source: NodeId,
    segments: readonly ExpectedSegment[],
    replies?: Map<NodeId, CopyReply>,
  ): Promise<boolean> {
    const [first, last] = [segments[0], segments.at(-1)];
    if (first === undefined || last === undefined) return false;
    const span = { from: first.baseOffset, to: last.endOffset };
    const from = offset(Math.max(span.from, this.#log.logStartOffset));
    const head = await this.#fetch(source, { ...span, from }, maxCopyBytes, replies);
    // A replacement discards intact batches, which may be the real ones.
    if (head === undefined || head.isDoubtful) return false;
    if (this.#isCompacted ? head.version === '' : head.isCompacted) return false;
    return last.isActive ? this.#files.seal() : this.#copyAll(source, span, head);
  }

  async #copyAll(
    source: NodeId,
    { from: base, to }: OffsetSpan,
    head: ReceivedCopy,
  ): Promise<boolean> {
    // If the first file is missing, its first batch may have begun below the log start.
    const isFirstMissing = base === this.#log.logStartOffset && head.headers[0]?.recordCount !== 0;
    const from = isFirstMissing && head.from < base ? head.from : base;
    let [end, batches, hasTransactions] = [from, 0, false];
    const next = async (): Promise<Buffer[] | undefined> => {
      if (end >= to) return [];
      const copy =
        batches === 0 ? head : await this.#fetch(source, { from: end, to }, maxCopyBytes);
      // A pass in between could drop the tombstone of a value that has already been copied.
      if (copy === undefined || (this.#isCompacted && copy.version !== head.version))
        return undefined;
      const parts = trimCopy(copy, end, to);
      [end, batches] = [copy.to, batches + copy.headers.length];
      hasTransactions ||= copy.headers.some(isTransactional);
      return parts;
    };
    const { leader, leaderEpoch } = this.#peers;
    const origin = (): LogOrigin | undefined =>
      source === leader && to === this.#log.logEndOffset
        ? { kind: 'copied', leaderEpoch }
        : undefined;
    const isReplaced = await this.#files.replace(
      { baseOffset: from, endOffset: to },
      next,
      (swap) =>
        this.#isCompacted
          ? this.#peers.whileClosed(() => swap({ hasTransactions, origin: origin() }))
          : swap(undefined),
    );
    if (isReplaced) this.#peers.onRepaired({ method: 'replacement', source, from, to, batches });
    return isReplaced;
  }

  async #fetch(
    source: NodeId,
    span: OffsetSpan,
    maxBytes: number,
    replies?: Map<NodeId, CopyReply>,
  ): Promise<ReceivedCopy | undefined> {
    replies?.set(source, { status: 'unspecified', highWatermark: 0 });
    const leaderEpoch = epochAt(this.#log.epochs, span.from);
    if (leaderEpoch === undefined || this.#silent.has(source) || !this.#files.isCurrent)
      return undefined;
    const response = await this.#peers.copy(source, { offset: span.from, leaderEpoch, maxBytes });
    if (response === undefined || response.status === 'unspecified')
      return void this.#silent.add(source);
    replies?.set(source, response);
    const copy = verifyCopy(response.batches, span, this.#log.epochs);
    const { isCompacted, version, isDoubtful } = response;
    return copy && { ...copy, isCompacted, version, isDoubtful };
  }
}

/** Whether the log may differ from other replicas of the same history. */
export function isCompacted(log: PartitionLog): boolean {
  return log.metadata.config.compaction !== undefined || log.rewriter.cleanedTo > 0;
}

/** Whether the log's records must be replaced before it can follow the current leader. */
export function isOutdated(
  { integrity: { origin }, logStartOffset, logEndOffset }: PartitionLog,
  { leaderEpoch }: { readonly leaderEpoch: LeaderEpoch },
): boolean {
  const isMarked = origin?.kind === 'outdated' && origin.leaderEpoch === leaderEpoch;
  return isMarked && logStartOffset < logEndOffset;
}

function ignoreBadSector(error: unknown): false {
  if (error instanceof FileSystemError && error.errno === 'EIO' && error.operation === 'write')
    return false;
  throw error;
}
