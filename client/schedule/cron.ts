/** Parses cron expressions with `croner`, which is loaded on first use to keep the client's import fast. */
import type * as Croner from 'croner';
import { formatValue, invalidRequest } from '../validation.ts';
import type { NextTime } from './core/occurrences.ts';

const expected =
  'expected five fields (minute, hour, day of month, month, day of week) such as "30 2 * * MON-FRI", six with seconds first, or @hourly, @daily, @weekly, @monthly or @yearly';

let croner: Promise<typeof Croner> | undefined;

/** Only the first call does I/O, so a simulation can make it before its virtual time starts. */
export function loadCroner(): Promise<typeof Croner> {
  return (croner ??= import('croner'));
}

/** Throws INVALID_REQUEST unless the expression has an occurrence after `nowMs`. */
export async function parseCron(cron: string, timeZone: string, nowMs: number): Promise<NextTime> {
  if (!isTimeZone(timeZone))
    throw invalidRequest(
      `timeZone ${formatValue(timeZone)}: expected an IANA name such as "Europe/Berlin" or "UTC"`,
    );
  const invalid = (reason: string) => invalidRequest(`cron ${formatValue(cron)}: ${reason}`);
  // Croner would also accept a date, or a seventh field for the year.
  if (typeof cron !== 'string' || !/^(@\w+|[^\s:]+(\s+[^\s:]+){4,5})$/.test(cron.trim()))
    throw invalid(expected);
  const { Cron } = await loadCroner();
  try {
    const times = new Cron(cron.trim(), { timezone: timeZone, fixedTimeRule: 'no-wildcard' });
    const next: NextTime = (afterMs) => times.nextRun(new Date(afterMs))?.getTime() ?? Infinity;
    if (next(nowMs) < Infinity) return next;
  } catch (caught) {
    throw invalid(`${expected} (${String(caught).replace(/^.*CronPattern: /, '')})`);
  }
  throw invalid('it matches no date; expected a day that its month has');
}

function isTimeZone(timeZone: string): boolean {
  try {
    return (
      typeof timeZone === 'string' &&
      new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone !== ''
    );
  } catch {
    return false;
  }
}
