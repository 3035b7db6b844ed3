import { describe, expect, it, test } from 'vitest';
import type { PersistEffect } from '../../../controller/raft/core/effects.ts';
import type { LogEntry } from '../../../controller/raft/core/log.ts';
import { openQuorumStore } from '../../../controller/raft/store.ts';
import {
  boundsKey,
  chunkKey,
  entryKey,
  hardStateKey,
  quorumTables,
} from '../../../controller/raft/store-rows.ts';
import { logIndex, term as makeTerm } from '../../../proto/model/offset.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import type { KeyValueStore } from '../../../proto/runtime/key-value.ts';
import { MemoryKeyValueStorage } from '../../../tools/testing/virtual/memory-key-value.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { bootstrapQuorum } from './bootstrap-quorum.ts';
import { runRandomizedStore } from './randomized-store.ts';
import { voterOf } from './scenarios/core-cluster.ts';

function openKeyValues(storage: MemoryKeyValueStorage): Promise<KeyValueStore> {
  return storage.mount().open('meta', { durability: 'synced', tables: quorumTables });
}

function entry(index: number, term = 1): LogEntry {
  const data = Buffer.from(`change ${index}`);
  return { index: logIndex(index), term: makeTerm(term), body: { kind: 'command', data } };
}

function append(...entries: readonly LogEntry[]): PersistEffect {
  return { kind: 'append', entries };
}

function snapshotAt(index: number, text: string) {
  const data = Buffer.from(text);
  const checksum = crc32c(data);
  const voters = [voterOf(1)];
  return { index: logIndex(index), term: makeTerm(1), voters, bytes: data.length, checksum, data };
}

/** A store with the bootstrap entry, and entries 2 to 5 from two writes. */
async function populatedStorage(): Promise<MemoryKeyValueStorage> {
  const storage = new MemoryKeyValueStorage();
  const store = await bootstrapQuorum(await openKeyValues(storage), [voterOf(1), voterOf(2)]);
  await store.persist([append(entry(2), entry(3))]);
  await store.persist([append(entry(4), entry(5))]);
  return storage;
}

async function corruptRow(
  storage: MemoryKeyValueStorage,
  table: string,
  key: Buffer,
): Promise<void> {
  const store = await openKeyValues(storage);
  const value = Buffer.from(store.get(table, key) ?? Buffer.alloc(8));
  value.writeUInt8(value.readUInt8(value.length - 1) ^ 1, value.length - 1);
  await store.commit([{ table, key, value }]);
}

