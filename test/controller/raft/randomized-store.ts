/**
 * A randomized test of the Raft store: random writes and crashes, then one corrupted row. The store
 * must either keep everything it acknowledged or report damage.
 */
import type { PersistEffect, Snapshot } from '../../../controller/raft/core/effects.ts';
import type { LogEntry, LogPosition } from '../../../controller/raft/core/log.ts';
import {
  type LoadedQuorum,
  openQuorumStore,
  type QuorumStore,
} from '../../../controller/raft/store.ts';
import { boundsKey, quorumTables } from '../../../controller/raft/store-rows.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { logIndex, term as makeTerm } from '../../../proto/model/offset.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import type { KeyValueChange, KeyValueStore } from '../../../proto/runtime/key-value.ts';
import { MemoryKeyValueStorage } from '../../../tools/testing/virtual/memory-key-value.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { bootstrapQuorum } from './bootstrap-quorum.ts';
import { voterOf } from './scenarios/core-cluster.ts';

interface Acknowledged {
  readonly snapshot: Snapshot | undefined;
  readonly base: LogPosition;
  readonly entries: readonly LogEntry[];
}

const voters = [voterOf(1), voterOf(2)];

export async function runRandomizedStore(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const storage = new MemoryKeyValueStorage();
  const formed = await bootstrapQuorum(await openKeyValues(storage), voters);
  let known: Acknowledged = knownOf(formed.loaded);
  let store = await openQuorumStore(await openKeyValues(storage));
  const olderBounds: (Buffer | undefined)[] = [];
  /** The `durableBefore` index recorded by the last append. */
  let groupFrom = 0;
  /** The entries as they were before the last truncation. */
  let staleRows: KeyValueChange[] = [];
  for (let step = 2 + random.below(12); step > 0; step--) {
    const { effects, after } = randomWrite(random, known, step);
    olderBounds.push((await openKeyValues(storage)).get('quorum', boundsKey));
    for (const effect of effects) {
      if (effect.kind === 'append') groupFrom = (effect.entries[0]?.index ?? 1) - 1;
    }
    if (effects[0]?.kind === 'truncate') {
      const rows = (await openKeyValues(storage)).range('quorum-log', {});
      staleRows = Array.from(rows, (row) => ({ table: 'quorum-log', ...row }));
    }
    await store.persist(effects);
    known = after;
    if (random.below(4) > 0) continue;
    store = await reopenAfterCrash(random, storage, known);
  }
  const keyValues = await openKeyValues(storage);
  const isOlder = random.below(4) === 0;
  const value = olderBounds[random.below(olderBounds.length)];
  const older = { table: 'quorum', key: boundsKey, value };
  const change = isOlder ? older : randomCorruption(random, keyValues);
  if (staleRows.length > 0 && random.below(2) === 0)
    return checkStaleBlock(
      keyValues,
      staleRows.slice(0, 1 + random.below(staleRows.length)),
      known,
    );
  await keyValues.commit([change]);
  const { loaded, recovery } = await openQuorumStore(keyValues);
  const isReported = loaded.hard.damage !== undefined && recovery.damagedFrom !== undefined;
  // With stale bounds, the last append looks like an incomplete write and may be discarded.
  const requiredTo = isOlder ? groupFrom : lastOf(known);
  check(loaded, known, isReported ? 0 : requiredTo);
}

/** Old entries may stay in a damaged log, as a deposed leader's do, but must not count as committed. */
async function checkStaleBlock(
  keyValues: KeyValueStore,
  rows: readonly KeyValueChange[],
  known: Acknowledged,
): Promise<void> {
  await (await openQuorumStore(keyValues)).persist([], logIndex(lastOf(known)));
  await keyValues.commit(rows.filter(({ table, key }) => keyValues.get(table, key) !== undefined));
  const { loaded } = await openQuorumStore(keyValues);
  const trustedTo = loaded.hard.damage === undefined ? Infinity : (loaded.commitIndex ?? 0);
  const coveredTo = loaded.snapshot?.index ?? 0;
  for (const { index, term } of loaded.entries)
    invariant(
      index > Math.max(trustedTo, coveredTo) ||
        known.entries.some((entry) => entry.index === index && entry.term === term),
      'rule torn-tail-or-corruption: a replaced entry must not return as committed',
    );
}

