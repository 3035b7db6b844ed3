/**
 * Brings a stored block in line with its queue's settings (rule settings-apply-to-waiting-jobs).
 *
 * A scan derives each record's key hash and due time from the settings of that moment. A leader therefore
 * keeps one set of rules for its whole session, and every block says under which it was written. After a
 * change, the next session revises the blocks as it loads them.
 */

import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { QueueSettings } from '../../../proto/model/settings/queue-settings.ts';
import { blockOffsets } from './record-table.ts';
import {
  appendRun,
  type ScannedRecord,
  type StoredBlock,
  type StoredRun,
} from './share-partition.ts';

/** The settings that decide what a scan finds. */
export type ScanRules = Pick<QueueSettings, 'order' | 'delays' | 'readUncommitted'>;

/** Both are undefined in a block from version 0.2.0 or from a backup. */
export interface BlockRules {
  readonly hasKeyHashes?: boolean | undefined;
  readonly hasDueTimes?: boolean | undefined;
}

export function isSameRules(a: ScanRules, b: ScanRules): boolean {
  return a.order === b.order && a.delays === b.delays && a.readUncommitted === b.readUncommitted;
}

export function toBlockRules({ order, delays }: ScanRules): BlockRules {
  return { hasKeyHashes: order === 'key', hasDueTimes: delays };
}

export function followsRules(block: BlockRules, { order, delays }: ScanRules): boolean {
  return block.hasKeyHashes === (order === 'key') && block.hasDueTimes === delays;
}

/** The records that `reviseBlock` needs from the log, in ascending order. */
export function offsetsToRescan(block: StoredBlock & BlockRules, rules: ScanRules): Offset[] {
  return block.runs
    .filter((run) => lacksKeyHash(run, block, rules) || hasStaleDueTime(run, block, rules))
    .flatMap((run) =>
      Array.from({ length: run.count }, (_, at) => offsetIn(block, run.index + at)),
    );
}

/** `records` were scanned with both order and delays on. They leave out what the log no longer has. */
export function reviseBlock(
  block: StoredBlock & BlockRules,
  rules: ScanRules,
  records: ReadonlyMap<Offset, ScannedRecord>,
): StoredBlock {
  const runs: StoredRun[] = [];
  for (const run of block.runs)
    for (let { index } = run; index < run.index + run.count; index++) {
      const record = records.get(offsetIn(block, index));
      const revised = { ...run, index, count: 1 };
      if (rules.order !== 'key') revised.keyHash = 0;
      if (record !== undefined && lacksKeyHash(run, block, rules)) {
        revised.keyHash = record.keyHash;
        if (run.delivery !== 0) revised.isOvertaking = true;
      }
      if (record !== undefined && hasStaleDueTime(run, block, rules))
        revised.dueMs = reviseDueTime(run.dueMs, record.dueMs, rules);
      appendRun(runs, revised);
    }
  return { block: block.block, runs };
}

function lacksKeyHash(run: StoredRun, { hasKeyHashes }: BlockRules, { order }: ScanRules): boolean {
  return order === 'key' && hasKeyHashes !== true && run.keyHash === 0;
}

/** A block with unknown rules keeps the due times that it has, so that an upgrade does not read every delayed job. */
function hasStaleDueTime(
  { dueMs }: StoredRun,
  { hasDueTimes }: BlockRules,
  { delays }: ScanRules,
): boolean {
  if (hasDueTimes === undefined) return delays && dueMs === 0;
  return delays ? !hasDueTimes : hasDueTimes && dueMs !== 0;
}

/** A stored time other than the header's is that of a retry or a postponement, which holds either way. */
function reviseDueTime(storedMs: number, headerMs: number, { delays }: ScanRules): number {
  if (delays) return Math.max(storedMs, headerMs);
  return storedMs === headerMs ? 0 : storedMs;
}

function offsetIn({ block }: StoredBlock, index: number): Offset {
  return offset(block * blockOffsets + index);
}