describe('Raft log store', () => {
  it('loads the persisted state, and reports an unused store as empty', async () => {
    const storage = await populatedStorage();
    const hard = { term: makeTerm(7), vote: voterOf(2).id, damage: undefined };
    const store = await openQuorumStore(await openKeyValues(storage));
    await store.persist([{ kind: 'persist-hard-state', hard }]);
    const { loaded, recovery } = await openQuorumStore(await openKeyValues(storage));
    expect(loaded.hard).toEqual(hard);
    expect(loaded.entries.map(({ index }) => index)).toEqual([1, 2, 3, 4, 5]);
    expect(loaded.entries[4]).toEqual(entry(5));
    expect(recovery).toEqual({ isEmpty: false, tornRows: 0, damagedFrom: undefined });
    const fresh = await openQuorumStore(await openKeyValues(new MemoryKeyValueStorage()));
    expect(fresh.recovery.isEmpty).toBe(true);
  });

  it('is unchanged by a second bootstrap', async () => {
    const storage = await populatedStorage();
    const again = await bootstrapQuorum(await openKeyValues(storage), [voterOf(3)]);
    expect(again.loaded.entries).toHaveLength(5);
  });

  it('loses an unflushed write atomically in a crash', async () => {
    const storage = await populatedStorage();
    const store = await openQuorumStore(await openKeyValues(storage));
    const hard = { term: makeTerm(2), vote: undefined, damage: undefined };
    void store.persist([{ kind: 'persist-hard-state', hard }, append(entry(6, 2))]).catch(() => {});
    storage.crash(new SeededRandom(1), 'drop');
    const { loaded, recovery } = await openQuorumStore(await openKeyValues(storage));
    expect([loaded.hard.term, loaded.entries.length, recovery.damagedFrom]).toEqual([
      1,
      5,
      undefined,
    ]);
  });

  it('reports no damage after one write installs a snapshot and appends', async () => {
    const storage = await populatedStorage();
    const store = await openQuorumStore(await openKeyValues(storage));
    const snapshot = { ...snapshotAt(3, 'state'), term: makeTerm(2) };
    await store.persist([{ kind: 'install-snapshot', snapshot }, append(entry(4, 2))]);
    const { loaded, recovery } = await openQuorumStore(await openKeyValues(storage));
    expect(loaded.entries).toEqual([entry(4, 2)]);
    expect([recovery.damagedFrom, loaded.hard.damage]).toEqual([undefined, undefined]);
  });

  it('reports no damage after truncating and replacing entries', async () => {
    const storage = await populatedStorage();
    const store = await openQuorumStore(await openKeyValues(storage));
    await store.persist([{ kind: 'truncate', from: logIndex(3) }, append(entry(3, 2))]);
    const { loaded, recovery } = await openQuorumStore(await openKeyValues(storage));
    expect(loaded.entries.map(({ term }) => term)).toEqual([1, 1, 2]);
    expect(recovery.damagedFrom).toBeUndefined();
  });

  it('compacts the log for a saved snapshot and resets it for an installed one', async () => {
    const storage = await populatedStorage();
    const store = await openQuorumStore(await openKeyValues(storage));
    const compactTo = { index: logIndex(3), term: makeTerm(1) };
    await store.persist([{ kind: 'save-snapshot', snapshot: snapshotAt(4, 'four'), compactTo }]);
    const saved = (await openQuorumStore(await openKeyValues(storage))).loaded;
    expect([saved.snapshot?.index, saved.base.index]).toEqual([4, 3]);
    expect(saved.entries.map(({ index }) => index)).toEqual([4, 5]);
    await store.persist([
      { kind: 'install-snapshot', snapshot: snapshotAt(9, 'nine') },
      append(entry(10)),
    ]);
    const installed = (await openQuorumStore(await openKeyValues(storage))).loaded;
    expect(Buffer.from(installed.snapshot?.data ?? []).toString()).toBe('nine');
    expect(installed.entries.map(({ index }) => index)).toEqual([10]);
  });

  it('marks the log as damaged and quarantines its data when an entry is corrupt', async () => {
    const storage = await populatedStorage();
    await corruptRow(storage, 'quorum-log', entryKey(3));
    const { loaded, recovery } = await openQuorumStore(await openKeyValues(storage));
    expect(recovery.damagedFrom).toBe(3);
    expect(loaded.hard.damage).toEqual({ term: 1, lostTo: 5, last: { index: 5, term: 1 } });
    expect(loaded.entries.map(({ index }) => index)).toEqual([1, 2]);
    const keyValues = await openKeyValues(storage);
    expect([...keyValues.range('quorum-damaged', {})]).toHaveLength(3);
    const again = await openQuorumStore(keyValues);
    expect(again.loaded.hard.damage).toEqual({ term: 1, lostTo: 5, last: { index: 5, term: 1 } });
  });

  it.each([
    { stale: [3], missing: [] },
    { stale: [4], missing: [] },
    { stale: [3, 4, 5], missing: [] },
    { stale: [3], missing: [4] },
  ])(
    'never applies the replaced entries $stale that a stale block brings back (missing: $missing)',
    async ({ stale, missing }) => {
      const keyValues = await openKeyValues(await populatedStorage());
      const rows = [...stale, ...missing].map((index) => ({
        table: 'quorum-log',
        key: entryKey(index),
        value: stale.includes(index) ? keyValues.get('quorum-log', entryKey(index)) : undefined,
      }));
      const truncate = { kind: 'truncate', from: logIndex(3), lastTerm: makeTerm(1) } as const;
      const replacements = append(entry(3, 2), entry(4, 2), entry(5, 2));
      await (await openQuorumStore(keyValues)).persist([truncate, replacements], logIndex(5));
      await keyValues.commit(rows);
      const { loaded } = await openQuorumStore(keyValues);
      expect(loaded.hard.damage?.last).toEqual({ index: 5, term: 2 });
      const committed = loaded.entries.slice(0, loaded.commitIndex);
      expect(committed.filter(({ index, term }) => index >= 3 && term === 1)).toEqual([]);
    },
  );

  it('reports damage when an entry is stored under the key of another', async () => {
    const keyValues = await openKeyValues(await populatedStorage());
    const value = keyValues.get('quorum-log', entryKey(2));
    await keyValues.commit([{ table: 'quorum-log', key: entryKey(4), value }]);
    expect((await openQuorumStore(keyValues)).recovery.damagedFrom).toBe(4);
  });

  it('reports damage when a chunk of the snapshot has the bytes of an older one', async () => {
    const keyValues = await openKeyValues(await populatedStorage());
    const store = await openQuorumStore(keyValues);
    await store.persist([{ kind: 'install-snapshot', snapshot: snapshotAt(9, 'new') }]);
    const key = chunkKey(logIndex(9), 0);
    await keyValues.commit([{ table: 'quorum-snapshot', key, value: Buffer.from('old') }]);
    const { loaded } = await openQuorumStore(keyValues);
    expect([loaded.snapshot, loaded.hard.damage?.lostTo]).toEqual([undefined, 9]);
  });

  it('reports damage when the log ends before its recorded last index', async () => {
    const storage = await populatedStorage();
    const keyValues = await openKeyValues(storage);
    await keyValues.commit([{ table: 'quorum-log', key: entryKey(5), value: undefined }]);
    const { loaded, recovery } = await openQuorumStore(keyValues);
    expect([recovery.damagedFrom, loaded.hard.damage?.lostTo]).toEqual([5, 5]);
  });

  it('discards entries beyond the recorded last index as a torn write', async () => {
    const storage = await populatedStorage();
    const keyValues = await openKeyValues(storage);
    await keyValues.commit([{ table: 'quorum-log', key: entryKey(6), value: Buffer.from('torn') }]);
    const { loaded, recovery } = await openQuorumStore(keyValues);
    expect([loaded.entries.length, recovery.tornRows, loaded.hard.damage]).toEqual([
      5,
      1,
      undefined,
    ]);
    expect((await openQuorumStore(keyValues)).recovery.tornRows).toBe(0);
  });

  it('reports no damage for corrupt entries that the snapshot covers', async () => {
    const storage = await populatedStorage();
    const store = await openQuorumStore(await openKeyValues(storage));
    const compactTo = { index: logIndex(1), term: makeTerm(1) };
    await store.persist([{ kind: 'save-snapshot', snapshot: snapshotAt(4, 'four'), compactTo }]);
    await corruptRow(storage, 'quorum-log', entryKey(2));
    const { loaded, recovery } = await openQuorumStore(await openKeyValues(storage));
    expect([loaded.base.index, loaded.entries.length, recovery.damagedFrom]).toEqual([
      4,
      1,
      undefined,
    ]);
  });

  it('treats a corrupt index range as data loss and a corrupt vote as fatal', async () => {
    const storage = await populatedStorage();
    await corruptRow(storage, 'quorum', boundsKey);
    const { loaded } = await openQuorumStore(await openKeyValues(storage));
    expect(loaded.hard.damage?.lostTo).toBe(Number.POSITIVE_INFINITY);
    await corruptRow(storage, 'quorum', hardStateKey);
    await expect(openQuorumStore(await openKeyValues(storage))).rejects.toMatchObject({
      code: 'CORRUPT_LOG',
    });
  });

  it('starts empty and marked as damaged when the snapshot is corrupt', async () => {
    const storage = await populatedStorage();
    const store = await openQuorumStore(await openKeyValues(storage));
    const compactTo = { index: logIndex(3), term: makeTerm(1) };
    await store.persist([{ kind: 'save-snapshot', snapshot: snapshotAt(4, 'four'), compactTo }]);
    const keyValues = await openKeyValues(storage);
    const [chunk] = [...keyValues.range('quorum-snapshot', {})];
    await corruptRow(storage, 'quorum-snapshot', chunk?.key ?? Buffer.alloc(0));
    const { loaded } = await openQuorumStore(await openKeyValues(storage));
    expect([loaded.snapshot, loaded.base.index, loaded.entries.length]).toEqual([undefined, 0, 0]);
    expect(loaded.hard.damage?.lostTo).toBe(5);
  });
});

describe('QuorumStore with random writes and corruption', () => {
  test('keeps every acknowledged entry or reports damage, over 300 seeds', {
    tags: 'slow',
  }, async () => {
    for (let seed = 1; seed <= 300; seed++) {
      await runRandomizedStore(seed).catch((caught: unknown) => {
        throw new Error(`seed ${seed} failed`, { cause: caught });
      });
    }
  });

  test('does not truncate below the snapshot when the recorded index range is stale', async () => {
    for (const seed of [28, 410, 624]) await runRandomizedStore(seed);
  });
});
