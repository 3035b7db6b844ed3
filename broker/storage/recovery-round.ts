/** Recovers all logs that need it, behind the redo of the journal. */

import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { RedoResult } from './journal-redo.ts';
import type { LogContext } from './log-context.ts';
import { type LogKey, logName } from './log-key.ts';
import { type RecoveryReport, recoverLog } from './log-recovery.ts';

/** Logs at a time: they share commits, each reads into a MiB, and nothing else needs the disk yet. */
const recoveriesAtOnce = 32;

/** `missing`: logs whose folder, or the end of whose files, was gone before the redo. */
export async function recoverAll(
  context: LogContext,
  redo: RedoResult,
  missing: readonly LogKey[],
): Promise<RecoveryReport[]> {
  const active = context.store.activeKeys();
  const names = new Set(active.map(logName));
  // A log at rest is looked at as well where its record is bad: without one it could not even be opened.
  const bad = [...context.store.damagedKeys(), ...missing];
  const damaged = bad.filter((key) => !names.has(logName(key)));
  const gone = new Set(missing.map(logName));
  const reports: RecoveryReport[] = [];
  await forEachConcurrent([...active, ...damaged], recoveriesAtOnce, async (key) => {
    const record = context.store.metadata(key);
    if (record === undefined) return;
    const report = await recoverLog(context, key, {
      record,
      storedTo: redo.storedTo.get(logName(key)),
      isJournalDamaged: redo.isDamaged,
      hadMissingFiles: gone.has(logName(key)),
    });
    reports.push(report);
    if (report.verdict === 'whole') return;
    context.logger.warn('log-tail-cut', 'The end of a log was cut at start.', {
      log: logName(key),
      ...report,
    });
  });
  return reports;
}

/** Before the redo: with thousands of logs the two take many seconds, in which a node says nothing else. */
export function tellRecovery(logger: Logger, logs: number): void {
  if (logs === 0) return;
  const message =
    'The last stop was not in order: the logs that were being written are read first.';
  logger.info('logs-recovering', message, { logs });
}
