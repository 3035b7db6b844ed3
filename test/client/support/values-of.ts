import type { ReadRecord } from '../../../client/reader/read-record.ts';

/** The values that a reader with an end is handed, as text. */
export async function valuesOf(records: AsyncIterable<ReadRecord>): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of records) values.push(String(value));
  return values;
}
