import type { StateCharge } from '../../../proto/model/limits/client-state.ts';
/**
 * The pure definition of a coordinator: its state, its records and their encoding.
 *
 * A record must hold the full value of its key, never a delta, because compaction keeps only the
 * latest record of each key.
 */
export interface StateMachine<State, Change> {
  /** The state of an empty log. */
  initialState(): State;
  /** Applies one record. This is the only way the state changes, both live and during a load. */
  replay(state: State, record: Change, timestampMs: number): void;
  /** The current charge for the entry that a record changes, or undefined if it does not exist. */
  chargeOf(state: State, record: Change): StateCharge | undefined;
  /** Throws for a record that `decode` would not return. Use `encodeStored`, which ensures that. */
  encode(record: Change): StoredRecord;
  /** Returns undefined for an unknown record, and throws for a malformed one. Both fail the load. */
  decode(key: Buffer | null, value: Buffer | null): Change | undefined;
  /**
   * Whether the record is valid without the records that follow it in its decision. A large
   * decision made up only of such records may span batches. Any other decision is written
   * atomically.
   */
  isIndependent(record: Change): boolean;
  /** Says what a tombstone removes, for an operator. */
  describe(removal: Change): string;
  /**
   * The records that keep the state consistent when a repair discards an unreadable record. `removal`
   * is the tombstone of its key, which follows unless one of these has that key.
   */
  compensate?(state: State, removal: Change): Change[];
  /** A record without effect. Committing it proves that this broker is still the leader. */
  readonly noOp: Change;
}

/** An encoded record. A null value is a tombstone. */
export interface StoredRecord {
  readonly key: Buffer;
  readonly value: Buffer | null;
}
