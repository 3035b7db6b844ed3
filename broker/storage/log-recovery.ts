/**
 * Finds the end of a log after a crash: from the recovery point on every batch is checked, a torn
 * tail is cut, damage is told apart from it, kept aside and reported (rules B4.15, B5.5). Epoch
 * history and producer state follow from the batches.
 *
 * When it resolves, files and record agree and are durable, and the log counts as idle.
 */
import { leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import { finishSwaps } from './cleaner/segment-swap.ts';
import { beginEpoch, type EpochHistory, epochAt } from './core/epoch-history.ts';
import type { ProducerSnapshot } from './core/producer-state.ts';
import type { TailVerdict } from './core/tail-verdict.ts';
import { type LogIdentity, placeIn } from './load-segments.ts';
import { defaultLogConfig } from './log-config.ts';
import type { LogContext } from './log-context.ts';
import { keepCopyFrom, type LogFolder, trimFiles } from './log-files.ts';
import { type LogKey, logName } from './log-key.ts';
import { bytesBelow } from './log-places.ts';
import { type LogMetadata, newLogMetadata } from './log-record.ts';
import { LogChanges, removableTo, truncateCleanerCheckpoint } from './log-store.ts';
import { replayProducers } from './producer-replay.ts';
import { fromOldest, reaches, shortened } from './recovery-start.ts';
import { classifyLogEnd, type RecoveryInput, type TailScan } from './recovery-verdict.ts';
import { RewrittenFile } from './rewritten-file.ts';
import { listSegmentFiles, type SegmentFile } from './segment-files.ts';
import { ignoreUnreadable, scanSegment } from './segment-scan.ts';
import { SegmentSet } from './segment-set.ts';

/** What recovery did to one log. */
export interface RecoveryReport {
  readonly key: LogKey;
  readonly verdict: TailVerdict;
  readonly logEndOffset: Offset;
  /** Bytes that were read and checked. */
  readonly bytesScanned: number;
  /** Bytes that were cut. */
  readonly bytesTruncated: number;
  /** Why the first bad bytes were bad. */
  readonly reason: string | undefined;
  /** Copies of the cut bytes, where they were damage. */
  readonly keptPaths: readonly string[];
}

/** Recovers one log. */
export async function recoverLog(
  context: LogContext,
  key: LogKey,
  input: RecoveryInput,
): Promise<RecoveryReport> {
  const stored = input.record;
  const folder = `${context.logsPath}/${logName(key)}`;
  const { fs } = context;
  const place: LogFolder = { fs, handles: context.handles, folder };
  const files = await finishSwaps(place);
  const known =
    stored === 'damaged' ? newLogMetadata(files[0]?.baseOffset ?? offset(0), 'ack', 0) : stored;

  if (known.isTruncating && !input.hadMissingFiles && context.rules.finishesCut) {
    // The decision was durable before the files were touched: all that is left is to carry it out.
    const removeTo = removableTo(context.store, { ...known, key });
    const left = await trimFiles(place, { removeTo, end: known.recoveryPoint }, files);
    const found = await scan(context, known, left, known);
    const whole = { verdict: 'whole', suspicion: undefined } as const;
    return finish(context, place, { key, known, files: left, found, ...whole });
  }
  const isReachable = stored !== 'damaged' && !input.hadMissingFiles && reaches(files, known);
  const from = isReachable ? known : fromOldest(known, files);
  const found = await scan(context, from, files, known);
  const lostVerified =
    context.rules.checksVerifiedEnd && found.end.offset < (known.verifiedEnd ?? 0);
  const isComplete = isReachable && !lostVerified;
  const isKnownGood = isComplete && !input.isJournalDamaged;
  const verdict = await classifyLogEnd(context, { input, found, files, isKnownGood });
  const suspicion = isComplete
    ? input.isJournalDamaged
      ? 'the journal is damaged'
      : undefined
    : 'the files end below what the record says was stored';
  const kept = isComplete ? known : shortened(from, found.epochs);
  const outcome = { key, known: kept, files, found, verdict, suspicion };
  return finish(context, place, outcome).catch(async (error: unknown) => {
    // The disk cannot read a place below what was checked: the good part ends there.
    ignoreUnreadable(error);
    const filesLeft = await listSegmentFiles(fs, folder);
    const left = await scan(context, fromOldest(known, files), filesLeft, known);
    if (left.reason === undefined) throw error;
    const shorter = { known: shortened(known, left.epochs), files: filesLeft, found: left };
    return finish(context, place, { ...outcome, ...shorter, verdict: 'damaged' });
  });
}

/** Checks what lies behind the recovery point of `from`, and writes again what lies behind that of `known`. */
async function scan(
  context: LogContext,
  from: LogMetadata,
  files: readonly SegmentFile[],
  known: LogMetadata,
): Promise<TailScan> {
  let end = from.recoveryPoint;
  let epochs: EpochHistory = from.epochs.filter((entry) => entry.startOffset <= end.offset);
  let bytesScanned = 0;
  let reason: string | undefined;
  const scanned: SegmentFile[] = [];
  for (const file of files) {
    if (file.baseOffset < end.segmentBase) continue;
    const isFirst = file.baseOffset === end.segmentBase && scanned.length === 0;
    if (!isFirst && file.baseOffset !== end.offset) {
      reason ??= `the segment at ${file.baseOffset} does not follow offset ${end.offset}`;
      break;
    }
    if (!isFirst) end = { offset: end.offset, segmentBase: file.baseOffset, position: 0 };
    const range = {
      from: end.position,
      to: file.bytes,
      nextOffset: end.offset,
      epoch: end.offset === 0 ? -1 : (epochAt(epochs, offset(end.offset - 1)) ?? -1),
      checkCrc: context.rules.recoversFromPoint || file === files.at(-1),
      stopAtUnreadable: true,
    };
    scanned.push(file);
    const lease = await context.handles.lease(file.path, 'write');
    try {
      const flushedTo = context.rules.rewritesRecovered
        ? bytesBelow(file, known.recoveryPoint)
        : file.bytes;
      const rewritten = new RewrittenFile(lease.handle, flushedTo);
      const result = await scanSegment(rewritten, range, ({ header }) => {
        epochs = withBatch(epochs, header.leaderEpoch, header.baseOffset);
        return 'continue';
      });
      await rewritten.settled();
      bytesScanned += result.position - range.from;
      const reached = offset(result.nextOffset ?? end.offset);
      end = { offset: reached, segmentBase: file.baseOffset, position: result.position };
      reason = result.reason;
    } finally {
      lease.release();
    }
    if (reason !== undefined) break;
  }
  // Epochs that began where a leader was elected and wrote nothing are known from the record only.
  for (const entry of from.epochs) {
    const last = epochs.at(-1);
    if (entry.startOffset === end.offset && (last === undefined || entry.epoch > last.epoch)) {
      epochs = [...epochs, entry];
    }
  }
  return { start: from.recoveryPoint, end, epochs, bytesScanned, scanned, reason };
}

function withBatch(epochs: EpochHistory, epoch: number, baseOffset: Offset): EpochHistory {
  const last = epochs.at(-1);
  const isKnown = last !== undefined && (last.epoch === epoch || last.startOffset < baseOffset);
  if (isKnown && last.epoch >= epoch) return epochs;
  return beginEpoch(epochs, leaderEpoch(epoch), baseOffset);
}

/** Keeps what is damaged, cuts, flushes, and commits what the log is now. */
async function finish(
  context: LogContext,
  place: LogFolder,
  outcome: {
    readonly key: LogKey;
    readonly known: LogMetadata;
    /** All that the folder holds: a scan changes the length of none. */
    readonly files: SegmentFile[];
    readonly found: TailScan;
    readonly verdict: TailVerdict;
    readonly suspicion: string | undefined;
  },
): Promise<RecoveryReport> {
  const { key, known, files: before, found, verdict } = outcome;
  const kept = { keptPath: context.keptPath, name: `${logName(key)}-${context.clock.wall()}` };
  const keptPaths = verdict === 'damaged' ? await keepCopyFrom(place, found.end, kept) : [];
  // Bad bytes below what was checked are still there, and only their mark has them cut.
  const holdsDamage = known.damage !== undefined && known.damage.at < found.start.offset;
  const damage =
    verdict === 'damaged' && !holdsDamage
      ? { at: found.end.offset, logEndBefore: known.recoveryPoint.offset }
      : known.damage;
  // A bad record tells of the damage by itself, and one in its place would have no fence against the journal.
  const hasRecord = context.store.metadata(key) !== 'damaged';
  if (verdict === 'damaged' && hasRecord && context.rules.marksDamageFirst) {
    // What is cut can be found bad no more: a start after a crash in between has to know of it.
    const marked = new LogChanges().metadata(key, { ...known, damage });
    await context.store.commit(marked.markActive(key));
  }
  for (const file of found.scanned) {
    if (context.rules.flushesRecovered) await syncFile(context, file);
  }
  const logStartOffset =
    found.end.offset < known.logStartOffset ? found.end.offset : known.logStartOffset;
  const highWatermark =
    found.end.offset < known.highWatermark ? found.end.offset : known.highWatermark;
  const removeTo = removableTo(context.store, { key, logStartOffset, highWatermark });
  const left = await trimFiles(place, { removeTo, end: found.end }, before);
  // Also an empty one: the process that removed its last file may have died before it flushed that.
  if (before.length > 0 || (await context.fs.stat(place.folder)) !== undefined) {
    await context.fs.syncDirectory(place.folder);
    await context.folders.flush();
  }

  // No new fence: a start after this one may find a block less, and give a lower sequence to the next.
  const record: LogMetadata = {
    ...known,
    logStartOffset,
    highWatermark,
    recoveryPoint: found.end,
    verifiedEnd: undefined,
    isTruncating: false,
    bytes: bytesOf(left),
    epochs: found.epochs,
    damage,
    reliedOnPageCache: known.flushMode === 'os',
  };
  const snapshot = await replayEnd(context, { key, folder: place.folder }, found, left);
  const changes = new LogChanges().truncateProducers(key, found.end.offset);
  truncateCleanerCheckpoint(changes, context.store, { key, end: found.end.offset });
  changes.producers(key, snapshot, 0).metadata(key, record).markIdle(key);
  await context.store.commit(changes);
  return {
    key,
    verdict,
    logEndOffset: found.end.offset,
    bytesScanned: found.bytesScanned,
    bytesTruncated: bytesOf(before) - bytesOf(left),
    reason: found.reason ?? outcome.suspicion,
    keptPaths,
  };
}

/** The producers of the segments that are left. What was scanned gets an index: replicas and readers go on there. */
async function replayEnd(
  context: LogContext,
  log: LogIdentity,
  { start, end }: TailScan,
  files: readonly SegmentFile[],
): Promise<ProducerSnapshot> {
  await context.indexes.remove(log.key, start.segmentBase);
  const segments = await SegmentSet.load(placeIn(context, log), files, end);
  await segments.indexFrom(start);
  segments.saveActiveIndex();
  const whole = { config: defaultLogConfig, end: end.offset, failIfUnreadable: true };
  const request = { key: log.key, segments, ...whole };
  return (await replayProducers(context, request)).snapshot(end.offset);
}

function bytesOf(files: readonly SegmentFile[]): number {
  return files.reduce((sum, file) => sum + file.bytes, 0);
}

/** The bytes may be in the page cache only: before they are promised again they are flushed. */
async function syncFile(context: LogContext, file: SegmentFile): Promise<void> {
  const lease = await context.handles.lease(file.path, 'write');
  try {
    await lease.handle.sync();
  } finally {
    lease.release();
  }
}
