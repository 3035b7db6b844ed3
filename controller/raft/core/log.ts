/** The Raft log and its entries. */

import { invariant } from '../../../proto/model/invariant.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { type LogIndex, logIndex, type Term } from '../../../proto/model/offset.ts';
import type { Voter } from './voter.ts';

/**
 * - `noop` starts a leader's term (rule commit-only-current-term).
 * - `config` replaces the voter set.
 * - `command` is opaque data for the state machine.
 */
export type EntryBody =
  | { readonly kind: 'noop' }
  | { readonly kind: 'config'; readonly voters: readonly Voter[] }
  | { readonly kind: 'command'; readonly data: Uint8Array };

export interface LogEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly body: EntryBody;
}

/** By the Log Matching property, an index and its term identify the whole log up to that entry. */
export interface LogPosition {
  readonly index: LogIndex;
  readonly term: Term;
}

/** Consecutive entries of a log, and the position before them. */
export interface LogFragment {
  readonly previous: LogPosition;
  readonly entries: readonly LogEntry[];
}

/** Estimates the size of an entry, including overhead, for use in byte limits. */
export function entryBytes({ body }: LogEntry): number {
  switch (body.kind) {
    case 'noop':
      return 32;
    case 'config':
      return 32 + body.voters.length * 96;
    case 'command':
      return 32 + body.data.length;
  }
}

/**
 * An immutable in-memory view of all entries after `base`. Snapshots keep it short.
 *
 * Appending, truncating and compacting return a new view. Successive appends share one array, which
 * is copied only when a view is appended to for a second time.
 *
 * Invariants:
 * 1. Indexes are contiguous from `base.index + 1`.
 * 2. Terms never decrease along the log.
 * 3. A snapshot covers every entry through `base` (rule atomic-snapshots).
 */
export class LogView {
  /** The position before the first entry. Index 0 and term 0 if the log was never compacted. */
  readonly base: LogPosition;
  /** The sum of {@link entryBytes} over all entries. */
  readonly bytes: number;
  /** Shared with other views, which may have appended beyond `#count`. */
  readonly #entries: LogEntry[];
  readonly #count: number;

  private constructor(base: LogPosition, entries: LogEntry[], bytes: number) {
    this.base = base;
    this.#entries = entries;
    this.#count = entries.length;
    this.bytes = bytes;
  }

  static from(base: LogPosition, entries: readonly LogEntry[]): LogView {
    return new LogView(base, [], 0).append(entries);
  }

  get lastIndex(): LogIndex {
    return (this.base.index + this.#count) as LogIndex;
  }

  get lastTerm(): Term {
    return this.#entries[this.#count - 1]?.term ?? this.base.term;
  }

  get last(): LogPosition {
    return { index: this.lastIndex, term: this.lastTerm };
  }

  /** Returns undefined if `index` was compacted away or is past the end. */
  termAt(index: LogIndex): Term | undefined {
    if (index === this.base.index) return this.base.term;
    return this.entryAt(index)?.term;
  }

  entryAt(index: LogIndex): LogEntry | undefined {
    const at = index - this.base.index - 1;
    return at < this.#count ? this.#entries[at] : undefined;
  }

  /** Returns the entries from `from` to `to`, both inclusive. */
  between(from: LogIndex, to: LogIndex): readonly LogEntry[] {
    invariant(from > this.base.index, 'compacted Raft entries must not be read');
    const start = from - this.base.index - 1;
    return this.#entries.slice(start, Math.min(to - this.base.index, this.#count));
  }

  /**
   * Returns up to `maxBytes` of entries starting at `from`, but at least one if any exist. The
   * count is capped too: the receiver rejects a message with too many elements, and the leader
   * would resend it forever.
   */
  batchFrom(from: LogIndex, maxBytes: number): readonly LogEntry[] {
    const end = from + limits.maxRepeatedElements;
    let bytes = 0;
    let to = from - 1;
    for (let entry = this.entryAt(from); entry !== undefined && entry.index < end;) {
      bytes += entryBytes(entry);
      if (bytes > maxBytes && to >= from) break;
      to = entry.index;
      entry = this.entryAt(logIndex(to + 1));
    }
    return this.between(from, logIndex(to));
  }

  /** Returns the last position at or below `index` whose term is at most `term`, or else `base`. */
  lastWithTerm(index: LogIndex, term: Term): LogPosition {
    let at = Math.min(index, this.lastIndex);
    while (at > this.base.index && (this.termAt(at as LogIndex) ?? 0) > term) at--;
    if (at <= this.base.index) return this.base;
    return { index: at as LogIndex, term: this.termAt(at as LogIndex) ?? this.base.term };
  }

  append(added: readonly LogEntry[]): LogView {
    if (added.length === 0) return this;
    // Copy the array if another view has already appended to it.
    const isShared = this.#entries.length !== this.#count;
    const entries = isShared ? this.#entries.slice(0, this.#count) : this.#entries;
    let bytes = this.bytes;
    let term = this.lastTerm;
    for (const entry of added) {
      invariant(
        entry.index === this.base.index + entries.length + 1,
        'Raft log indexes must be contiguous',
      );
      invariant(entry.term >= term, 'terms must not decrease along the log');
      term = entry.term;
      bytes += entryBytes(entry);
      entries.push(entry);
    }
    return new LogView(this.base, entries, bytes);
  }

  /** Drops the entry at `from` and all later ones. */
  truncateFrom(from: LogIndex): LogView {
    invariant(from > this.base.index, 'compacted Raft entries must not be truncated');
    return this.#rebuild(this.base, this.#entries.slice(0, from - this.base.index - 1));
  }

  /** Drops the entries through `upTo`. A snapshot must cover them. */
  compactTo(upTo: LogIndex): LogView {
    const term = this.termAt(upTo);
    if (upTo <= this.base.index || term === undefined) return this;
    const kept = this.#entries.slice(upTo - this.base.index, this.#count);
    return this.#rebuild({ index: upTo, term }, kept);
  }

  #rebuild(base: LogPosition, entries: LogEntry[]): LogView {
    return new LogView(
      base,
      entries,
      entries.reduce((sum, entry) => sum + entryBytes(entry), 0),
    );
  }
}

/** Whether a log ending at `theirs` is at least as up to date as one at `own` (Raft §5.4.1). */
export function isUpToDate(theirs: LogPosition, own: LogPosition): boolean {
  if (theirs.term !== own.term) return theirs.term > own.term;
  return theirs.index >= own.index;
}
