/** Logs that the metadata does not place here, though no committed record took them away: kept (rule B3.17). */
import type { Clock } from '../../proto/runtime/clock.ts';
import { FileSystemError } from '../../proto/runtime/file-system.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { diskFullRetryMs } from '../storage/log/log-writer.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { type LogKey, logName } from '../storage/log-key.ts';

interface Place {
  readonly logs: LogDirectory;
  readonly logger: Logger;
}

/**
 * All but the wanted ones; resolves to those for whose new name the disk has no room. Each takes flushes:
 * what is left when the node stops is for its next start.
 */
export async function setAsideOthers(
  place: Place,
  wanted: readonly LogKey[],
  isStopped: () => boolean,
): Promise<LogKey[]> {
  const names = new Set(wanted.map(logName));
  const others = [...place.logs.keys()].filter((key) => !names.has(logName(key)));
  const left: LogKey[] = [];
  for (const key of others)
    if (!isStopped() && (await lacksRoom(setAside(place, key)))) left.push(key);
  return left;
}

/** While the node runs: a full disk may have no room for a new name, until retention or a deletion makes some. */
export async function setAsideOnceThereIsRoom(
  place: Place,
  keys: readonly LogKey[],
  clock: Clock,
): Promise<void> {
  for (const key of keys) {
    while (await lacksRoom(setAside(place, key)))
      await new Promise<void>((resolve) => void clock.after(diskFullRetryMs, resolve));
  }
}

/** Makes logs; resolves to those at whose place a stray lies, for whose new name the disk has no room. */
export async function makeLogs({ logs }: Place, keys: readonly LogKey[]): Promise<LogKey[]> {
  const strays = new Set(logs.strays);
  const free = keys.filter((key) => !strays.has(logName(key)));
  if (free.length > 0) await logs.create(free);
  const left: LogKey[] = [];
  for (const key of keys)
    if (strays.has(logName(key)) && (await lacksRoom(logs.create([key])))) left.push(key);
  return left;
}

function lacksRoom(work: Promise<unknown>): Promise<boolean> {
  return work.then(() => false, lacksRoomForName);
}

/** Anything else is thrown, also a flush without room: that is never tried again (rule B5.2). */
function lacksRoomForName(caught: unknown): true {
  const isFull = caught instanceof FileSystemError && caught.isFull;
  if (isFull && ['make-directory', 'rename'].includes(caught.operation)) return true;
  throw caught;
}

async function setAside({ logs, logger }: Place, key: LogKey): Promise<void> {
  const path = await logs.quarantine(key);
  if (path === undefined) return;
  const text = 'A log that the metadata does not place here was set aside.';
  logger.warn('log-set-aside', text, { log: logName(key), path });
}
