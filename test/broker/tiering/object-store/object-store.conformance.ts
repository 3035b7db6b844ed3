import { expect, it } from 'vitest';
import type {
  ObjectStore,
  PutOptions,
  StoredObject,
} from '../../../../broker/tiering/object-store/object-store.ts';

/** The contract of `ObjectStore`. `open` returns a new handle on the same store each time. */
export function objectStoreConformance(open: () => ObjectStore): void {
  const parts = (...texts: string[]) => texts.map((text) => Buffer.from(text));
  const text = (stored: StoredObject | undefined) => stored && Buffer.from(stored.bytes).toString();

  it('tells an empty object from a missing one', async () => {
    const store = open();
    await store.put('empty/a', []);
    expect((await store.get('empty/a'))?.bytes).toHaveLength(0);
    await store.remove('empty/a');
    expect(await store.get('empty/a')).toBeUndefined();
  });

  it('reads whole objects and ranges, and nothing after a removal', async () => {
    const store = open();
    const version = await store.put('read/a', parts('01234', '56789'));
    expect((await store.get('read/a'))?.version).toBe(version);
    expect(text(await store.get('read/a', { range: { start: 3, end: 7 } }))).toBe('3456');
    expect(text(await store.get('read/a', { range: { start: 8, end: 20 } }))).toBe('89');
    expect(text(await store.get('read/a', { range: { start: 15, end: 20 } }))).toBe('');
    await store.remove('read/a');
    await store.remove('read/a');
    expect(await store.get('read/a')).toBeUndefined();
  });

  it('writes only if the condition holds', async () => {
    const store = open();
    const first = await store.put('if/a', parts('1'), { ifVersion: null });
    expect(await store.put('if/a', parts('2'), { ifVersion: null })).toBeUndefined();
    expect(await store.put('if/a', parts('3'), { ifVersion: first })).toBeDefined();
    expect(await store.put('if/a', parts('4'), { ifVersion: first })).toBeUndefined();
    expect(await store.put('if/b', parts('5'), { ifVersion: first })).toBeUndefined();
    expect(text(await store.get('if/a'))).toBe('3');
  });

  it('lets exactly one of several independent writers replace a version', async () => {
    const stores = Array.from({ length: 4 }, open);
    let ifVersion: string | null = null;
    for (let round = 0; round < 10; round++) {
      const condition: PutOptions = { ifVersion };
      const versions = await Promise.all(
        stores.map((store, index) => store.put('race/a', parts(`${round} ${index}`), condition)),
      );
      const winners = versions.filter((version) => version !== undefined);
      expect(winners).toEqual([(await open().get('race/a'))?.version]);
      ifVersion = winners[0] ?? null;
    }
  });

  it('lists the objects and the folders of one level', async () => {
    const store = open();
    for (const key of ['list/b', 'list/a', 'list/sub/c', 'listed'])
      await store.put(key, parts('xy'));
    const listed: string[] = [];
    for await (const { key, size } of store.list('list/')) listed.push(`${key} ${size}`);
    expect(listed).toEqual(['list/a 2', 'list/b 2']);
    expect(await store.folders('list/')).toEqual(['sub']);
    expect(await store.folders('absent/')).toEqual([]);
  });

  it('refuses a key that leaves the store', async () => {
    await expect(open().get('a/../../secret')).rejects.toThrow('the key is invalid');
  });
}
