/**
 * Recovers one log after a crash. Every batch above the checkpoint end is verified, and the log is
 * truncated at the first invalid one. If that is corruption rather than a torn write, the bytes are
 * copied first and the log is marked as damaged (rules torn-tail-or-corruption and
 * recover-from-checkpoint). Corruption that intact batches follow is left in place, to be repaired from
 * other replicas (rule repair-from-any-replica).
 *
 * The epoch history and producer state are rebuilt from the batches. Afterwards the files and
 * metadata are consistent and durable, and the active flag is cleared.
 */
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { leaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import { diskBlockBytes } from '../core/damaged-ranges.ts';
import { beginEpoch, type EpochHistory, epochAt } from '../core/epoch-history.ts';
import type { ProducerSnapshot } from '../core/producer-state.ts';
import { type FileHandle, writeAll } from '../disk/file-system.ts';
import { ignoreDamagedLog } from '../log/log-files.ts';
import { replayProducers } from '../log/producer-replay.ts';
import { defaultLogConfig } from '../log-config.ts';
import type { LogContext } from '../log-context.ts';
import { logName } from '../log-key.ts';
import {
  hasBytes,
  type LogMetadata,
  type LogPosition,
  mayLackRecords,
  newLogMetadata,
} from '../log-metadata.ts';
import { LogChanges } from '../log-store.ts';
import { bytesBelow, sumBytes } from '../segment/segment.ts';
import {
  keepCopyFrom,
  type LogFolder,
  listSegmentFiles,
  type SegmentFile,
  trimFiles,
} from '../segment/segment-files.ts';
import { ignoreUnreadable, scanSegment } from '../segment/segment-scan.ts';
import { SegmentSet, segmentContext } from '../segment/segment-set.ts';
import { findValidBatch, zeroIfUnreadable } from '../segment/segment-survey.ts';
import { finishSwaps } from '../segment/segment-swap.ts';
import {
  classifyLogEnd,
  type RecoveryInput,
  type TailScan,
  type TailVerdict,
} from './tail-verdict.ts';

export interface RecoveryReport {
  readonly key: TopicIdPartition;
  readonly verdict: TailVerdict;
  readonly logEndOffset: Offset;
  readonly bytesScanned: number;
  readonly bytesTruncated: number;
  /** What was wrong, if anything. */
  readonly reason: string | undefined;
  /** Copies of the truncated bytes, if the log was damaged. */
  readonly keptPaths: readonly string[];
}

export async function recoverLog(
  context: LogContext,
  key: TopicIdPartition,
  input: RecoveryInput,
): Promise<RecoveryReport> {
  const stored = input.metadata;
  const folder = `${context.logsPath}/${logName(key)}`;
  const { fs } = context;
  const logFolder: LogFolder = { fs, handles: context.handles, folder };
  const files = await finishSwaps(logFolder);
  const known =
    stored === 'damaged' ? newLogMetadata(files[0]?.baseOffset ?? offset(0), 'ack', 0) : stored;

  if (known.isTruncating && !input.hadMissingFiles) {
    // Finish the truncation that was committed before the crash.
    const removeTo = context.store.removableTo(key, known.logStartOffset, known.highWatermark);
    const remaining = await trimFiles(logFolder, { removeTo, end: known.checkpointEnd }, files);
    const tail = await scan(context, known, remaining, known);
    const whole = { verdict: 'whole', fallbackReason: undefined } as const;
    return commitRecovery(context, logFolder, { key, known, files: remaining, tail, ...whole });
  }
  const isReachable =
    stored !== 'damaged' && !input.hadMissingFiles && reachesCheckpointEnd(files, known);
  const from = isReachable ? known : rewindToOldestFile(known, files);
  const tail = await scan(context, from, files, known);
  // A log that ends below the offset at which its epoch was verified has lost records (rule replica-eligibility).
  const lostVerified = tail.end.offset < (known.verifiedEnd ?? 0);
  const isComplete = isReachable && !lostVerified;
  const isKnownGood = isComplete && !input.isJournalDamaged;
  const verdict = await classifyLogEnd(context, { input, tail, files, isKnownGood });
  if (verdict === 'damaged') {
    const log = { key, input, known, files };
    const mayHaveEnd = stored !== 'damaged' && !input.hadMissingFiles && !input.isJournalDamaged;
    const holed =
      (mayHaveEnd && !isReachable
        ? await scanPastDamage(context, log, beforeCheckpointSegment(known), true)
        : undefined) ?? (await scanPastDamage(context, log, tail, mayHaveEnd && isReachable));
    // If the log cannot be recovered with the damage left in place, fall through and truncate it.
    const report =
      holed && (await commitRecovery(context, logFolder, holed).catch(ignoreUnreadable));
    if (report !== undefined) return report;
  }
  const fallbackReason = isComplete
    ? input.isJournalDamaged
      ? 'the flush journal is damaged'
      : undefined
    : 'the segment files end before the offset that is known to have been stored';
  const kept = isComplete ? known : capVerifiedEpoch(from, tail.epochs);
  const outcome = { key, known: kept, files, tail, verdict, fallbackReason };
  return commitRecovery(context, logFolder, outcome).catch(async (error: unknown) => {
    // A sector below the scanned range is unreadable. Rescan from the start, and end the log there.
    ignoreUnreadable(error);
    const filesLeft = await listSegmentFiles(fs, folder);
    const remaining = await scan(context, rewindToOldestFile(known, files), filesLeft, known);
    if (remaining.reason === undefined) throw error;
    const shorter = {
      known: capVerifiedEpoch(known, remaining.epochs),
      files: filesLeft,
      tail: remaining,
    };
    return commitRecovery(context, logFolder, { ...outcome, ...shorter, verdict: 'damaged' });
  });
}

/** Verifies the log from `from.checkpointEnd` on, and rewrites the part after `known.checkpointEnd`. */
async function scan(
  context: LogContext,
  from: LogMetadata,
  files: readonly SegmentFile[],
  known: LogMetadata,
): Promise<TailScan> {
  let end = from.checkpointEnd;
  let epochs: EpochHistory = from.epochs.filter((entry) => entry.startOffset <= end.offset);
  let bytesScanned = 0;
  let reason: string | undefined;
  let lastBatch: LogPosition | undefined;
  const scanned: SegmentFile[] = [];
  for (const file of files) {
    if (file.baseOffset < end.segmentBase) continue;
    const isFirst = file.baseOffset === end.segmentBase && scanned.length === 0;
    if (!isFirst && file.baseOffset !== end.offset) {
      reason ??= `the segment at offset ${file.baseOffset} does not continue the log, which ends at ${end.offset}`;
      break;
    }
    if (!isFirst) end = { offset: end.offset, segmentBase: file.baseOffset, position: 0 };
    const range = {
      from: end.position,
      to: file.bytes,
      nextOffset: end.offset,
      epoch: end.offset === 0 ? -1 : (epochAt(epochs, offset(end.offset - 1)) ?? -1),
      checkCrc: true,
      stopAtUnreadable: true,
    };
    scanned.push(file);
    const lease = await context.handles.lease(file.path, 'write');
    try {
      const flushedTo = bytesBelow(file, known.checkpointEnd);
      const reader = new RewritingReader(lease.handle, flushedTo);
      const result = await scanSegment(reader, range, ({ header, position }) => {
        epochs = addEpoch(epochs, header.leaderEpoch, header.baseOffset);
        lastBatch = { offset: header.baseOffset, segmentBase: file.baseOffset, position };
        return 'continue';
      });
      await reader.settled();
      bytesScanned += result.position - range.from;
      const reached = offset(result.nextOffset ?? end.offset);
      const scanEnd = { offset: reached, segmentBase: file.baseOffset, position: result.position };
      const isMisplaced = end.offset === 0 && (await isFromOtherLog(lease.handle, files, scanEnd));
      reason = isMisplaced ? 'the first batches have the offsets of later ones' : result.reason;
      if (isMisplaced) epochs = epochs.filter((entry) => entry.startOffset === 0);
      else end = scanEnd;
    } finally {
      lease.release();
    }
    if (reason !== undefined) break;
  }
  const all = { start: from.checkpointEnd, end, epochs, bytesScanned, scanned, reason };
  const tail = withoutUnknownEpoch(all, lastBatch, known);
  // An epoch whose leader wrote nothing appears only in the metadata.
  const empty = from.epochs.filter(({ startOffset }) => startOffset === tail.end.offset);
  return { ...tail, epochs: withLaterEpochs(tail.epochs, empty) };
}

/**
 * No checksum covers a batch's epoch, and only the next batch would contradict a raised one. So a last
 * batch counts as invalid if it is alone in an epoch that was not saved. Version 0.1.0 saved epochs
 * later, but acknowledged no batch before it had saved the verified epoch (rule elections-compare-logs).
 */
function withoutUnknownEpoch(
  tail: TailScan,
  lastBatch: LogPosition | undefined,
  { epochs: saved, verifiedEpoch }: LogMetadata,
): TailScan {
  const last = tail.epochs.at(-1);
  const isAlone = last?.startOffset === lastBatch?.offset;
  if (last === undefined || lastBatch === undefined || !isAlone || saved.length === 0) return tail;
  if (last.epoch === verifiedEpoch || saved.some(({ epoch }) => epoch === last.epoch)) return tail;
  const reason = `the last batch has the unknown leader epoch ${last.epoch}`;
  return { ...tail, end: lastBatch, uncutEnd: tail.end, epochs: tail.epochs.slice(0, -1), reason };
}

/**
 * Whether a log's first batches, up to `end`, are a misplaced block. All logs begin at offset 0, so the
 * first block of another one is valid here. It shows only if later batches claim the same offsets.
 */
async function isFromOtherLog(
  handle: FileHandle,
  [first, second]: readonly SegmentFile[],
  end: LogPosition,
): Promise<boolean> {
  if (end.offset === 0 || end.position > diskBlockBytes) return false;
  if (end.offset > (second?.baseOffset ?? Infinity)) return true;
  const found = await findValidBatch(zeroIfUnreadable(handle), {
    from: end.position + 1,
    to: first?.bytes ?? 0,
    belongs: ({ baseOffset }) => baseOffset > 0,
  });
  return typeof found === 'object' && found.header.baseOffset <= end.offset;
}

/**
 * Continues a scan that ended at damage, up to the last intact batch. Returns undefined if there is
 * none whose epoch is known, since other replicas' batches could then not be verified.
 */
async function scanPastDamage(
  context: LogContext,
  log: Pick<RecoveryOutcome, 'key' | 'known' | 'files'> & { readonly input: RecoveryInput },
  first: TailScan,
  mayHaveEnd: boolean,
): Promise<RecoveryOutcome | undefined> {
  const { known, files, input } = log;
  const at = Math.min(first.end.offset, known.damage?.at ?? Infinity);
  let longest: Pick<RecoveryOutcome, 'tail' | 'verdict'> | undefined;
  for (let tail = first; ;) {
    const epochs = withLaterEpochs(tail.epochs, known.epochs);
    const checkpointEnd = await findBatchAfter(context, files, tail.end, epochs);
    if (checkpointEnd === undefined) break;
    const rest = await scan(context, { ...known, checkpointEnd, epochs }, files, known);
    if (rest.end.offset === checkpointEnd.offset) break;
    const scanned = [...new Set([...tail.scanned, ...rest.scanned])];
    const bytesScanned = tail.bytesScanned + rest.bytesScanned;
    const longer = { ...rest, start: first.start, scanned, bytesScanned };
    const verdict = await classifyLogEnd(context, {
      input,
      tail: longer,
      files,
      isKnownGood: true,
    });
    // A short run amid invalid bytes may be a misplaced block, whose offsets would hide later batches.
    const isCredible = rest.reason === undefined || rest.bytesScanned > diskBlockBytes;
    if (isCredible || verdict !== 'damaged') longest = { tail: longer, verdict };
    if (isCredible && verdict !== 'damaged') break;
    tail = isCredible
      ? longer
      : { ...tail, scanned, end: { ...rest.end, offset: tail.end.offset } };
  }
  if (longest === undefined) return undefined;
  const { tail, verdict } = longest;
  const message =
    'Recovery found corruption in a log; looking for an intact copy of the affected records.';
  context.logger.error('log-damaged', message, { ...log.key, at, reason: first.reason });
  const damage = { at: offset(at), logEndBefore: tail.end.offset };
  const isComplete =
    tail.end.offset >= Math.max(known.verifiedEnd ?? 0, known.checkpointEnd.offset);
  const outcome = { ...log, tail, fallbackReason: 'the log may have lost its end' };
  if (mayHaveEnd && isComplete && verdict !== 'damaged' && !mayLackRecords(known, false))
    return { ...outcome, known: { ...known, damage: { ...damage, isRepairable: true } }, verdict };
  const kept = isComplete ? known : capVerifiedEpoch(known, tail.epochs);
  return { ...outcome, known: { ...kept, damage }, verdict: 'damaged' };
}

/** A scan that skips the segment of the checkpoint end, because that file is short or missing. */
function beforeCheckpointSegment({ checkpointEnd, epochs }: LogMetadata): TailScan {
  const end = { ...checkpointEnd, offset: checkpointEnd.segmentBase };
  const reason = 'a segment file is shorter than what was stored';
  return { start: end, end, epochs, bytesScanned: 0, scanned: [], reason };
}

function withLaterEpochs(scanned: EpochHistory, saved: EpochHistory): EpochHistory {
  const last = scanned.at(-1)?.epoch ?? -1;
  return [...scanned, ...saved.filter(({ epoch }) => epoch > last)];
}

/** Finds the next valid batch that has a later offset than `end`, and the epoch that the history has for it. */
async function findBatchAfter(
  { handles }: LogContext,
  files: readonly SegmentFile[],
  end: LogPosition,
  epochs: EpochHistory,
): Promise<LogPosition | undefined> {
  for (const [index, file] of files.entries()) {
    if (file.baseOffset < end.segmentBase) continue;
    const belongs = ({ baseOffset, lastOffset, leaderEpoch }: BatchHeader): boolean =>
      baseOffset > end.offset &&
      baseOffset >= file.baseOffset &&
      lastOffset < (files[index + 1]?.baseOffset ?? end.offset + 2 ** 31) &&
      epochAt(epochs, baseOffset) === leaderEpoch;
    // A batch right at the end continues no offset, so its own is wrong.
    const from = file.baseOffset === end.segmentBase ? end.position + 1 : 0;
    const lease = await handles.lease(file.path, 'write');
    const search = findValidBatch(zeroIfUnreadable(lease.handle), {
      from,
      to: file.bytes,
      belongs,
    });
    const found = await search.finally(() => lease.release());
    if (found === 'undecided') break;
    if (found !== 'none')
      return {
        offset: found.header.baseOffset,
        segmentBase: file.baseOffset,
        position: found.position,
      };
  }
  return undefined;
}

function addEpoch(epochs: EpochHistory, epoch: number, baseOffset: Offset): EpochHistory {
  const last = epochs.at(-1);
  const isKnown = last !== undefined && (last.epoch === epoch || last.startOffset < baseOffset);
  if (isKnown && last.epoch >= epoch) return epochs;
  return beginEpoch(epochs, leaderEpoch(epoch), baseOffset);
}

interface RecoveryOutcome {
  readonly key: TopicIdPartition;
  readonly known: LogMetadata;
  /** All of the log's files. Scanning does not change their sizes. */
  readonly files: SegmentFile[];
  readonly tail: TailScan;
  readonly verdict: TailVerdict;
  readonly fallbackReason: string | undefined;
}

/** Logs a truncation before it is made. After a crash in between, the next recovery finds no trace. */
function warnOfTruncation(
  { logger }: LogContext,
  { key, files, tail, verdict, fallbackReason }: RecoveryOutcome,
  keptPaths: readonly string[],
): void {
  logger.warn('log-tail-truncated', 'Recovery is truncating a log to its last valid batch.', {
    log: logName(key),
    verdict,
    logEndOffset: tail.end.offset,
    bytesTruncated: files.reduce((sum, file) => sum + file.bytes - bytesBelow(file, tail.end), 0),
    reason: tail.reason ?? fallbackReason,
    keptPaths,
  });
}

/** Copies any corrupt bytes, truncates and flushes the files, and commits the new metadata. */
async function commitRecovery(
  context: LogContext,
  logFolder: LogFolder,
  outcome: RecoveryOutcome,
): Promise<RecoveryReport> {
  const { key, known, files: before, tail, verdict } = outcome;
  const kept = { keptPath: context.keptPath, name: `${logName(key)}-${context.clock.wall()}` };
  const keptPaths = verdict === 'damaged' ? await keepCopyFrom(logFolder, tail.end, kept) : [];
  if (verdict !== 'whole') warnOfTruncation(context, outcome, keptPaths);
  // Corruption that the scan has not covered is still on disk, and only its marker gets it repaired.
  const earlier =
    known.damage !== undefined && known.damage.at < tail.end.offset ? known.damage : undefined;
  const damage: LogMetadata['damage'] =
    verdict === 'damaged'
      ? {
          at: earlier?.at ?? tail.end.offset,
          logEndBefore: earlier?.logEndBefore ?? known.checkpointEnd.offset,
        }
      : known.damage;
  // Corrupt metadata is evidence of damage in itself, and a replacement would lack a journal fence.
  const isMetadataIntact = context.store.metadata(key) !== 'damaged';
  if (verdict === 'damaged' && isMetadataIntact) {
    // Truncation destroys the evidence, so record the damage first in case of another crash.
    const marked = new LogChanges().metadata(key, { ...known, damage });
    await context.store.commit(marked.markActive(key));
  }
  // The scanned bytes may exist only in the page cache. Flush them before they count as stored.
  for (const file of tail.scanned) await syncFile(context, file);
  const logStartOffset =
    tail.end.offset < known.logStartOffset ? tail.end.offset : known.logStartOffset;
  const highWatermark =
    tail.end.offset < known.highWatermark ? tail.end.offset : known.highWatermark;
  const removeTo = context.store.removableTo(key, logStartOffset, highWatermark);
  const remaining = await trimFiles(logFolder, { removeTo, end: tail.end }, before);
  // Sync even an empty folder: the process that deleted its last file may not have done so.
  if (before.length > 0 || (await context.fs.stat(logFolder.folder)) !== undefined) {
    await context.fs.syncDirectory(logFolder.folder);
    await context.folders.flush();
  }

  const snapshot = await rebuildState(context, { key, known, tail, files: remaining });
  // Keep the old fence. A later startup may find fewer blocks and resume at a lower sequence.
  const metadata: LogMetadata = {
    ...known,
    logStartOffset,
    highWatermark,
    checkpointEnd: tail.end,
    verifiedEnd: undefined,
    isTruncating: false,
    bytes: sumBytes(remaining),
    epochs: tail.epochs,
    damage,
    reliedOnPageCache: known.flushMode === 'os',
    hasTransactions:
      known.hasTransactions || snapshot?.transactions !== undefined || snapshot === undefined,
  };
  const changes = new LogChanges().truncateProducers(key, tail.end.offset);
  context.store.truncateCleanerCheckpoint(changes, key, tail.end.offset);
  changes.segmentSizes(key, { from: tail.end.segmentBase });
  if (snapshot !== undefined) changes.producers(key, snapshot, 0);
  changes.metadata(key, metadata).markIdle(key);
  await context.store.commit(changes);
  return {
    key,
    verdict,
    logEndOffset: tail.end.offset,
    bytesScanned: tail.bytesScanned,
    bytesTruncated: sumBytes(before) - sumBytes(remaining),
    reason: tail.reason ?? outcome.fallbackReason,
    keptPaths,
  };
}

/**
 * Replays producer state, and indexes the scanned range, where followers and consumers resume.
 * Returns undefined if older corruption hides the state of the log's transactions. The log's first
 * use then runs into it again, and has the replica repaired.
 */
async function rebuildState(
  context: LogContext,
  {
    key,
    known,
    tail: { start, end },
    files,
  }: Pick<RecoveryOutcome, 'key' | 'known' | 'tail' | 'files'>,
): Promise<ProducerSnapshot | undefined> {
  await context.indexes.remove(key, start.segmentBase);
  if ((known.damage?.at ?? Infinity) < end.offset) return undefined;
  const segments = await SegmentSet.load(segmentContext(context, key), files, end);
  await segments.indexFrom(start);
  segments.saveActiveIndex();
  const request = {
    key,
    segments,
    config: defaultLogConfig,
    end: end.offset,
    hasTransactions: known.hasTransactions,
    failIfUnreadable: true,
  };
  const producers = await replayProducers(context, request).catch(ignoreDamagedLog);
  producers?.transactions?.onHighWatermark(known.highWatermark);
  return producers?.snapshot(end.offset);
}

/** Recovered bytes may be only in the page cache, and must be flushed to count as stored. */
async function syncFile(context: LogContext, file: SegmentFile): Promise<void> {
  const lease = await context.handles.lease(file.path, 'write');
  try {
    await lease.handle.sync();
  } finally {
    lease.release();
  }
}

function reachesCheckpointEnd(files: readonly SegmentFile[], metadata: LogMetadata): boolean {
  if (files.length === 0) return !hasBytes(metadata);
  const { checkpointEnd: end } = metadata;
  const file = files.find(({ baseOffset }) => baseOffset === end.segmentBase);
  if (file === undefined) return end.position === 0;
  return file.bytes >= end.position;
}

/**
 * Moves the checkpoint end to the oldest file, so that everything is verified. If the oldest files
 * are missing, the rest is discarded too: silently raising the log start offset instead would make
 * the followers delete the same records.
 */
function rewindToOldestFile(known: LogMetadata, files: readonly SegmentFile[]): LogMetadata {
  const oldest = files[0]?.baseOffset ?? known.logStartOffset;
  const base = oldest < known.logStartOffset ? oldest : known.logStartOffset;
  return {
    ...known,
    checkpointEnd: { offset: base, segmentBase: base, position: 0 },
    epochs: [],
  };
}

/**
 * Lowers the verified epoch to the last one that the remaining files reach. Otherwise an election
 * among damaged replicas could prefer this log to a longer one.
 */
function capVerifiedEpoch(from: LogMetadata, epochs: EpochHistory): LogMetadata {
  const reached = epochs.at(-1)?.epoch ?? -1;
  return { ...from, verifiedEpoch: Math.min(from.verifiedEpoch, reached) };
}

/** Rewritten data is flushed in increments of this size, concurrently with the scan. */
const rewriteFlushBytes = 32 * 1024 * 1024;

/**
 * Reads a segment for recovery, writing back exactly the bytes that it reads.
 *
 * After a failed fsync, the kernel keeps serving pages that it will never write, and reports
 * success to the next process (rule failed-flush-is-fatal). Rewriting makes them dirty again. This is always done,
 * because a failing disk may not have recorded that it failed.
 */
class RewritingReader implements Pick<FileHandle, 'read'> {
  readonly #file: FileHandle;
  #writtenTo: number;
  #unflushedBytes = 0;
  #flushing: Promise<void> = Promise.resolve();

  /** Bytes below `flushedTo` are only read. */
  constructor(file: FileHandle, flushedTo: number) {
    this.#file = file;
    this.#writtenTo = flushedTo;
  }

  async read(target: Uint8Array, position: number): Promise<number> {
    const count = await this.#file.read(target, position);
    const from = Math.max(position, this.#writtenTo);
    const end = position + count;
    if (from >= end) return count;
    await writeAll(this.#file, [target.subarray(from - position, count)], from);
    this.#writtenTo = end;
    this.#unflushedBytes += end - from;
    if (this.#unflushedBytes >= rewriteFlushBytes) await this.#flushStored();
    return count;
  }

  /** Waits for the flush in flight. The caller must flush whatever was written after it started. */
  settled(): Promise<void> {
    return this.#flushing;
  }

  async #flushStored(): Promise<void> {
    await this.#flushing;
    this.#unflushedBytes = 0;
    this.#flushing = this.#file.sync();
    // The next `await` of this promise reports the error.
    this.#flushing.catch(() => undefined);
  }
}
