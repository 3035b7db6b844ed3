/**
 * Persists a Raft member's hard state, log and snapshot in a synced key-value store, and recovers
 * them at startup.
 *
 * Invariants:
 * 1. The effects of one step are written in one atomic commit.
 * 2. They are flushed when `persist` resolves.
 * 3. Every commit also records the log's bounds, so that missing entries at the end are detected as
 *    damage (rules damaged-voter-never-leads and torn-tail-or-corruption).
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { type LogIndex, logIndex, term as makeTerm, type Term } from '../../proto/model/offset.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import type { KeyValueChange, KeyValueStore } from '../../proto/runtime/key-value.ts';
import type { PersistEffect, Snapshot } from './core/effects.ts';
import { isUpToDate, type LogEntry, type LogPosition } from './core/log.ts';
import type { HardState, Salvaged } from './core/state.ts';
import {
  boundsKey,
  chunkBytes,
  chunkKey,
  damagedSnapshotKey,
  decodeBounds,
  decodeEntry,
  decodeHardState,
  decodeSnapshotRow,
  encodeBounds,
  encodeEntry,
  encodeHardState,
  encodeSnapshotRow,
  entryKey,
  hardStateKey,
  type LogBounds,
  lastPosition,
  type StoredEntry,
  snapshotKey,
} from './store-rows.ts';
import { loadSalvaged } from './store-salvage.ts';

export interface QuorumStore {
  readonly loaded: LoadedQuorum;
  readonly recovery: QuorumRecovery;
  /** Writes and flushes the effects atomically. A rejection is fatal (rule failed-flush-is-fatal). */
  persist(effects: readonly PersistEffect[], commitIndex?: LogIndex): Promise<void>;
}

/** Loads the store and commits any repairs, so that damage is marked before the member can vote. */
export async function openQuorumStore(store: KeyValueStore): Promise<QuorumStore> {
  const { loaded, recovery, repairs } = loadQuorum(store);
  if (repairs.length > 0) await store.commit(repairs);
  let bounds = boundsOf(loaded);
  return {
    loaded,
    recovery,
    persist(effects, commitIndex = loaded.commitIndex) {
      const batch = new WriteBatch({ ...bounds, commitIndex });
      for (const effect of effects) batch.add(effect);
      bounds = batch.bounds;
      return store.commit(batch.changes());
    },
  };
}

/** Translates the effects of one step into key-value changes. */
class WriteBatch {
  readonly #changes: KeyValueChange[] = [];
  #durableBefore: LogIndex;
  #base: LogPosition;
  #lastIndex: LogIndex;
  #lastTerm: Term | undefined;
  #hardState: Buffer | undefined;
  readonly #commitIndex: LogIndex | undefined;

  constructor(bounds: LogBounds) {
    this.#base = bounds.base;
    this.#commitIndex = bounds.commitIndex;
    this.#lastIndex = bounds.lastIndex;
    this.#lastTerm = bounds.lastTerm;
    this.#durableBefore = bounds.lastIndex;
  }

  get bounds(): LogBounds {
    return {
      base: this.#base,
      lastIndex: this.#lastIndex,
      lastTerm: this.#lastTerm,
      commitIndex: this.#commitIndex,
    };
  }

