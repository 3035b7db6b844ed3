import {
  QueueRecordKey,
  ShareBlockValue,
  ShareHeadValue,
} from '../../proto/generated/highwater/queue/v1/records.ts';
import { encodeStored } from '../../proto/model/primitives/stored.ts';
import type { StateMachine, StoredRecord } from '../coordinator/runtime/state-machine.ts';
import {
  type QueueRecord,
  replayQueueRecord,
  rewindShare,
  type ShareStore,
  shareCharge,
} from './core/share-store.ts';

/** The state and record format of `__queues`. */
export const queueMachine: StateMachine<ShareStore, QueueRecord> = {
  initialState: () => ({ heads: new Map(), blocks: new Map(), blockBytes: new Map() }),
  replay: replayQueueRecord,
  chargeOf: (store, record) =>
    record.kind === 'no-op' ? undefined : shareCharge(store, record.share),
  encode,
  decode,
  describe: (removal) =>
    'share' in removal ? `the progress of queue partition ${removal.share}` : removal.kind,
  compensate: (store, removal) => ('share' in removal ? rewindShare(store, removal.share) : []),
  // Blocks precede the head whose position depends on them.
  isIndependent: () => true,
  noOp: { kind: 'no-op' },
};

function encode(record: QueueRecord): StoredRecord {
  const key = encodeStored(QueueRecordKey, { share: '', block: 0, ...record });
  if (record.kind === 'block' && record.value.length > 0) return { key, value: record.value };
  if (record.kind === 'head' && record.head !== undefined)
    return { key, value: encodeStored(ShareHeadValue, record.head) };
  return { key, value: null };
}

function decode(key: Buffer | null, value: Buffer | null): QueueRecord | undefined {
  if (key === null) return undefined;
  const { kind, share, block } = QueueRecordKey.decode(key);
  // A block stays encoded here. A malformed one must fail the load, where it can be seen and repaired.
  if (kind === 'block' && value !== null) ShareBlockValue.decode(value);
  if (kind === 'block') return { kind, share, block, value: value ?? Buffer.alloc(0) };
  if (kind === 'head')
    return { kind, share, head: value === null ? undefined : ShareHeadValue.decode(value) };
  return kind === 'no-op' ? { kind } : undefined;
}
