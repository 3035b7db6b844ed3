import { describe, expect, it } from 'vitest';
import { ChecksummedStore, checksumTable } from '../../../broker/storage/checksummed-store.ts';
import type { KeyValueChange } from '../../../proto/runtime/key-value.ts';
import { MemoryKeyValueStorage } from '../../../tools/testing/virtual/memory-key-value.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';

const tables = ['a', 'b'];
const prefixOf = (group: number): Buffer => Buffer.alloc(20, group);
const keyOf = (group: number, row: number): Buffer =>
  Buffer.concat([prefixOf(group), Buffer.of(row >> 8, row)]);
const put = (table: string, key: Buffer, value?: string): KeyValueChange => ({
  table,
  key,
  value: value === undefined ? undefined : Buffer.from(value),
});

function openRaw(storage = new MemoryKeyValueStorage()) {
  return storage.mount().open('meta', { durability: 'synced', tables: [...tables, checksumTable] });
}

/** Returns the underlying store of two groups that were written before checksums were saved. */
async function withChecksums() {
  const raw = await openRaw();
  const store = new ChecksummedStore(raw, tables);
  await store.commit([
    put('a', keyOf(1, 0), 'old'),
    put('a', keyOf(1, 1), ''),
    put('a', keyOf(2, 0), 'x'),
  ]);
  expect([...raw.range(checksumTable, {})]).toEqual([]);
  await store.saveChecksums();
  await store.commit([put('a', keyOf(1, 0), 'new')]);
  return raw;
}

describe('ChecksummedStore', () => {
  const first = { table: 'a', prefix: prefixOf(1) };

  it.each([
    ['a missing row', [put('a', keyOf(1, 1))], [first]],
    ['an older value', [put('a', keyOf(1, 0), 'old')], [first]],
    ['a missing group', [put('a', keyOf(1, 0)), put('a', keyOf(1, 1))], [first]],
    ['a changed key', [put('a', keyOf(1, 1)), put('a', keyOf(1, 3), '')], [first]],
    ['swapped values', [put('a', keyOf(1, 0), ''), put('a', keyOf(1, 1), 'new')], [first]],
    [
      'a row in the wrong table',
      [put('a', keyOf(1, 1)), put('b', keyOf(1, 1), '')],
      [first, { ...first, table: 'b' }],
    ],
  ])('names the groups affected by %s, until the next commit', async (_, damage, groups) => {
    const raw = await withChecksums();
    await raw.commit(damage);
    expect(new ChecksummedStore(raw, tables).damaged).toEqual(groups);
    await new ChecksummedStore(raw, tables).commit([]);
    expect(new ChecksummedStore(raw, tables).damaged).toEqual([]);
  });

  it('blames no rows for a damaged checksum', async () => {
    const raw = await withChecksums();
    const [{ key, value } = expect.unreachable()] = raw.range(checksumTable, {});
    const moved = { table: checksumTable, key: Buffer.from(key).fill(7, 5, 6), value };
    await raw.commit([put(checksumTable, key), moved]);
    expect(new ChecksummedStore(raw, tables).damaged).toEqual([]);
  });

  it('reads a table of several pages', async () => {
    const raw = await withChecksums();
    const rows = Array.from({ length: 2_001 }, (_, row) => put('b', keyOf(1, row), 'v'));
    await new ChecksummedStore(raw, tables).commit(rows);
    expect(new ChecksummedStore(raw, tables).damaged).toEqual([]);
  });

  it.each(['commit', 'flush'] as const)(
    'finds no damage after overlapping commits that become visible on %s and a power loss',
    async (visibility) => {
      const storage = new MemoryKeyValueStorage();
      storage.visibility = visibility;
      const random = new SeededRandom(1);
      const draw = (): KeyValueChange => {
        const [table, group, row] = [
          tables[random.below(2)] ?? '',
          random.below(2),
          random.below(6),
        ];
        const kind = random.below(5);
        if (kind === 0) return { table, key: keyOf(group, row), removeTo: keyOf(group, row + 3) };
        return put(table, keyOf(group, row), kind === 1 ? undefined : `${random.below(9)}`);
      };
      for (let life = 0; life < 40; life++) {
        const store = new ChecksummedStore(await openRaw(storage), tables);
        expect(store.damaged).toEqual([]);
        await store.saveChecksums();
        for (let commits = 0; commits < 20; commits++) {
          const committed = store.commit([draw(), draw(), draw()]).catch(() => undefined);
          if (random.below(4) === 0) await committed;
        }
        storage.crash(random);
      }
    },
  );
});
