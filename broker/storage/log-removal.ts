/**
 * The end of whole logs. Their records go first, in one commit with a note that their files are to follow.
 * A start removes what a crash left of these: without the note nobody could tell them from a folder that
 * is to be kept (rule B3.17).
 */

import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { LogContext } from './log-context.ts';
import { type LogKey, logName } from './log-key.ts';
import { LogChanges } from './log-store.ts';

/** Folders removed at a time. */
const removalsAtOnce = 8;

/** Records and files go, of a large topic in one commit; nothing of the logs is open any more. */
export async function removeLogs(context: LogContext, keys: readonly LogKey[]): Promise<void> {
  const changes = new LogChanges();
  for (const key of keys) changes.remove(key).pendingRemoval(key, true);
  await context.store.commit(changes);
  await removeFiles(context, keys);
}

/** Finishes what an earlier process began; before any log is made in the place of another. */
export async function finishRemovals(context: LogContext): Promise<void> {
  const keys = context.store.pendingRemovals();
  if (keys.length > 0) await removeFiles(context, keys);
}

async function removeFiles(context: LogContext, keys: readonly LogKey[]): Promise<void> {
  const { fs, indexes, logsPath, store } = context;
  await forEachConcurrent(keys, removalsAtOnce, async (key) => {
    await Promise.all([indexes.remove(key), fs.removeTree(`${logsPath}/${logName(key)}`)]);
  });
  await fs.syncDirectory(logsPath);
  const changes = new LogChanges();
  for (const key of keys) changes.pendingRemoval(key, false);
  await store.commit(changes);
}
