/**
 * Replays a coordinator's log, and keeps track of the records that it cannot read.
 *
 * Skipping such a record could lose a lock or the outcome of a transaction, so the coordinator does
 * not serve while one is the latest of its key (rule unreadable-state-is-not-served). Any other is
 * harmless, because compaction may remove it at any time. A repair therefore only appends, and replicates
 * like any other change.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { RecordCursor } from '../../../proto/records/record-cursor.ts';
import type { StateMachine, StoredRecord } from './state-machine.ts';

export interface UnreadableRecord {
  readonly offset: number;
  /** Describes the state that the record's key identifies. */
  readonly subject: string;
  readonly reason: string;
}

/** Enough of an unknown key to recognize it. */
const maxShownKeyBytes = 64;

export class UnreadableRecords<State, Change> {
  readonly #machine: StateMachine<State, Change>;
  readonly #state: State;
  /** By key in Latin-1, in log order. */
  readonly #byKey = new Map<string, Omit<UnreadableRecord, 'subject'>>();

  constructor(machine: StateMachine<State, Change>, state: State) {
    this.#machine = machine;
    this.#state = state;
  }

  get count(): number {
    return this.#byKey.size;
  }

  /** Applies the next record of the log, or notes that it is unreadable. */
  replay(stored: RecordCursor): void {
    const key = stored.key();
    // All state has a key, and no later record could replace one without.
    if (key === null) return;
    const value = stored.value();
    if (this.count > 0) this.#byKey.delete(key.toString('latin1'));
    const reason = this.#tryApply({ key, value }, stored.timestamp);
    if (reason !== undefined && value !== null)
      this.#byKey.set(key.toString('latin1'), { offset: stored.offset, reason });
  }

  /** Describes the first `limit` records. */
  list(limit: number): UnreadableRecord[] {
    return [...this.#byKey].slice(0, limit).map(([text, found]) => {
      const key = Buffer.from(text, 'latin1');
      const removal = this.#removalOf(key);
      const subject =
        removal === undefined
          ? `key 0x${key.toString('hex', 0, maxShownKeyBytes)}`
          : this.#machine.describe(removal);
      return { ...found, subject };
    });
  }

  /**
   * Yields the records that replace the unreadable ones. Each comes after the changes that make up for
   * its loss, so an interrupted repair can be repeated.
   */
  *replacements(nowMs: number): Generator<StoredRecord> {
    for (const text of this.#byKey.keys()) {
      const key = Buffer.from(text, 'latin1');
      const removal = this.#removalOf(key);
      const changes = removal === undefined ? [] : this.#machine.compensate?.(this.#state, removal);
      let replacement: StoredRecord = { key, value: null };
      for (const change of changes ?? []) {
        this.#machine.replay(this.#state, change, nowMs);
        const stored = this.#machine.encode(change);
        if (stored.key.equals(key)) replacement = stored;
        else yield stored;
      }
      yield replacement;
    }
  }

  /** Returns why the record cannot be applied, if it cannot. */
  #tryApply({ key, value }: StoredRecord, timestampMs: number): string | undefined {
    try {
      const record = this.#machine.decode(key, value);
      if (record === undefined) return 'its kind or version is unknown';
      this.#machine.replay(this.#state, record, timestampMs);
      return undefined;
    } catch (caught) {
      return HighwaterError.from(caught).message;
    }
  }

  /** The change that a tombstone for the key would make. Undefined if the key itself is unreadable. */
  #removalOf(key: Buffer): Change | undefined {
    try {
      return this.#machine.decode(key, null);
    } catch {
      return undefined;
    }
  }
}
