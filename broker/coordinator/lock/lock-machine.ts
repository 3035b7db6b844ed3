import {
  LockClaimValue,
  LockCounterValue,
  LockRecordKey,
} from '../../../proto/generated/highwater/lock/v1/records.ts';
import { encodeStored } from '../../../proto/model/primitives/stored.ts';
import type { StateMachine, StoredRecord } from '../runtime/state-machine.ts';
import {
  type ClaimRef,
  claimCharge,
  claimRemoval,
  emptyLockTable,
  findClaim,
  type LockRecord,
  type LockTable,
  replayLockRecord,
} from './core/lock-table.ts';

/** The state and record format of `__locks`. Compaction keeps one record per claim, and the counter. */
export const lockMachine: StateMachine<LockTable, LockRecord> = {
  initialState: emptyLockTable,
  replay: replayLockRecord,
  chargeOf(table, record) {
    const claim = 'claimId' in record ? findClaim(table, record) : undefined;
    return claim && claimCharge(claim);
  },
  encode,
  decode,
  describe: (removal) =>
    'name' in removal ? `a holder or waiter of lock ${JSON.stringify(removal.name)}` : removal.kind,
  // Removals and the counter precede the grant that depends on them.
  isIndependent: () => true,
  noOp: { kind: 'no-op' },
};

function encode(record: LockRecord): StoredRecord {
  switch (record.kind) {
    case 'claim':
      return {
        key: encodeKey('claim', record),
        value: encodeStored(LockClaimValue, record),
      };
    case 'claim-removed':
      return { key: encodeKey('claim', record), value: null };
    case 'counter':
      return { key: encodeKey('counter'), value: encodeStored(LockCounterValue, record) };
    case 'no-op':
      return { key: encodeKey('no-op'), value: null };
  }
}

function encodeKey(kind: string, { name, claimId }: ClaimRef = { name: '', claimId: '' }): Buffer {
  return encodeStored(LockRecordKey, { kind, name, claimId });
}

function decode(key: Buffer | null, value: Buffer | null): LockRecord | undefined {
  if (key === null) return undefined;
  const { kind, ...ref } = LockRecordKey.decode(key);
  if (kind === 'claim')
    return value === null ? claimRemoval(ref) : { kind, ...ref, ...LockClaimValue.decode(value) };
  if (kind === 'counter' && value !== null) return { kind, ...LockCounterValue.decode(value) };
  return kind === 'no-op' ? { kind } : undefined;
}
