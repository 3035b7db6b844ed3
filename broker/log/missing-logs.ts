/**
 * Logs at rest whose folder is gone. Their files are not looked at by a start, and whoever asks is told what
 * the record says: such a replica would lead, or count as in sync, with nothing (rule B3.18).
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { DataDirectory } from './data-directory.ts';
import { type LogKey, logName, parseLogName } from './log-key.ts';
import type { LogStore } from './log-store.ts';
import { hasBytes } from './recovery-start.ts';

/** Refuses a directory where nothing is left: a disk that is not mounted would be taken for one that lost all. */
export async function logsWithoutFolder(
  directory: DataDirectory,
  store: LogStore,
): Promise<LogKey[]> {
  const { fs, path } = directory;
  const folders = new Set(await fs.list(`${path}/logs`));
  const missing = [...store.keys()].filter((key) => {
    const record = store.record(key);
    if (record === undefined || record === 'damaged' || !hasBytes(record)) return false;
    return !folders.has(logName(key));
  });
  if (missing.length === 0) return missing;
  // One that was being set aside when the process ended has its record still.
  const quarantine = `${path}/quarantine`;
  const aside = (await fs.stat(quarantine)) === undefined ? [] : await fs.list(quarantine);
  const gone = missing.filter((key) => !aside.some((name) => name.startsWith(`${logName(key)}-`)));
  const isNothingLeft = ![...folders].some((name) => parseLogName(name) !== undefined);
  if (gone.length === 0 || !isNothingLeft) return gone;
  throw allGone(path, gone.length);
}

function allGone(path: string, logs: number): HighwaterError {
  return new HighwaterError(
    'DAMAGED_LOG',
    `${path}/logs is empty, and ${logs} logs had records there: put it back, or mount its disk. If it is lost, ` +
      'keep this directory aside and start with an empty one',
    { facts: { path, logs } },
  );
}