  add(effect: PersistEffect): void {
    switch (effect.kind) {
      case 'persist-hard-state':
        this.#hardState = encodeHardState(effect.hard);
        return;
      case 'truncate':
        this.#removeEntries(effect.from, this.#lastIndex);
        this.#lastIndex = logIndex(effect.from - 1);
        this.#lastTerm = effect.lastTerm;
        // Replacement entries must not claim that the truncated ones are durable.
        this.#durableBefore = logIndex(Math.min(this.#durableBefore, effect.from - 1));
        return;
      case 'append':
        for (const entry of effect.entries) {
          const row = encodeEntry(entry, this.#durableBefore, this.#lastTerm);
          this.#put('quorum-log', entryKey(entry.index), row);
          this.#lastTerm = entry.term;
          this.#lastIndex = entry.index;
        }
        return;
      case 'save-snapshot':
        this.#saveSnapshot(effect.snapshot);
        this.#removeEntries(this.#base.index + 1, effect.compactTo.index);
        this.#base = effect.compactTo;
        return;
      case 'install-snapshot':
        this.#saveSnapshot(effect.snapshot);
        this.#removeEntries(0, Number.MAX_SAFE_INTEGER);
        this.#base = { index: effect.snapshot.index, term: effect.snapshot.term };
        this.#lastIndex = effect.snapshot.index;
        this.#lastTerm = effect.snapshot.term;
        // Likewise, recovery must not count the discarded log as lost.
        this.#durableBefore = logIndex(Math.min(this.#durableBefore, effect.snapshot.index));
        return;
    }
  }

  changes(): readonly KeyValueChange[] {
    this.#put('quorum', boundsKey, encodeBounds(this.bounds));
    if (this.#hardState !== undefined) this.#put('quorum', hardStateKey, this.#hardState);
    return this.#changes;
  }

  #put(table: string, key: Buffer, value: Buffer): void {
    this.#changes.push({ table, key, value });
  }

  #removeEntries(from: number, to: number): void {
    if (to < from) return;
    this.#changes.push({
      table: 'quorum-log',
      key: entryKey(from),
      removeTo: entryKey(Math.min(to + 1, Number.MAX_SAFE_INTEGER)),
    });
  }

  #saveSnapshot(snapshot: Snapshot): void {
    const chunks = Math.ceil(snapshot.bytes / chunkBytes);
    this.#changes.push({
      table: 'quorum-snapshot',
      key: entryKey(0),
      removeTo: entryKey(Number.MAX_SAFE_INTEGER),
    });
    const chunkChecksums: number[] = [];
    for (let chunk = 0; chunk < chunks; chunk++) {
      const from = chunk * chunkBytes;
      const data = snapshot.data.subarray(from, from + chunkBytes);
      this.#put('quorum-snapshot', chunkKey(snapshot.index, chunk), Buffer.from(data));
      chunkChecksums.push(crc32c(data));
    }
    this.#put('quorum', snapshotKey, encodeSnapshotRow({ head: snapshot, chunks, chunkChecksums }));
    this.#changes.push({ table: 'quorum', key: damagedSnapshotKey, value: undefined });
  }
}

/** The persisted state that a member starts from. */
export interface LoadedQuorum {
  readonly hard: HardState;
  readonly snapshot: Snapshot | undefined;
  readonly base: LogPosition;
  readonly entries: readonly LogEntry[];
  /** Set while the log is damaged. */
  readonly salvaged?: Salvaged | undefined;
  /** Entries up to here are committed, so no leader may replace them. */
  readonly commitIndex?: LogIndex | undefined;
}

/** The findings of startup recovery. */
interface QuorumRecovery {
  /** True if this store never belonged to a quorum. */
  readonly isEmpty: boolean;
  /** The number of rows discarded from an incomplete write. */
  readonly tornRows: number;
  /** The first index that cannot be trusted, if any. */
  readonly damagedFrom: LogIndex | undefined;
}

interface LoadResult {
  readonly loaded: LoadedQuorum;
  readonly recovery: QuorumRecovery;
  readonly repairs: readonly KeyValueChange[];
}

const logStart: LogPosition = { index: logIndex(0), term: makeTerm(0) };
export const emptyHardState: HardState = { term: makeTerm(0), vote: undefined, damage: undefined };

/**
 * Reads the store without changing it, and distinguishes a torn write from damage (rule torn-tail-or-corruption).
 *
 * Rows beyond the recorded bounds come from an incomplete write. They were never acknowledged and
 * are discarded. A missing or corrupt row within the bounds may have been acknowledged. The log
 * then ends before that row, the rest is quarantined, and a damage marker stops the member from
 * leading until its peers have replaced the entries (rules damaged-voter-never-leads and
 * voters-repair-without-leader).
 */
