/**
 * Rebuilds a coordinator's log around ranges of records that no replica has any more.
 *
 * It appends the latest intact record of each key, as compaction would leave it, and then deletes everything
 * before those. Both steps replicate like any other change. Until the deletion, the log still fails to load,
 * so an interrupted repair can be repeated.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { copyUnpooled } from '../../../proto/model/primitives/buffer-retention.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import type { RecordCursor } from '../../../proto/records/record-cursor.ts';
import type { OffsetSpan } from '../../storage/core/damaged-ranges.ts';
import type { CoordinatorLog } from './coordinator-log.ts';
import type { StateMachine, StoredRecord } from './state-machine.ts';

interface SalvagedRecord extends StoredRecord {
  readonly timestampMs: number;
  /** No lost record can have replaced it. */
  readonly isCertain: boolean;
}

const targetBatchBytes = 256 * 1024;

export class Salvage {
  /** By key in Latin-1, in log order. */
  readonly #latest = new Map<string, SalvagedRecord>();
  readonly #lostEnd: number;
  readonly #nowMs: number;

  /** `lost` is in ascending order. */
  constructor(lost: readonly OffsetSpan[], nowMs: number) {
    this.#lostEnd = lost.at(-1)?.to ?? 0;
    this.#nowMs = nowMs;
  }

  /** Takes the next intact record of the log. */
  add(stored: RecordCursor): void {
    const [key, value] = [stored.key(), stored.value()];
    if (key === null) return;
    this.#put({
      key: copyUnpooled(key),
      value: value && copyUnpooled(value),
      timestampMs: stored.timestamp,
      isCertain: stored.offset >= this.#lostEnd,
    });
  }

  /** Whether the log has a record, or a tombstone, with this key after the last lost one. */
  isCertain({ key }: StoredRecord): boolean {
    return this.#latest.get(key.toString('latin1'))?.isCertain === true;
  }

  /** The state that the intact records describe. Unreadable ones are left for the next load to report. */
  stateOf<State, Change>(machine: StateMachine<State, Change>): State {
    const state = machine.initialState();
    for (const { key, value, timestampMs } of this.#latest.values())
      try {
        const record = machine.decode(key, value);
        if (record !== undefined) machine.replay(state, record, timestampMs);
      } catch (caught) {
        if (!(caught instanceof HighwaterError)) throw caught;
      }
    return state;
  }

  /** Replaces a key's record, to make up for the loss. */
  correct(record: StoredRecord): void {
    this.#put({ ...record, timestampMs: this.#nowMs, isCertain: true });
  }

  /** Resolves once every record is committed at the end of the log. */
  async appendTo(log: Pick<CoordinatorLog, 'append'>): Promise<void> {
    for (const batch of this.#batches()) {
      const { promise, resolve } = Promise.withResolvers<HighwaterError['code'] | undefined>();
      log.append(batch, resolve);
      const failure = await promise;
      if (failure !== undefined)
        throw new HighwaterError(
          failure,
          `the repair could not write to the coordinator's log (${failure}); run it again`,
        );
    }
  }

  *#batches(): Generator<Buffer> {
    const newBuilder = () => new BatchBuilder({ maxBytes: limits.maxCoordinatorBatchBytes });
    let builder = newBuilder();
    for (const { key, value, timestampMs } of this.#latest.values()) {
      const bytes = builder.byteLength + key.length + (value?.length ?? 0);
      if (builder.recordCount > 0 && bytes > targetBatchBytes) {
        yield copyUnpooled(builder.seal());
        builder = newBuilder();
      }
      const fits = builder.append(timestampMs, key, value);
      invariant(fits, 'a record that was stored fits in a batch of its own');
    }
    if (builder.recordCount > 0) yield copyUnpooled(builder.seal());
  }

  #put(record: SalvagedRecord): void {
    const text = record.key.toString('latin1');
    this.#latest.delete(text);
    this.#latest.set(text, record);
  }
}
