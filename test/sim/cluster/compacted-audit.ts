/**
 * Audits a compacted partition. Each key must end with its last acknowledged record or a later one,
 * at the acknowledged offset. Replicas must agree on the last record of each key, but may retain
 * different older ones.
 */
import { Violation } from '../world.ts';
import type { Ledger, SentRecord } from './clients/ledger.ts';

export interface KeyedRecord {
  readonly offset: number;
  readonly key: string | undefined;
  readonly value: string;
}

export interface CompactedLog {
  readonly node: number;
  /** Log start offset. */
  readonly start: number;
  readonly found: readonly KeyedRecord[];
}

/** Throws the first difference that it finds. */
export function auditCompacted(
  partitionKey: string,
  logs: readonly CompactedLog[],
  ledger: Ledger,
): void {
  const expected = lastGuaranteedByKey(partitionKey, ledger);
  for (const log of logs) {
    const where = `node ${log.node} ${partitionKey}`;
    const last = lastStoredByKey(partitionKey, log, ledger);
    for (const [key, guaranteed] of expected) {
      if ((guaranteed.offset ?? log.start) < log.start) continue;
      const number = last.get(key)?.number ?? 0;
      if (number < guaranteed.number)
        throw new Violation(
          'last-of-key',
          `${where}: ${key} ends with number ${number}, ${guaranteed.number} was acknowledged`,
        );
    }
  }
  expectSameEnds(partitionKey, logs, ledger);
}

/** Checks that replicas agree on each key's last record, above the highest log start offset. */
function expectSameEnds(partitionKey: string, logs: readonly CompactedLog[], ledger: Ledger): void {
  const from = Math.max(...logs.map(({ start }) => start));
  let first: Map<string, SentRecord> | undefined;
  for (const log of logs) {
    const found = log.found.filter(({ offset }) => offset >= from);
    const last = lastStoredByKey(partitionKey, { ...log, found }, ledger);
    first ??= last;
    for (const [key, record] of last)
      if (first.get(key) !== record)
        throw new Violation(
          'replicas-agree',
          `node ${log.node} ${partitionKey}: ${key} ends with ${record.number}`,
        );
  }
}

/** Returns each key's last guaranteed record. There is one writer, so send order decides. */
function lastGuaranteedByKey(partitionKey: string, ledger: Ledger): Map<string, SentRecord> {
  const last = new Map<string, SentRecord>();
  for (const record of ledger.guaranteed) {
    const { key, number } = record;
    if (record.partitionKey !== partitionKey || key === undefined) continue;
    if (number > (last.get(key)?.number ?? 0)) last.set(key, record);
  }
  return last;
}

function lastStoredByKey(
  partitionKey: string,
  { node, found }: CompactedLog,
  ledger: Ledger,
): Map<string, SentRecord> {
  const last = new Map<string, SentRecord>();
  const guaranteed = new Set(ledger.guaranteed);
  for (const { offset, key, value } of found) {
    const where = `node ${node} ${partitionKey}: the record at ${offset}`;
    const record = ledger.records.get(value);
    if (
      record === undefined ||
      record.partitionKey !== partitionKey ||
      record.key !== key ||
      key === undefined
    )
      throw new Violation('no-phantom-records', `${where} was never sent to this partition`);
    if (record.outcome === 'not-written')
      throw new Violation('not-written', `${where} was rejected`);
    if (guaranteed.has(record) && record.offset !== offset)
      throw new Violation('receipt', `${where} was acknowledged at ${record.offset}`);
    const before = last.get(key)?.number ?? 0;
    if (before >= record.number)
      throw new Violation('order', `${where} is send ${record.number}, but follows send ${before}`);
    last.set(key, record);
  }
  return last;
}
