/**
 * Locks a data directory with flock, which the kernel releases however the process exits.
 *
 * Node has no flock binding. On Linux, the `flock` command locks an inherited file description, and
 * the lock lasts while this process keeps the file open. macOS offers a flag for `open` instead.
 */
import { spawnSync } from 'node:child_process';
import { closeSync, constants, openSync } from 'node:fs';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { DirectoryLock } from './file-system.ts';

/** O_EXLOCK of macOS and the BSDs. */
const openExclusive = 0x20;

/** Takes the lock, or returns undefined if another live process (or handle) holds it. */
export function lockFile(path: string): DirectoryLock | undefined {
  const descriptor =
    process.platform === 'linux' ? lockWithFlockCommand(path) : lockWithOpenFlag(path);
  if (descriptor === undefined) return undefined;
  let isReleased = false;
  return {
    release: () => {
      if (!isReleased) closeSync(descriptor);
      isReleased = true;
      return Promise.resolve();
    },
  };
}

function lockWithFlockCommand(path: string): number | undefined {
  const descriptor = openSync(path, constants.O_RDWR | constants.O_CREAT, 0o644);
  const { status, error } = spawnSync('flock', ['-n', '3'], {
    stdio: ['ignore', 'ignore', 'ignore', descriptor],
  });
  if (status === 0) return descriptor;
  closeSync(descriptor);
  if (error === undefined && status === 1) return undefined;
  throw new HighwaterError(
    'STORAGE_ERROR',
    `cannot lock ${path}: the "flock" command failed or is missing; install util-linux`,
    { cause: error, outcome: 'not-written' },
  );
}

function lockWithOpenFlag(path: string): number | undefined {
  if (process.platform !== 'darwin') {
    throw new HighwaterError(
      'STORAGE_ERROR',
      `cannot lock ${path}: platform ${process.platform} is not supported; use Linux or macOS`,
      {
        outcome: 'not-written',
      },
    );
  }
  const { O_RDWR, O_CREAT, O_NONBLOCK } = constants;
  try {
    return openSync(path, O_RDWR | O_CREAT | O_NONBLOCK | openExclusive, 0o644);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'EAGAIN' || code === 'EWOULDBLOCK') return undefined;
    throw error;
  }
}
