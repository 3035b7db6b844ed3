/** Encodes the records of `__transactions`. The key is the transactional ID in UTF-8. */

import {
  type StoredParticipant,
  StoredTransaction,
} from '../../../proto/generated/highwater/transaction/v1/records.ts';
import { encodeStored } from '../../../proto/model/primitives/stored.ts';
import type { StoredRecord } from '../runtime/state-machine.ts';
import {
  type DecidedTransaction,
  type Participant,
  participantKinds,
  type TransactionRecord,
  type TransactionState,
} from './core/transaction-state.ts';

const formatVersion = 1;

export function encodeTransactionRecord({
  transactionalId,
  state,
}: TransactionRecord): StoredRecord {
  const value = state && encodeStored(StoredTransaction, { version: formatVersion, ...state });
  return { key: Buffer.from(transactionalId), value: value ?? null };
}

/** Returns undefined for a record that this version does not understand. */
export function decodeTransactionRecord(
  key: Buffer | null,
  value: Buffer | null,
): TransactionRecord | undefined {
  if (key === null) return undefined;
  const transactionalId = key.toString();
  if (value === null) return { transactionalId, state: undefined };
  const state = decodeTransactionState(value);
  return state && { transactionalId, state };
}

/** Does not validate, so the state must have passed `encodeTransactionRecord` or come from the log. */
export function encodeTransactionState(state: TransactionState): readonly Uint8Array[] {
  return StoredTransaction.encode({ version: formatVersion, ...state });
}

export function decodeTransactionState(value: Buffer): TransactionState | undefined {
  const stored = StoredTransaction.decode(value);
  if (!isComplete(stored)) return undefined;
  const { version, phase, producer, earlier, ...rest } = stored;
  if (version !== formatVersion || phase === 'unspecified') return undefined;
  if (producer === undefined || (earlier !== undefined && !isComplete(earlier))) return undefined;
  return { ...rest, phase, producer, earlier };
}

/** Whether a stored transaction has a writer, and only known kinds of participants. */
function isComplete<Stored extends Pick<StoredTransaction, 'writer' | 'participants'>>(
  stored: Stored,
): stored is Stored & Pick<DecidedTransaction, 'writer' | 'participants'> {
  return stored.writer !== undefined && stored.participants.every(isParticipant);
}

export function isParticipant(stored: StoredParticipant | undefined): stored is Participant {
  return participantKinds.some((kind) => kind === stored?.kind);
}