export function loadQuorum(store: KeyValueStore): LoadResult {
  const hard = loadHardState(store);
  if (hard === undefined) {
    return {
      loaded: { hard: emptyHardState, snapshot: undefined, base: logStart, entries: [] },
      recovery: { isEmpty: true, tornRows: 0, damagedFrom: undefined },
      repairs: [],
    };
  }
  const boundsValue = store.get('quorum', boundsKey);
  const bounds = boundsValue === undefined ? undefined : decodeBounds(boundsValue);
  const snapshot = loadSnapshot(store);
  const { base, entries, stray, durableTo } = loadLog(store, { bounds, snapshot });
  const last = entries.at(-1)?.index ?? base.index;
  // Without the bounds, any index may have been acknowledged.
  const recordedTo = bounds?.lastIndex ?? Number.POSITIVE_INFINITY;
  // Entries covered by the snapshot were durable, whatever the bounds say.
  const coveredTo = snapshot === 'damaged' ? 0 : (snapshot?.index ?? 0);
  const lostTo = Math.max(recordedTo, durableTo, coveredTo);
  const isDamaged = last < lostTo || snapshot === 'damaged';
  const kept = entries.filter(({ index }) => index <= lostTo);
  const formerLast = bounds?.lastIndex === lostTo ? lastPosition(bounds) : undefined;
  const marked = isDamaged ? withDamage(hard, lostTo, formerLast) : hard;
  const end = kept.at(-1)?.index ?? base.index;
  // Only its successors show that an entry is not an old one that a later leader has replaced.
  const mayBeStale = isDamaged && kept.at(-1)?.term !== bounds?.lastTerm;
  const loaded = {
    hard: marked,
    snapshot: snapshot === 'damaged' ? undefined : snapshot,
    base,
    entries: kept,
    salvaged: marked.damage && loadSalvaged(store, end, snapshot === 'damaged'),
    commitIndex: logIndex(mayBeStale ? 0 : Math.min(bounds?.commitIndex ?? 0, end)),
  };
  const torn = stray + entries.length - kept.length;
  const isRebased = bounds !== undefined && base.index !== bounds.base.index;
  const damagedFrom = isDamaged ? logIndex(end + 1) : undefined;
  return {
    loaded,
    recovery: { isEmpty: false, tornRows: isDamaged ? 0 : torn, damagedFrom },
    repairs: isDamaged || torn > 0 || isRebased ? buildRepairs(store, loaded, isDamaged) : [],
  };
}

/** Returns undefined for an unused store. Throws if the vote was lost, to prevent a double vote. */
function loadHardState(store: KeyValueStore): HardState | undefined {
  const value = store.get('quorum', hardStateKey);
  if (value === undefined) {
    for (const _ of store.range('quorum-log', { limit: 1 })) throw voteLostError();
    if (store.get('quorum', boundsKey) !== undefined) throw voteLostError();
    return undefined;
  }
  const hard = decodeHardState(value);
  if (hard === undefined) throw voteLostError();
  return hard;
}

function voteLostError(): HighwaterError {
  return new HighwaterError(
    'CORRUPT_LOG',
    "this controller's stored term and vote are missing or corrupt; empty its storage and add the node to the quorum as a new voter",
  );
}

function loadSnapshot(store: KeyValueStore): Snapshot | 'damaged' | undefined {
  const value = store.get('quorum', snapshotKey);
  if (value === undefined) return undefined;
  const row = decodeSnapshotRow(value);
  if (row === undefined) return 'damaged';
  const { head, chunks } = row;
  const parts: Buffer[] = [];
  for (let chunk = 0; chunk < chunks; chunk++) {
    const part = store.get('quorum-snapshot', chunkKey(head.index, chunk));
    if (part === undefined) return 'damaged';
    parts.push(part);
  }
  const data = Buffer.concat(parts);
  const isIntact = data.length === head.bytes && crc32c(data) === head.checksum;
  return isIntact ? { ...head, data } : 'damaged';
}

/**
 * Loads the log so that it leaves no gap after the snapshot (rule atomic-snapshots). Entries before the
 * snapshot only serve lagging followers, so if they are corrupt the log starts at the snapshot.
 */
