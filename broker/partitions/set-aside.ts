/** Logs that the metadata does not place here, though no committed record took them away: kept (rule B3.17). */
import type { Logger } from '../../proto/ports/logger.ts';
import type { LogDirectory } from '../log/log-directory.ts';
import { type LogKey, logName } from '../log/log-key.ts';

interface Place {
  readonly logs: LogDirectory;
  readonly logger: Logger;
}

/** All but the wanted ones. Each takes flushes: what is left when the node stops is for its next start. */
export async function setAsideOthers(
  place: Place,
  wanted: readonly LogKey[],
  isStopped: () => boolean,
): Promise<void> {
  const names = new Set(wanted.map(logName));
  const others = [...place.logs.keys()].filter((key) => !names.has(logName(key)));
  for (const key of others) if (!isStopped()) await setAside(place, [key]);
}

export async function setAside({ logs, logger }: Place, keys: readonly LogKey[]): Promise<void> {
  for (const key of keys) {
    const path = await logs.quarantine(key);
    if (path === undefined) return;
    const text = 'A log that the metadata does not place here was set aside.';
    logger.warn('log-set-aside', text, { log: logName(key), path });
  }
}
