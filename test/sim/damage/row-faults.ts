/** The ways in which damage to a store's file shows in its rows. */
import { checksumTable } from '../../../broker/storage/checksummed-store.ts';
import { logTables } from '../../../broker/storage/log-store.ts';
import { indexTables } from '../../../broker/storage/segment/index-store.ts';
import type { KeyValueEntry } from '../../../proto/runtime/key-value.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import type { MachineStorage } from '../../../tools/testing/virtual/virtual-node.ts';
import { choose, type World } from '../world.ts';

/** A node can rebuild these from its segments, or has a second copy, so damage to them is no loss of storage. */
export const derivedTables = [
  'log-producers',
  'log-aborted',
  'log-compaction',
  'log-segment-sizes',
  ...indexTables,
];
export const primaryTables = ['log-record', 'log-active', 'log-node', checksumTable];

export const rowFaultKinds = ['flipped key', 'flipped value', 'deleted row', 'stale row'] as const;

/** Damages a random row of a stopped node's table, without updating any checksum. */
export async function damageRow(
  { time }: World,
  target: {
    readonly table: string;
    readonly now: MachineStorage;
    readonly earlier: MachineStorage;
  },
  random: SeededRandom,
): Promise<(typeof rowFaultKinds)[number] | undefined> {
  const { table } = target;
  const open = ({ storage }: MachineStorage) =>
    table === indexTables[0]
      ? storage
          .mount(time.clock)
          .open('/data/index', { durability: 'unsynced', tables: indexTables })
      : storage
          .mount(time.clock)
          .open('/data/meta', { durability: 'synced', tables: [...logTables, checksumTable] });
  const [store, earlier] = [await open(target.now), await open(target.earlier)];
  try {
    const rows = [...store.range(table, {})];
    if (rows.length === 0) return undefined;
    const [{ key, value }, kind] = [choose(random, rows), choose(random, rowFaultKinds)];
    const stale = earlier.get(table, key);
    const replacements: Record<typeof kind, KeyValueEntry | undefined> = {
      'flipped key': { key: flipped(key, random), value },
      'flipped value': { key, value: flipped(value, random) },
      'deleted row': undefined,
      'stale row': stale && { key, value: stale },
    };
    const row = replacements[kind];
    await store.commit([{ table, key, value: undefined }, ...(row ? [{ table, ...row }] : [])]);
    return kind;
  } finally {
    await Promise.all([store.close(), earlier.close()]);
  }
}

/** Empties a table of a stopped node, without updating any checksum. */
export async function deleteLogRows(
  { time }: World,
  { storage }: MachineStorage,
  table = 'log-record',
): Promise<void> {
  const options = { durability: 'synced', tables: logTables } as const;
  const store = await storage.mount(time.clock).open('/data/meta', options);
  await store.commit(
    Array.from(store.range(table, {}), ({ key }) => ({ table, key, value: undefined })),
  );
  await store.close();
}

function flipped(bytes: Buffer, random: SeededRandom): Buffer {
  const copy = Buffer.from(bytes);
  const at = random.below(Math.max(1, copy.length));
  if (at < copy.length) copy.writeUInt8(copy.readUInt8(at) ^ (1 << random.below(8)), at);
  return copy;
}
