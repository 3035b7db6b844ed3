/**
 * Logs at rest whose folder is gone. Their files are not looked at by a start, and whoever asks is told what
 * the record says: such a replica would lead, or count as in sync, with nothing (rule B3.18).
 * And logs that were being written, whose loss the redo of the journal would hide.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { offset } from '../../proto/model/offset.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { DataDirectory } from './data-directory.ts';
import { type LogKey, logName, parseLogName } from './log-key.ts';
import { LogChanges, type LogStore } from './log-store.ts';
import { hasBytes } from './recovery-start.ts';
import { segmentFileName } from './segment.ts';

/** Files that are looked for at a time. */
const lookupsAtOnce = 32;

/** Refuses a directory where nothing is left: a disk that is not mounted would be taken for one that lost all. */
export async function logsWithoutFolder(
  directory: DataDirectory,
  store: LogStore,
): Promise<LogKey[]> {
  const { fs, path } = directory;
  const folders = new Set(await fs.list(`${path}/logs`));
  const missing = [...store.keys()].filter((key) => {
    const record = store.metadata(key);
    if (record === undefined || record === 'damaged' || !hasBytes(record)) return false;
    return !folders.has(logName(key));
  });
  const isNothingLeft = ![...folders].some((name) => parseLogName(name) !== undefined);
  if (missing.length === 0 || !isNothingLeft) return missing;
  // One that was being set aside when the process ended has its record still: missing, but no sign of a lost disk.
  const quarantine = `${path}/quarantine`;
  const aside = (await fs.stat(quarantine)) === undefined ? [] : await fs.list(quarantine);
  const gone = missing.filter((key) => !aside.some((name) => name.startsWith(`${logName(key)}-`)));
  if (gone.length === 0) return missing;
  throw allGone(path, gone.length);
}

/**
 * The marked logs whose folder is `missing`, or whose segment ends below the recovery point. The redo makes such
 * a file as long as it was, with a hole in it: their records say that they are damaged before that.
 */
export async function markShortLogs(
  { fs, path }: DataDirectory,
  store: LogStore,
  missing: readonly LogKey[],
): Promise<LogKey[]> {
  const gone = new Set(missing.map(logName));
  const short: LogKey[] = [];
  const changes = new LogChanges();
  await forEachConcurrent(store.activeKeys(), lookupsAtOnce, async (key) => {
    const record = store.metadata(key);
    if (typeof record !== 'object') return;
    const { recoveryPoint: point, logStartOffset } = record;
    const isGone = gone.has(logName(key));
    const file = `${path}/logs/${logName(key)}/${segmentFileName(point.segmentBase)}`;
    const bytes = isGone || point.position === 0 ? 0 : ((await fs.stat(file))?.bytes ?? 0);
    if (!isGone && bytes >= point.position) return;
    const lostFrom = isGone ? logStartOffset : Math.max(logStartOffset, point.segmentBase);
    const at = offset(Math.min(lostFrom, record.damage?.at ?? lostFrom));
    changes.metadata(key, { ...record, damage: { at, logEndBefore: point.offset } });
    short.push(key);
  });
  if (short.length > 0) await store.commit(changes);
  return short;
}

function allGone(path: string, logs: number): HighwaterError {
  return new HighwaterError(
    'DAMAGED_LOG',
    `${path}/logs is empty, and ${logs} logs had records there: put it back, or mount its disk. If it is lost, ` +
      'keep this directory aside and start with an empty one',
    { facts: { path, logs } },
  );
}
