/**
 * The files of one LMDB store. LMDB writes the head of a new file in place and without a flush: a full disk or a
 * power loss would leave half of it, which nobody can tell from a store that was damaged. So a new one gets its
 * name only once its head is durable.
 */
import {
  closeSync,
  existsSync,
  fdatasyncSync,
  fsyncSync,
  mkdirSync,
  openSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { open, type RootDatabase } from 'lmdb';
import type { KeyValueDurability } from '../key-value.ts';
import { checkDataFile } from './lmdb-file.ts';

export const dataFile = 'data.mdb';

/** What LMDB writes to of a new lock file. */
const lockHeadBytes = 4096;

/** Makes the store if there is none. A damaged `unsynced` one is wiped anyway, and is made in place. */
export async function openEnvironment(
  directory: string,
  durability: KeyValueDurability,
  tableCount: number,
): Promise<RootDatabase> {
  const path = join(directory, dataFile);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  // LMDB maps its lock: a page of it that finds no room would end the process by a signal.
  if (!existsSync(path)) writeFileSync(`${path}-lock`, Buffer.alloc(lockHeadBytes));
  if (!existsSync(path) && durability === 'synced') await makeWhole(directory);
  checkDataFile(path);
  return openFile(path, durability, tableCount);
}

async function makeWhole(directory: string): Promise<void> {
  const path = join(directory, dataFile);
  const made = join(directory, `new-${dataFile}`);
  rmSync(made, { force: true });
  renameSync(`${path}-lock`, `${made}-lock`);
  await openFile(made, 'synced', 0).close();
  syncPath(made);
  renameSync(`${made}-lock`, `${path}-lock`);
  renameSync(made, path);
}

function openFile(path: string, durability: KeyValueDurability, tableCount: number): RootDatabase {
  return open({
    path,
    maxDbs: tableCount + 1,
    overlappingSync: false,
    // Each flush is one explicit batch. LMDB's own batch of a turn would reject a promise of its own
    // that nobody can catch.
    eventTurnBatching: false,
    noSync: durability === 'unsynced',
  });
}

/** Flushes a data file, or a directory. */
export function syncPath(path: string): void {
  const descriptor = openSync(path, 'r');
  try {
    if (path.endsWith(dataFile)) fdatasyncSync(descriptor);
    else fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
