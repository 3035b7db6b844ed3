/** The folder of a log that is not to be here goes to `quarantine` in the data directory, whole. */
import type { LogContext } from './log-context.ts';
import { createDirectoryDurably } from './log-folders.ts';
import { type LogKey, logName } from './log-key.ts';

/** Moves it durably, if there is one; resolves to its new path. */
export async function setFolderAside(
  { fs, clock, logsPath, indexes }: LogContext,
  dataPath: string,
  key: LogKey,
): Promise<string> {
  const folder = `${logsPath}/${logName(key)}`;
  const aside = `${dataPath}/quarantine`;
  const path = `${aside}/${logName(key)}-${clock.wall()}`;
  await indexes.remove(key);
  await createDirectoryDurably(fs, aside);
  if ((await fs.stat(folder)) === undefined) return path;
  await fs.rename(folder, path);
  await fs.syncDirectory(aside);
  await fs.syncDirectory(logsPath);
  return path;
}
