/**
 * `highwater log verify`: a read-only check of a stopped node's logs. Verifies each batch's
 * framing, checksum, offset and epoch, and that the metadata and indexes match the files.
 */

import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { epochAt } from '../core/epoch-history.ts';
import { decodeLogKey, logKeyBytes, logName } from '../log-key.ts';
import type { LogMetadata } from '../log-metadata.ts';
import { mayContainValidBatch } from '../recovery/tail-verdict.ts';
import { listSegmentFiles, type SegmentFile } from '../segment/segment-files.ts';
import { type OfflineDirectory, strayLogs } from './offline-directory.ts';
import { damagedOffsets, type ScanStep, scanPastDamage } from './scan-past-damage.ts';

/** A torn tail is not reported as a problem, because the next startup truncates it. */
export interface LogProblem {
  readonly log: string;
  readonly file: string | undefined;
  readonly position: number | undefined;
  /** The offsets that cannot be read, if the problem is a damaged range. */
  readonly offsets?: string | undefined;
  readonly reason: string;
}

export interface VerifyReport {
  readonly logs: number;
  readonly batches: number;
  readonly bytes: number;
  /** The logs that end in a torn write. */
  readonly torn: readonly string[];
  readonly faults: readonly LogProblem[];
}

export interface VerifyOptions {
  /** All logs if absent. */
  readonly keys?: Iterable<TopicIdPartition>;
  /** Called after each segment with the report so far. */
  readonly onProgress?: (report: VerifyReport) => void;
  /** Stops after the current segment and returns a partial report. */
  readonly signal?: AbortSignal;
}

export async function verifyLogs(
  directory: OfflineDirectory,
  { keys, onProgress = () => undefined, signal }: VerifyOptions = {},
): Promise<VerifyReport> {
  const state: VerifyState = {
    logs: 0,
    batches: 0,
    bytes: 0,
    torn: [],
    faults: [],
    onProgress,
    signal,
  };
  for (const { table, prefix } of keys === undefined ? directory.damagedRows() : []) {
    const log = prefix.length === logKeyBytes ? logName(decodeLogKey(prefix)) : '';
    const reason = `rows of the table ${table} fail their checksum`;
    state.faults.push({
      log,
      file: `${directory.path}/meta/data.mdb`,
      position: undefined,
      reason,
    });
  }
  const active = new Set(directory.store.activeKeys().map(logName));
  for (const key of keys ?? [...directory.store.keys(), ...(await strayLogs(directory))]) {
    if (signal?.aborted === true) break;
    state.logs++;
    await verifyLog(directory, state, { key, isActive: active.has(logName(key)) });
  }
  return state;
}

interface VerifyState {
  logs: number;
  batches: number;
  bytes: number;
  readonly torn: string[];
  readonly faults: LogProblem[];
  onProgress(report: VerifyReport): void;
  readonly signal: AbortSignal | undefined;
}

async function verifyLog(
  directory: OfflineDirectory,
  state: VerifyState,
  log: { readonly key: TopicIdPartition; readonly isActive: boolean },
): Promise<void> {
  const name = logName(log.key);
  const addProblem = (reason: string, file?: string, position?: number, offsets?: string): void => {
    state.faults.push({ log: name, file, position, offsets, reason });
  };
  const metadata = directory.store.metadata(log.key);
  if (metadata === undefined)
    return addProblem('the log folder has no metadata, so its replica will be suspect');
  if (metadata === 'damaged') return addProblem('the log metadata is corrupt');
  if (metadata.damage !== undefined)
    addProblem(`marked as damaged at offset ${metadata.damage.at} and not yet re-replicated`);
  if (log.isActive && directory.redo?.isDamaged === true)
    addProblem('the flush journal is damaged, so stored records of this log may be missing');

  const files = await listSegmentFiles(directory.fs, `${directory.path}/logs/${name}`);
  const [first] = files;
  if (first !== undefined && first.baseOffset > metadata.logStartOffset)
    addProblem('the preceding segment is missing', first.path, 0);
  const stored = directory.redo?.storedTo.get(name) ?? metadata.checkpointEnd;
  let next: number | undefined;
  let epoch = -1;
  for (const [at, file] of files.entries()) {
    if (state.signal?.aborted === true) return;
    if (next !== undefined && file.baseOffset !== next) {
      addProblem(`the segment does not start at the expected offset ${next}`, file.path, 0);
    }
    const check = { key: log.key, file, metadata, epoch, state, addProblem };
    for await (const end of verifySegment(directory, check)) {
      ({ nextOffset: next, epoch } = end);
      if (end.kind !== 'bad') continue;
      const isAbove = file.baseOffset === stored.segmentBase && end.position >= stored.position;
      const isTail = at === files.length - 1 && (isAbove || file.baseOffset > stored.segmentBase);
      const rest = { from: end.position, above: next };
      if (isTail && !(log.isActive && (await mayContainValidBatch(directory, file, rest)))) {
        state.torn.push(name);
        break;
      }
      const isDeleted = (end.next?.header.baseOffset ?? Infinity) <= metadata.logStartOffset;
      const reason = `${end.reason ?? 'invalid batch'}${isDeleted ? ', in records that were deleted' : ''}`;
      addProblem(reason, file.path, end.position, damagedOffsets(end));
    }
    state.onProgress(state);
  }
  const end = metadata.checkpointEnd.offset;
  if ((next ?? metadata.logStartOffset) < end)
    addProblem(
      `the log ends at offset ${next ?? metadata.logStartOffset}, but its checkpoint says that it reached offset ${end}`,
    );
}

interface SegmentCheck {
  readonly key: TopicIdPartition;
  readonly file: SegmentFile;
  readonly metadata: LogMetadata;
  readonly epoch: number;
  readonly state: VerifyState;
  addProblem(reason: string, file?: string, position?: number): void;
}

async function* verifySegment(
  directory: OfflineDirectory,
  check: SegmentCheck,
): AsyncGenerator<ScanStep> {
  const { key, file, metadata, state } = check;
  const indexed = new Map<number, number>();
  const segment = { baseOffset: file.baseOffset, bytes: file.bytes };
  // After an unclean shutdown, the next startup discards the indexes anyway.
  const index = directory.redo === undefined ? directory.indexes.load(key, segment) : undefined;
  const entries = index?.snapshot().entries ?? [];
  for (let at = 0; at < entries.length; at += 3)
    indexed.set(entries[at + 1] ?? 0, entries[at] ?? 0);

  const scanned = { ...file, previousEpoch: check.epoch };
  const steps = scanPastDamage(directory.handles, scanned, ({ header, position }) => {
    state.batches++;
    state.bytes += header.byteLength;
    const isRetained = header.baseOffset >= metadata.logStartOffset;
    const isCheckpointed = isRetained && header.baseOffset < metadata.checkpointEnd.offset;
    const known = epochAt(metadata.epochs, offset(header.baseOffset));
    if (isCheckpointed && known !== header.leaderEpoch) {
      const reason = `leader epoch ${header.leaderEpoch} does not match the epoch history, which has ${String(known)}`;
      check.addProblem(reason, file.path, position);
    }
    if (indexed.get(position) === header.baseOffset) indexed.delete(position);
    return 'continue';
  });
  for await (const step of steps) {
    yield step;
    // Entries that point into a damaged range are not a problem of their own.
    for (const position of step.kind === 'bad' ? indexed.keys() : [])
      if (position >= step.position && position < (step.next?.position ?? Infinity))
        indexed.delete(position);
  }
  for (const position of indexed.keys())
    check.addProblem('an index entry does not point to the start of a batch', file.path, position);
}
