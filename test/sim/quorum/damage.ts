import type { KeyValueOpener } from '../../../proto/runtime/key-value.ts';

/**
 * Flips a bit in one entry or snapshot chunk, bypassing the quorum store. `pick` gets the log index of
 * each row, and returns the position of one. Any other result damages nothing.
 */
export async function corruptRow(
  keyValues: KeyValueOpener,
  table: string,
  pick: (indexes: number[]) => number,
  directory = 'meta',
): Promise<void> {
  const store = await keyValues.open(directory, { durability: 'synced', tables: [table] });
  const rows = [...store.range(table, {})];
  const row = rows[pick(rows.map(({ key }) => Number(key.readBigUInt64BE())))];
  if (row !== undefined) {
    const value = Buffer.from(row.value);
    value.writeUInt8(value.readUInt8(value.length - 1) ^ 1, value.length - 1);
    await store.commit([{ table, key: row.key, value }]);
  }
  await store.close();
}