function loadLog(
  store: KeyValueStore,
  known: {
    readonly bounds: LogBounds | undefined;
    readonly snapshot: Snapshot | 'damaged' | undefined;
  },
): FoundEntries & { readonly base: LogPosition } {
  const { bounds, snapshot } = known;
  const recorded = bounds?.base;
  const covered = snapshot === 'damaged' ? logStart : (snapshot ?? logStart);
  const atSnapshot = { index: covered.index, term: covered.term };
  const isUsable = snapshot !== 'damaged' && (recorded?.index ?? covered.index) <= covered.index;
  const base = isUsable ? (recorded ?? atSnapshot) : atSnapshot;
  const found = loadEntries(store, base, bounds);
  const last = found.entries.at(-1)?.index ?? base.index;
  const { term } = found.entries[covered.index - base.index - 1] ?? base;
  if (last >= covered.index && term === covered.term) return { ...found, base };
  return { ...loadEntries(store, atSnapshot, bounds), base: atSnapshot };
}

interface FoundEntries {
  /** The contiguous valid entries after the base. */
  readonly entries: readonly LogEntry[];
  /** The number of rows from the first gap or corrupt row onwards. */
  readonly stray: number;
  /** The highest `durableBefore` of any valid row, including stray rows. */
  readonly durableTo: number;
}

function loadEntries(store: KeyValueStore, base: LogPosition, bounds?: LogBounds): FoundEntries {
  const entries: LogEntry[] = [];
  let term = base.term;
  let stray = 0;
  let durableTo = 0;
  for (const { key, value } of store.range('quorum-log', { from: entryKey(base.index + 1) })) {
    const index = base.index + entries.length + 1;
    const stored = decodeEntry(value);
    durableTo = Math.max(durableTo, stored?.durableBefore ?? 0);
    const isNext = stray === 0 && key.equals(entryKey(index)) && stored?.entry.index === index;
    if (stored === undefined || !isNext || !fitsTerms(stored, term, bounds)) {
      stray++;
      continue;
    }
    term = stored.entry.term;
    entries.push(stored.entry);
  }
  return { entries, stray, durableTo };
}

/**
 * A stale block can bring back a replaced entry, which is valid but has another term
 * (rule torn-tail-or-corruption).
 */
function fitsTerms(
  { entry, previousTerm }: StoredEntry,
  before: Term,
  bounds?: LogBounds,
): boolean {
  if (entry.term < before || (previousTerm ?? before) !== before) return false;
  return entry.index !== bounds?.lastIndex || entry.term === (bounds.lastTerm ?? entry.term);
}

/** New damage adds to any that is not repaired yet. */
function withDamage(hard: HardState, lostTo: number, end: LogPosition | undefined): HardState {
  const before = hard.damage ?? { term: hard.term, lostTo, last: end };
  const last = end && before.last && (isUpToDate(end, before.last) ? end : before.last);
  const term = makeTerm(Math.max(before.term, hard.term));
  return { ...hard, damage: { term, lostTo: Math.max(before.lostTo, lostTo), last } };
}

function boundsOf({ base, entries, commitIndex }: LoadedQuorum): LogBounds {
  const last = entries.at(-1) ?? base;
  return { base, lastIndex: last.index, lastTerm: last.term, commitIndex };
}

/** Builds one commit that quarantines or deletes bad rows and updates the marker and bounds. */
function buildRepairs(
  store: KeyValueStore,
  loaded: LoadedQuorum,
  isDamaged: boolean,
): readonly KeyValueChange[] {
  const { hard, snapshot, base } = loaded;
  const bounds = boundsOf(loaded);
  const from = entryKey(bounds.lastIndex + 1);
  const changes: KeyValueChange[] = [
    { table: 'quorum-log', key: from, removeTo: entryKey(Number.MAX_SAFE_INTEGER) },
    { table: 'quorum-log', key: entryKey(0), removeTo: entryKey(base.index + 1) },
    { table: 'quorum', key: boundsKey, value: encodeBounds(bounds) },
    { table: 'quorum', key: hardStateKey, value: encodeHardState(hard) },
  ];
  if (!isDamaged) return changes;
  const head = snapshot === undefined ? store.get('quorum', snapshotKey) : undefined;
  if (head !== undefined)
    changes.push(
      { table: 'quorum', key: snapshotKey, value: undefined },
      { table: 'quorum', key: damagedSnapshotKey, value: head },
    );
  const quarantined = [...store.range('quorum-log', { from })].map(({ key, value }) => ({
    table: 'quorum-damaged',
    key,
    value,
  }));
  return [...quarantined, ...changes];
}
