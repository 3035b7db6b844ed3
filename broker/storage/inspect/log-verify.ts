/**
 * `highwater log verify`: every batch of a stopped node's logs is checked: form, checksum, order of
 * offsets and epochs, and that records and indexes agree with the files. Nothing is changed.
 */

import { offset } from '../../../proto/model/offset.ts';
import { epochAt } from '../core/epoch-history.ts';
import { type LogKey, logName } from '../log-key.ts';
import type { LogMetadata } from '../log-record.ts';
import { mayContainValidBatch } from '../recovery-verdict.ts';
import { listSegmentFiles, type SegmentFile } from '../segment-files.ts';
import { type ScanResult, scanFile } from '../segment-scan.ts';
import { type OfflineDirectory, strayLogs } from './stopped-directory.ts';

/** What is wrong with a log, where. A torn tail is no fault: the next start cuts it. */
export interface LogProblem {
  readonly log: string;
  readonly file: string | undefined;
  readonly position: number | undefined;
  readonly reason: string;
}

/** What was found. */
export interface VerifyReport {
  readonly logs: number;
  readonly batches: number;
  readonly bytes: number;
  /** Logs whose last bytes the next start will cut. */
  readonly torn: readonly string[];
  readonly faults: readonly LogProblem[];
}

export interface VerifyOptions {
  /** All logs if absent. */
  readonly keys?: Iterable<LogKey>;
  /** Called after each segment with what it has come to. */
  readonly onProgress?: (sofar: VerifyReport) => void;
  /** Ends it after the segment that is being read; what was found until then is the report. */
  readonly signal?: AbortSignal;
}

/** Checks the logs one after the other. */
export async function verifyLogs(
  directory: OfflineDirectory,
  { keys, onProgress: tell = () => undefined, signal }: VerifyOptions = {},
): Promise<VerifyReport> {
  const sheet: Sheet = { logs: 0, batches: 0, bytes: 0, torn: [], faults: [], tell, signal };
  const active = new Set(directory.store.activeKeys().map(logName));
  for (const key of keys ?? [...directory.store.keys(), ...(await strayLogs(directory))]) {
    if (signal?.aborted === true) break;
    sheet.logs++;
    await verifyLog(directory, sheet, { key, isActive: active.has(logName(key)) });
  }
  return sheet;
}

interface Sheet {
  logs: number;
  batches: number;
  bytes: number;
  readonly torn: string[];
  readonly faults: LogProblem[];
  tell(sofar: VerifyReport): void;
  readonly signal: AbortSignal | undefined;
}

async function verifyLog(
  directory: OfflineDirectory,
  sheet: Sheet,
  log: { readonly key: LogKey; readonly isActive: boolean },
): Promise<void> {
  const name = logName(log.key);
  const fault = (reason: string, file?: string, position?: number): void => {
    sheet.faults.push({ log: name, file, position, reason });
  };
  const record = directory.store.metadata(log.key);
  if (record === undefined) return fault('no record knows it: the next start leaves it aside');
  if (record === 'damaged') return fault('its record is unreadable');
  if (record.damage !== undefined) fault(`damaged at offset ${record.damage.at}, not yet refilled`);
  if (log.isActive && directory.redo?.isDamaged === true)
    fault('the journal is damaged: what it had stored of this log may be missing');

  const files = await listSegmentFiles(directory.fs, `${directory.path}/logs/${name}`);
  const [first] = files;
  if (first !== undefined && first.baseOffset > record.logStartOffset)
    fault('what lies before it is missing', first.path, 0);
  const stored = directory.redo?.storedTo.get(name) ?? record.recoveryPoint;
  let next: number | undefined;
  let epoch = -1;
  for (const [at, file] of files.entries()) {
    if (sheet.signal?.aborted === true) return;
    if (next !== undefined && file.baseOffset !== next) {
      fault(`it does not follow offset ${next}`, file.path, 0);
    }
    const end = await verifySegment(directory, { key: log.key, file, record, epoch, sheet, fault });
    sheet.tell(sheet);
    next = end.nextOffset ?? file.baseOffset;
    epoch = end.epoch;
    if (end.kind !== 'bad') continue;
    const isAbove = file.baseOffset === stored.segmentBase && end.position >= stored.position;
    const isTail = at === files.length - 1 && (isAbove || file.baseOffset > stored.segmentBase);
    const behind = { from: end.position, above: next };
    if (isTail && !(log.isActive && (await mayContainValidBatch(directory, file, behind))))
      sheet.torn.push(name);
    else fault(end.reason ?? 'bad bytes', file.path, end.position);
  }
  const point = record.recoveryPoint.offset;
  if ((next ?? record.logStartOffset) < point)
    fault(`it ends at offset ${next ?? record.logStartOffset}; ${point} had been stored`);
}

interface SegmentCheck {
  readonly key: LogKey;
  readonly file: SegmentFile;
  readonly record: LogMetadata;
  readonly epoch: number;
  readonly sheet: Sheet;
  fault(reason: string, file?: string, position?: number): void;
}

async function verifySegment(
  directory: OfflineDirectory,
  check: SegmentCheck,
): Promise<ScanResult> {
  const { key, file, record, sheet } = check;
  const indexed = new Map<number, number>();
  const segment = { baseOffset: file.baseOffset, bytes: file.bytes };
  // After a stop that was not clean the next start makes the indexes anew.
  const index = directory.redo === undefined ? directory.indexes.load(key, segment) : undefined;
  const entries = index?.snapshot().entries ?? [];
  for (let at = 0; at < entries.length; at += 3)
    indexed.set(entries[at + 1] ?? 0, entries[at] ?? 0);

  const range = {
    from: 0,
    to: file.bytes,
    nextOffset: file.baseOffset,
    epoch: check.epoch,
    checkCrc: true,
    stopAtUnreadable: true,
  };
  const end = await scanFile(directory.handles, file.path, range, ({ header, position }) => {
    sheet.batches++;
    sheet.bytes += header.byteLength;
    const isKept = header.baseOffset >= record.logStartOffset;
    const isRecorded = isKept && header.baseOffset < record.recoveryPoint.offset;
    const known = epochAt(record.epochs, offset(header.baseOffset));
    if (isRecorded && known !== header.leaderEpoch) {
      const said = `the record says epoch ${String(known)}`;
      check.fault(`epoch ${header.leaderEpoch}, but ${said}`, file.path, position);
    }
    if (indexed.get(position) === header.baseOffset) indexed.delete(position);
    return 'continue';
  });
  for (const position of indexed.keys()) {
    if (end.kind === 'bad' && position >= end.position) continue;
    check.fault('the index points where no batch begins', file.path, position);
  }
  return end;
}