/** Picks the next write: an append, a truncation with an append, or a snapshot. */
function randomWrite(
  random: SeededRandom,
  known: Acknowledged,
  step: number,
): { readonly effects: readonly PersistEffect[]; readonly after: Acknowledged } {
  const last = lastOf(known);
  const termOf = (index: number): number =>
    known.entries.find((entry) => entry.index === index)?.term ?? known.base.term;
  const dice = random.below(10);
  if (dice < 2 && last > known.base.index) {
    const at = known.base.index + 1 + random.below(last - known.base.index);
    const snapshot = snapshotAt(at, termOf(at), step);
    const kept = known.base.index + random.below(at - known.base.index + 1);
    const compactTo = { index: logIndex(kept), term: makeTerm(termOf(kept)) };
    const entries = known.entries.filter(({ index }) => index > kept);
    return {
      effects: [{ kind: 'save-snapshot', snapshot, compactTo }],
      after: { snapshot, base: compactTo, entries },
    };
  }
  if (dice < 3) {
    const snapshot = snapshotAt(last + 1 + random.below(5), termOf(last), step);
    const after = { snapshot, base: { index: snapshot.index, term: snapshot.term }, entries: [] };
    return { effects: [{ kind: 'install-snapshot', snapshot }], after };
  }
  const least = Math.max(known.base.index, known.snapshot?.index ?? 0);
  const truncates = dice < 5 && last > least;
  const from = truncates ? least + 1 + random.below(last - least) : last + 1;
  const term = termOf(last) + (truncates ? 1 : 0);
  const added = Array.from({ length: 1 + random.below(4) }, (_, at) => entryAt(from + at, term));
  const append: PersistEffect = { kind: 'append', entries: added };
  const kept = known.entries.filter(({ index }) => index < from);
  return {
    effects: truncates
      ? [{ kind: 'truncate', from: logIndex(from), lastTerm: makeTerm(termOf(from - 1)) }, append]
      : [append],
    after: { ...known, entries: [...kept, ...added] },
  };
}

async function reopenAfterCrash(
  random: SeededRandom,
  storage: MemoryKeyValueStorage,
  known: Acknowledged,
): Promise<QuorumStore> {
  storage.crash(random);
  const store = await openQuorumStore(await openKeyValues(storage));
  invariant(
    store.recovery.damagedFrom === undefined,
    'rule torn-tail-or-corruption: a crash must not be reported as damage',
  );
  check(store.loaded, known, lastOf(known));
  return store;
}

function check(loaded: LoadedQuorum, known: Acknowledged, requiredTo: number): void {
  const { base, snapshot, entries } = loaded;
  const isReached = base.index <= (snapshot?.index ?? 0);
  invariant(isReached, 'rule atomic-snapshots: nothing is missing between snapshot and log');
  const end = entries.at(-1)?.index ?? base.index;
  invariant(
    end >= (snapshot?.index ?? 0),
    'rule atomic-snapshots: the log must reach the snapshot',
  );
  for (const [at, entry] of entries.entries()) {
    const original = known.entries.find(({ index }) => index === entry.index);
    const isSame = JSON.stringify(original) === JSON.stringify(entry);
    invariant(
      entry.index === base.index + 1 + at && isSame,
      'rule raft-invariants: entries are those that were stored',
    );
  }
  if (snapshot !== undefined) {
    const isSame = known.snapshot !== undefined && snapshot.index === known.snapshot.index;
    const isWhole = isSame && Buffer.from(known.snapshot.data).equals(snapshot.data);
    invariant(isWhole, 'rule atomic-snapshots: a snapshot is whole or not there');
  }
  if (requiredTo === 0) return;
  invariant(
    end >= requiredTo,
    'rule torn-tail-or-corruption: acknowledged entries must be present or reported as lost',
  );
}

/** Flips a bit in, or deletes, one log, bounds or snapshot row. */
function randomCorruption(random: SeededRandom, store: KeyValueStore): KeyValueChange {
  const rows = ['quorum-log', 'quorum-snapshot', 'quorum'].flatMap((table) =>
    [...store.range(table, {})]
      .filter(({ key }) => key.toString() !== 'vote')
      .map(({ key, value }) => ({ table, key, value: Buffer.from(value) })),
  );
  const row = rows[random.below(rows.length)];
  invariant(row !== undefined, 'there is a row');
  if (random.below(3) === 0) return { ...row, value: undefined };
  const at = random.below(row.value.length);
  row.value.writeUInt8(row.value.readUInt8(at) ^ (1 << random.below(8)), at);
  return row;
}

function openKeyValues(storage: MemoryKeyValueStorage): Promise<KeyValueStore> {
  return storage.mount().open('meta', { durability: 'synced', tables: quorumTables });
}

function knownOf({ snapshot, base, entries }: LoadedQuorum): Acknowledged {
  return { snapshot, base, entries };
}

function lastOf({ entries, base }: Acknowledged): number {
  return entries.at(-1)?.index ?? base.index;
}

function entryAt(index: number, term: number): LogEntry {
  const data = Buffer.from(`change ${index} of ${term}`);
  return { index: logIndex(index), term: makeTerm(term), body: { kind: 'command', data } };
}

function snapshotAt(index: number, term: number, step: number): Snapshot {
  const data = Buffer.from(`snapshot ${index} of step ${step}`);
  const bytes = data.length;
  return {
    index: logIndex(index),
    term: makeTerm(term),
    voters,
    bytes,
    checksum: crc32c(data),
    data,
  };
}
