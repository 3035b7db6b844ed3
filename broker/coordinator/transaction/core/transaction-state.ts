/**
 * The state of one transactional ID. Each change rewrites all of it as one record.
 *
 * ```text
 * empty ──▶ open ──▶ committing ──▶ committed ──▶ open …
 *             └────▶ aborting ────▶ aborted ────▶ open …
 * ```
 *
 * Invariants:
 * 1. A participant is recorded here before it acknowledges a write, so every write that a commit
 *    relies on gets a marker.
 * 2. The outcome is final once `committing` or `aborting` is committed. Markers are sent only then.
 * 3. Two unfinished transactions never share an epoch, because participants tell them apart by it.
 *    One that ends its epoch moves to `earlier` when the next opens. Otherwise the next one waits.
 * 4. Transactions finish in order, so `earlier` is set only while the current one is unfinished.
 */

import type { ProducerId } from '../../../../proto/model/ids.ts';
import { type StateCharge, textBytes } from '../../../../proto/model/limits/client-state.ts';
import type { ProducerEpoch } from '../../../../proto/model/offset.ts';

export type TransactionPhase =
  'empty' | 'open' | 'committing' | 'aborting' | 'committed' | 'aborted';

export interface ProducerIdentity {
  readonly producerId: ProducerId;
  readonly producerEpoch: ProducerEpoch;
}

/** How a producer names its current transaction. */
export interface TransactionRef extends ProducerIdentity {
  readonly transactionalId: string;
}

export const participantKinds = ['partition', 'group', 'queue'] as const;
export type ParticipantKind = (typeof participantKinds)[number];

/** Something that holds a transaction's writes until a marker commits or aborts them. */
export interface Participant {
  readonly kind: ParticipantKind;
  /** `<topic ID>/<partition>`, a group's name, or a `shareKey`. The coordinator does not interpret it. */
  readonly key: string;
}

/** A transaction whose outcome is decided, but whose markers are outstanding. */
export interface DecidedTransaction {
  readonly writer: ProducerIdentity;
  readonly number: number;
  readonly isCommit: boolean;
  readonly participants: readonly Participant[];
}

export interface TransactionState {
  readonly phase: TransactionPhase;
  /** The identity for the producer's next request. */
  readonly producer: ProducerIdentity;
  /** The identity before the last epoch bump, while its owner may not have learned of the bump. */
  readonly previous?: ProducerIdentity | undefined;
  /** The identity that wrote the current or last transaction. */
  readonly writer: ProducerIdentity;
  /** The producer instance that owns the ID. Empty for Kafka clients. */
  readonly instanceId: string;
  /** The principal that last initialized the ID, and is charged for it. */
  readonly owner: string;
  readonly timeoutMs: number;
  /** Counts transactions, to tell apart those that share an epoch. */
  readonly number: number;
  /** Empty once the transaction has finished. */
  readonly participants: readonly Participant[];
  /** The previous transaction, if this one opened before that had finished. */
  readonly earlier?: DecidedTransaction | undefined;
  /** A participant that is missing from the metadata at this revision or later was deleted. */
  readonly revision: number;
  /** Wall-clock times. */
  readonly startedAtMs: number;
  readonly updatedAtMs: number;
}

/** A record in `__transactions`. Without a state, it is a tombstone. */
export interface TransactionRecord {
  readonly transactionalId: string;
  readonly state: TransactionState | undefined;
}

/** The memory charged for an ID's `PackedMap` entry, in any phase. An eighth is added for page overhead. */
export function idCharge(id: string, { owner, instanceId }: TransactionState): StateCharge {
  return { owner, bytes: Math.ceil(1.125 * (100 + Buffer.byteLength(id + instanceId + owner))) };
}

/** The heap charged for an ID's unfinished transaction. The charge does not grow at commit or abort. */
export function transactionCharge(
  id: string,
  state: TransactionState | undefined,
): StateCharge | undefined {
  if (state === undefined || !isUnfinished(state)) return undefined;
  const { owner, instanceId, participants, earlier } = state;
  let bytes = 896 + textBytes(id) + textBytes(instanceId) + textBytes(owner);
  for (const { key } of participants.concat(earlier?.participants ?? []))
    bytes += 80 + textBytes(key);
  return { owner, bytes };
}

/** Whether the outcome is decided, but markers are outstanding. */
export function isEnding({ phase }: TransactionState): boolean {
  return phase === 'committing' || phase === 'aborting';
}

/** The transactions whose markers are outstanding, oldest first. */
export function decidedTransactions(state: TransactionState): DecidedTransaction[] {
  const { earlier, writer, number, phase, participants } = state;
  const decided = earlier === undefined ? [] : [earlier];
  if (isEnding(state))
    decided.push({ writer, number, isCommit: phase === 'committing', participants });
  return decided;
}

export function isUnfinished(state: TransactionState): boolean {
  return state.phase === 'open' || isEnding(state);
}

export function isSameProducer(a: ProducerIdentity | undefined, b: ProducerIdentity): boolean {
  return a?.producerId === b.producerId && a.producerEpoch === b.producerEpoch;
}

/** Identifies a participant in maps and messages. */
export function participantName({ kind, key }: Participant): string {
  return `${kind} ${key}`;
}

/** A transactional ID as operators see it. */
export interface TransactionListing extends TransactionRef {
  readonly state: TransactionPhase;
  readonly number: number;
  readonly timeoutMs: number;
  /** Undefined once the transaction has finished. */
  readonly startedAtMs?: number | undefined;
}

export function toListing(transactionalId: string, state: TransactionState): TransactionListing {
  const { producer, phase, number, timeoutMs } = state;
  return {
    transactionalId,
    ...producer,
    state: phase,
    number,
    timeoutMs,
    startedAtMs: isUnfinished(state) ? state.startedAtMs : undefined,
  };
}
