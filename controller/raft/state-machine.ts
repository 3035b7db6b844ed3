/**
 * What the quorum replicates for: a deterministic state machine (rule B4.13), fed in order, and
 * replaced by its own snapshot when the log before it has grown.
 */
import { invariant } from '../../proto/model/invariant.ts';
import { type LogIndex, logIndex } from '../../proto/model/offset.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import type { Snapshot } from './core/effects.ts';
import { entryBytes, type LogEntry } from './core/entry.ts';
import type { TakenSnapshot } from './core/snapshot-take.ts';

export interface QuorumStateMachine {
  /** Folds committed entries, in order. Entries of kind `noop` and `config` change nothing. */
  apply(entries: readonly LogEntry[]): void;
  /** Replaces everything by what `snapshot` returned at `index`, here or at another member. */
  restore(data: Uint8Array, index: LogIndex): void;
  /** All of the state as bytes. */
  snapshot(): Uint8Array;
}

/**
 * A snapshot is due after so many entries, however small: the rows that it replaces are removed in one go, by all
 * members at about the same moment, and a quiet cluster would gather hundreds of thousands.
 */
const snapshotEntriesMax = 20_000;
/**
 * And after so many, if they are larger than the last snapshot: a start applies them one by one, which takes far
 * longer than restoring as many bytes. So snapshots at most double what a member writes.
 */
const outweighingEntriesMin = 1_000;

export class StateMachineDriver {
  readonly #machine: QuorumStateMachine;
  readonly #snapshotEveryBytes: number;
  #appliedIndex = logIndex(0);
  /** Applied since the last snapshot. */
  #bytes = 0;
  #snapshotIndex = logIndex(0);
  #snapshotBytes = 0;
  #endsWithCommand = false;

  constructor(machine: QuorumStateMachine, snapshotEveryBytes: number) {
    this.#machine = machine;
    this.#snapshotEveryBytes = snapshotEveryBytes;
  }

  get appliedIndex(): LogIndex {
    return this.#appliedIndex;
  }

  restore({ data, index }: Snapshot): void {
    this.#machine.restore(data, index);
    this.#appliedIndex = index;
    this.#countFrom(data);
  }

  apply(entries: readonly LogEntry[]): void {
    const last = entries.at(-1);
    if (last === undefined) return;
    invariant(entries[0]?.index === this.#appliedIndex + 1, 'entries are applied in order, once');
    this.#machine.apply(entries);
    this.#appliedIndex = last.index;
    this.#endsWithCommand = last.body.kind === 'command';
    for (const entry of entries) this.#bytes += entryBytes(entry);
  }

  /**
   * A snapshot at the applied index, if enough was applied since the last. Only at a command: who restores it
   * takes its index for that of the last change, and would tell of one that those with the log never reach.
   */
  maybeSnapshot(): TakenSnapshot | undefined {
    if (!this.#isDue || !this.#endsWithCommand) return undefined;
    const data = this.#machine.snapshot();
    this.#countFrom(data);
    return { index: this.#appliedIndex, data, checksum: crc32c(data) };
  }

  get #isDue(): boolean {
    const entries = this.#appliedIndex - this.#snapshotIndex;
    if (this.#bytes >= this.#snapshotEveryBytes || entries >= snapshotEntriesMax) return true;
    return entries >= outweighingEntriesMin && this.#bytes >= this.#snapshotBytes;
  }

  #countFrom(snapshot: Uint8Array): void {
    this.#snapshotIndex = this.#appliedIndex;
    this.#snapshotBytes = snapshot.length;
    this.#bytes = 0;
  }
}
