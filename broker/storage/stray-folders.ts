/** Folders that look like logs and that no record knows: told at each start, and never touched (rule B3.17). */
import type { LogContext } from './log-context.ts';
import { parseLogName } from './log-key.ts';

export async function findStrays(context: LogContext): Promise<string[]> {
  const strays: string[] = [];
  for (const name of await context.fs.list(context.logsPath)) {
    const key = parseLogName(name);
    if (key !== undefined && context.store.metadata(key) === undefined) strays.push(name);
  }
  for (const name of strays) {
    const message = 'A folder looks like a log that is not known here; it is left alone.';
    context.logger.warn('log-stray', message, { path: `${context.logsPath}/${name}` });
  }
  return strays;
}
