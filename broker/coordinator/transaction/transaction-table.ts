/**
 * The transactional IDs of one `__transactions` partition.
 *
 * An idle ID must be remembered for days to fence its former producers (rule idle-ids-keep-state), and Flink
 * leaves one behind for every subtask and checkpoint. To save memory, every ID is stored as bytes in a
 * `PackedMap`. While an ID has an unfinished transaction, its current state is an object in `#unfinished`,
 * which takes precedence over the packed entry. A packed entry has this layout:
 *
 * | bytes | field |
 * |---|---|
 * | 8 | the accept time of the producer's newest connection, or NaN |
 * | 8 | `updatedAtMs`, so that expiry need not decode the rest |
 * | … | the rest of the state, as in the log |
 */
import type { StatePool } from '../../../proto/metadata/state-pool.ts';
import type { ProducerId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { writeInt64 } from '../../../proto/records/int64.ts';
import type { NewestConnections } from './core/connection-fence.ts';
import { PackedMap } from './core/packed-map.ts';
import {
  idCharge,
  isUnfinished,
  type Participant,
  type ProducerIdentity,
  type TransactionRecord,
  type TransactionState,
} from './core/transaction-state.ts';
import { answerInquiry, finishedOutcome, type InquiryResult } from './core/transitions.ts';
import { decodeTransactionState, encodeTransactionState } from './record-codec.ts';

const updatedAt = 8;
const stateAt = 16;

export class TransactionTable {
  readonly #pool: Pick<StatePool, 'replace'>;
  readonly #ids = new PackedMap();
  /** Whether each idle ID's last transaction committed, keyed by the producer ID and epoch that wrote it. */
  readonly #outcomes = new PackedMap();
  readonly #unfinished = new Map<string, TransactionState>();
  /** The unfinished states by producer ID, because a partition's log has no transactional IDs. */
  readonly #byWriter = new Map<ProducerId, TransactionState>();

  /** The accept time of each ID's newest connection. Setting it for an unknown ID has no effect. */
  readonly connections: NewestConnections = {
    get: (id) => {
      const connectedMs = this.#ids.get(Buffer.from(id))?.readDoubleBE();
      return Number.isNaN(connectedMs) ? undefined : connectedMs;
    },
    set: (id, connectedMs) => this.#ids.get(Buffer.from(id))?.writeDoubleBE(connectedMs),
  };

  constructor(pool: Pick<StatePool, 'replace'>) {
    this.#pool = pool;
  }

  get size(): number {
    return this.#ids.size;
  }

  get unfinished(): ReadonlyMap<string, TransactionState> {
    return this.#unfinished;
  }

  get(id: string): TransactionState | undefined {
    return this.#unfinished.get(id) ?? unpack(this.#ids.get(Buffer.from(id)));
  }

  apply({ transactionalId: id, state }: TransactionRecord): void {
    const key = Buffer.from(id);
    const packed = this.#ids.get(key);
    const before = this.#unfinished.get(id) ?? unpack(packed);
    if (state === undefined) this.#ids.delete(key);
    else if (packed === undefined || !isUnfinished(state)) this.#ids.set(key, pack(state, packed));
    if (before !== undefined) this.#unindex(id, before);
    if (state !== undefined) this.#index(id, state);
    this.#pool.replace(before && idCharge(id, before), state && idCharge(id, state));
  }

  inquire(writer: ProducerIdentity, participant: Participant): InquiryResult {
    const outcome = this.#outcomes.get(writerKey(writer));
    if (outcome !== undefined) return { isCommit: outcome[0] === 1 };
    return answerInquiry(this.#byWriter.get(writer.producerId), writer, participant);
  }

  /**
   * Yields the IDs that sort after `after` as UTF-8, while the table may change. Each comes with the
   * time of an update, which may not be its last.
   */
  *idsAfter(after: string): Generator<readonly [id: string, updatedAtMs: number]> {
    for (const [key, packed] of this.#ids.entriesAfter(Buffer.from(after)))
      yield [key.toString(), packed.readDoubleBE(updatedAt)];
  }

  /** The IDs with an unfinished transaction that sort after `after`, in the same order. */
  unfinishedAfter(after: string): (readonly [id: string, key: Buffer])[] {
    const start = Buffer.from(after);
    return Array.from(this.#unfinished.keys(), (id) => [id, Buffer.from(id)] as const)
      .filter(([, key]) => key.compare(start) > 0)
      .sort(([, a], [, b]) => a.compare(b));
  }

  #index(id: string, state: TransactionState): void {
    const isCommit = finishedOutcome(state);
    if (isCommit !== undefined) this.#outcomes.set(writerKey(state.writer), Buffer.of(+isCommit));
    if (!isUnfinished(state)) return;
    this.#unfinished.set(id, state);
    for (const each of [state, state.earlier])
      if (each) this.#byWriter.set(each.writer.producerId, state);
  }

  #unindex(id: string, state: TransactionState): void {
    if (finishedOutcome(state) !== undefined) this.#outcomes.delete(writerKey(state.writer));
    if (!this.#unfinished.delete(id)) return;
    for (const each of [state, state.earlier])
      if (each) this.#byWriter.delete(each.writer.producerId);
  }
}

/** Encodes an entry, keeping the previous entry's connection time. Participants stay only in `#unfinished`. */
function pack(state: TransactionState, previous: Buffer | undefined): Buffer {
  const header = Buffer.allocUnsafe(stateAt);
  header.writeDoubleBE(previous?.readDoubleBE() ?? Number.NaN);
  header.writeDoubleBE(state.updatedAtMs, updatedAt);
  const rest = { ...state, updatedAtMs: 0, participants: [], earlier: undefined };
  return Buffer.concat([header, ...encodeTransactionState(rest)]);
}

function unpack(packed: Buffer | undefined): TransactionState | undefined {
  if (packed === undefined) return undefined;
  const state = decodeTransactionState(packed.subarray(stateAt));
  invariant(state !== undefined, 'a packed transactional ID must be readable');
  return { ...state, updatedAtMs: packed.readDoubleBE(updatedAt) };
}

function writerKey({ producerId, producerEpoch }: ProducerIdentity): Buffer {
  const key = Buffer.allocUnsafe(12);
  writeInt64(key, producerId, 0);
  key.writeUInt32BE(producerEpoch >>> 0, 8);
  return key;
}
