/** Feeds committed entries to the replicated state machine, and decides when to snapshot it. */
import { invariant } from '../../proto/model/invariant.ts';
import { type LogIndex, logIndex } from '../../proto/model/offset.ts';
import { type Steps } from '../../proto/model/steps.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import type { Snapshot } from './core/effects.ts';
import { entryBytes, type LogEntry } from './core/log.ts';
import type { TakenSnapshot } from './core/snapshot.ts';

/** Implementations must be deterministic (rule B4.13). */
export interface QuorumStateMachine {
  /** Applies committed entries in order. `noop` and `config` entries change nothing. */
  apply(entries: readonly LogEntry[]): void;
  /** Replaces the state with a snapshot that any member took at `index`. */
  restore(data: Uint8Array, index: LogIndex): void;
  /** Serializes the state as of this call. The chunks may be read while further entries are applied. */
  snapshot(): Iterable<Uint8Array>;
}

/**
 * Snapshot after this many entries, however small. All members delete the compacted rows in one
 * write at about the same time, and a quiet cluster would accumulate hundreds of thousands.
 */
const maxEntriesPerSnapshot = 20_000;
/**
 * Also snapshot after this many entries if together they are larger than the last snapshot, since
 * replay at startup is much slower than a restore. This at most doubles the bytes written.
 */
const minEntriesForEarlySnapshot = 1_000;

export class StateMachineDriver {
  readonly #stateMachine: QuorumStateMachine;
  readonly #snapshotEveryBytes: number;
  #appliedIndex = logIndex(0);
  /** Bytes applied since the last snapshot. */
  #bytes = 0;
  #snapshotIndex = logIndex(0);
  #snapshotBytes = 0;
  #endsWithCommand = false;

  constructor(stateMachine: QuorumStateMachine, snapshotEveryBytes: number) {
    this.#stateMachine = stateMachine;
    this.#snapshotEveryBytes = snapshotEveryBytes;
  }

  get appliedIndex(): LogIndex {
    return this.#appliedIndex;
  }

  restore({ data, index }: Snapshot): void {
    this.#stateMachine.restore(data, index);
    this.#appliedIndex = index;
    this.#snapshotBytes = data.length;
    this.#resetCounters();
  }

  apply(entries: readonly LogEntry[]): void {
    const last = entries.at(-1);
    if (last === undefined) return;
    invariant(
      entries[0]?.index === this.#appliedIndex + 1,
      'Raft entries must be applied in order, exactly once',
    );
    this.#stateMachine.apply(entries);
    this.#appliedIndex = last.index;
    this.#endsWithCommand = last.body.kind === 'command';
    for (const entry of entries) this.#bytes += entryBytes(entry);
  }

  /**
   * Takes a snapshot if one is due and the last entry was a command. A member that restores it uses
   * its index as the metadata revision, so at any other entry it would report a revision that
   * members replaying the log never reach.
   */
  maybeSnapshot(): Steps<TakenSnapshot> | undefined {
    if (!this.#isDue || !this.#endsWithCommand) return undefined;
    this.#resetCounters();
    return this.#collect(this.#appliedIndex, this.#stateMachine.snapshot());
  }

  *#collect(index: LogIndex, chunks: Iterable<Uint8Array>): Steps<TakenSnapshot> {
    const collected: Uint8Array[] = [];
    for (const chunk of chunks) {
      collected.push(chunk);
      yield chunk.length / 32;
    }
    const data = Buffer.concat(collected);
    this.#snapshotBytes = data.length;
    return { index, data, checksum: crc32c(data) };
  }

  get #isDue(): boolean {
    const entries = this.#appliedIndex - this.#snapshotIndex;
    if (this.#bytes >= this.#snapshotEveryBytes || entries >= maxEntriesPerSnapshot) return true;
    return entries >= minEntriesForEarlySnapshot && this.#bytes >= this.#snapshotBytes;
  }

  #resetCounters(): void {
    this.#snapshotIndex = this.#appliedIndex;
    this.#bytes = 0;
  }
}
