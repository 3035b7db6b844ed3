/**
 * Deletes and quarantines whole logs.
 *
 * A deletion atomically replaces the log's metadata with a pending-removal entry, then deletes the
 * files. After a crash, that entry distinguishes the leftovers from a folder that has lost its
 * metadata, which must be kept (rule quarantine-unknown-data).
 */

import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import type { FileSystem } from '../disk/file-system.ts';
import { createDirectoryDurably } from '../flush/directory-sync.ts';
import type { LogContext } from '../log-context.ts';
import { logName } from '../log-key.ts';
import { LogChanges } from '../log-store.ts';

const maxConcurrentRemovals = 8;

/** Deletes logs, which must already be closed, using one commit for all their metadata. */
export async function removeLogs(
  context: LogContext,
  keys: readonly TopicIdPartition[],
): Promise<void> {
  const changes = new LogChanges();
  for (const key of keys) changes.remove(key).pendingRemoval(key, true);
  await context.store.commit(changes);
  await removeFiles(context, keys);
}

/** Finishes deletions that a crash interrupted. Must run before any log is created. */
export async function finishRemovals(context: LogContext): Promise<void> {
  const keys = context.store.pendingRemovals();
  if (keys.length > 0) await removeFiles(context, keys);
}

async function removeFiles(context: LogContext, keys: readonly TopicIdPartition[]): Promise<void> {
  const { fs, indexes, logsPath, store } = context;
  await forEachConcurrent(keys, maxConcurrentRemovals, async (key) => {
    await Promise.all([indexes.remove(key), fs.removeTree(`${logsPath}/${logName(key)}`)]);
  });
  await fs.syncDirectory(logsPath);
  const changes = new LogChanges();
  for (const key of keys) changes.pendingRemoval(key, false);
  await store.commit(changes);
}

/** Durably moves a log's folder, if it exists, to `quarantine/`. Returns the destination path. */
export async function quarantineFolder(
  { fs, clock, logsPath, indexes }: LogContext,
  dataPath: string,
  key: TopicIdPartition,
): Promise<string> {
  const folder = `${logsPath}/${logName(key)}`;
  const quarantine = `${dataPath}/quarantine`;
  const path = `${quarantine}/${logName(key)}-${clock.wall()}`;
  await indexes.remove(key);
  await createDirectoryDurably(fs, quarantine);
  if ((await fs.stat(folder)) === undefined) return path;
  await fs.rename(folder, path);
  await fs.syncDirectory(quarantine);
  await fs.syncDirectory(logsPath);
  return path;
}

export async function listQuarantine(fs: FileSystem, dataPath: string): Promise<readonly string[]> {
  const path = `${dataPath}/quarantine`;
  return (await fs.stat(path)) === undefined ? [] : fs.list(path);
}

/**
 * Makes earlier moves to `quarantine/` durable. If a process died before syncing one, a power loss
 * could bring the old folder back in place of a new log.
 */
export async function syncQuarantine(fs: FileSystem, dataPath: string): Promise<void> {
  if ((await fs.stat(`${dataPath}/quarantine`)) === undefined) return;
  await fs.syncDirectory(`${dataPath}/quarantine`);
  await fs.syncDirectory(`${dataPath}/logs`);
}
