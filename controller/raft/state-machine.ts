/**
 * Feeds committed entries to the replicated state machine, and decides when to snapshot it. That depends
 * only on the log, so that members take the same snapshots and can repair each other's
 * (rule voters-repair-without-leader).
 */
import { invariant } from '../../proto/model/invariant.ts';
import { type LogIndex, logIndex } from '../../proto/model/offset.ts';
import { type Steps } from '../../proto/model/primitives/steps.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import type { Snapshot } from './core/effects.ts';
import { entryBytes, type LogEntry } from './core/log.ts';
import type { TakenSnapshot } from './core/snapshot.ts';

/** Implementations must be deterministic (rule deterministic-replay). */
export interface QuorumStateMachine {
  /** Applies committed entries in order. `noop` and `config` entries change nothing. */
  apply(entries: readonly LogEntry[]): void;
  /** Replaces the state with a snapshot that any member took at `index`. */
  restore(data: Uint8Array, index: LogIndex): void;
  /** Serializes the state as of this call. The chunks may be read while further entries are applied. */
  snapshot(): Iterable<Uint8Array>;
}

/**
 * Snapshot at each multiple of this index, however small the entries. All members delete the compacted
 * rows in one write at about the same time, and a quiet cluster would accumulate hundreds of thousands.
 * It also realigns a member whose last snapshot is at a different index from the others'.
 */
const maxEntriesPerSnapshot = 20_000;
/**
 * Also snapshot at a multiple of this if the entries are larger than the last snapshot, since
 * replay at startup is much slower than a restore. This at most doubles the bytes written.
 */
const minEntriesForEarlySnapshot = 1_000;

export class StateMachineDriver {
  readonly #stateMachine: QuorumStateMachine;
  readonly #snapshotEveryBytes: number;
  #appliedIndex = logIndex(0);
  /** Bytes applied since the last snapshot. */
  #bytes = 0;
  #snapshotBytes = 0;
  #commandIndex = logIndex(0);
  /** The latest snapshot that has fallen due and has not been started. */
  #due: Steps<TakenSnapshot> | undefined;

  constructor(stateMachine: QuorumStateMachine, snapshotEveryBytes: number) {
    this.#stateMachine = stateMachine;
    this.#snapshotEveryBytes = snapshotEveryBytes;
  }

  get appliedIndex(): LogIndex {
    return this.#appliedIndex;
  }

  restore({ data, index }: Snapshot): void {
    this.#stateMachine.restore(data, index);
    this.#appliedIndex = this.#commandIndex = index;
    this.#snapshotBytes = data.length;
    this.#bytes = 0;
    this.#due = undefined;
  }

  apply(entries: readonly LogEntry[]): void {
    for (const entry of entries) {
      const { index, body } = entry;
      invariant(
        index === this.#appliedIndex + 1,
        'Raft entries must be applied in order, exactly once',
      );
      this.#stateMachine.apply([entry]);
      this.#appliedIndex = index;
      this.#bytes += entryBytes(entry);
      // A member that restores a snapshot uses its index as the metadata revision. At any other
      // entry, it would report a revision that members replaying the log never reach.
      if (body.kind !== 'command') continue;
      if (this.#isDue) {
        this.#due = this.#collect(index, this.#stateMachine.snapshot());
        this.#bytes = 0;
      }
      this.#commandIndex = index;
    }
  }

  /** Returns the work of the latest snapshot that has fallen due since the last call. */
  maybeSnapshot(): Steps<TakenSnapshot> | undefined {
    const due = this.#due;
    this.#due = undefined;
    return due;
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
    const reaches = (multiple: number): boolean =>
      Math.floor(this.#appliedIndex / multiple) > Math.floor(this.#commandIndex / multiple);
    if (this.#bytes >= this.#snapshotEveryBytes || reaches(maxEntriesPerSnapshot)) return true;
    return reaches(minEntriesForEarlySnapshot) && this.#bytes >= this.#snapshotBytes;
  }
}
