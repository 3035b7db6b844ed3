/** Names the lab's records. They are letters, so that nobody takes a record's name for its offset. */

import { batchHeaders } from '../../../../proto/records/batch-header.ts';
import { openBatch } from '../../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../../proto/records/record-cursor.ts';
import type { NamedRecord } from '../../../console/lesson-messages.ts';
import { formatCount, formatList } from '../../recorder/wording.ts';

export const target = { topic: 'orders', partition: 0 } as const;
export const partitionName = `${target.topic}/${target.partition}`;

/** A to Z, then AA, AB and so on. It is also the record's value. */
export function recordName(index: number): string {
  const letter = String.fromCharCode(65 + (index % 26));
  return index < 26 ? letter : recordName(Math.floor(index / 26) - 1) + letter;
}

export function recordsIn(batches: readonly Uint8Array[]): NamedRecord[] {
  const bytes = Buffer.concat(batches);
  const records: NamedRecord[] = [];
  for (const header of batchHeaders(bytes)) {
    const cursor = openBatch(bytes, header);
    if (!(cursor instanceof RecordCursor)) continue;
    const { baseOffset, leaderEpoch } = header;
    for (let offset = Number(baseOffset); cursor.next(); offset++)
      records.push({ name: String(cursor.value()), offset, leaderEpoch });
  }
  return records;
}

/** Such as "A" or "A–F". */
export function labelOf(names: readonly string[]): string {
  return names.length > 1 ? `${names[0]}–${names.at(-1)}` : (names[0] ?? '');
}

/** Such as "record A", "records A and B" or "12 records (A to L)". */
export function formatNames(names: readonly string[]): string {
  if (names.length > 4)
    return `${formatCount(names.length)} records (${names[0]} to ${names.at(-1)})`;
  return `${names.length === 1 ? 'record' : 'records'} ${formatList(names)}`;
}
