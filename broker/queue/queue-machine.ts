import {
  QueueLossValue,
  QueueRecordKey,
  ShareBlockValue,
  ShareHeadValue,
  UncleanElectionValue,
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
  initialState: () => ({
    heads: new Map(),
    blocks: new Map(),
    blockBytes: new Map(),
    losses: new Map(),
    uncleanEpoch: 0,
  }),
  replay: replayQueueRecord,
  chargeOf: (store, record) => ('share' in record ? shareCharge(store, record.share) : undefined),
  encode,
  decode,
  describe: (removal) =>
    'share' in removal ? `the progress of queue partition ${removal.share}` : removal.kind,
  compensate: (store, removal) => ('share' in removal ? rewindShare(store, removal.share) : []),
  // Blocks precede the head whose position depends on them.
  isIndependent: () => true,
  noOp: { kind: 'no-op' },
};

const electionKey = 'election';

/** Version 0.2.0 would refuse to load a new kind of record, but ignores the key and value of a no-op. */
function noOpKey(share: string): Buffer {
  return encodeStored(QueueRecordKey, { kind: 'no-op', share, block: 0 });
}

function encode(record: QueueRecord): StoredRecord {
  if (record.kind === 'election')
    return { key: noOpKey(electionKey), value: encodeStored(UncleanElectionValue, record) };
  if (record.kind === 'loss') {
    const { queueId, loss } = record;
    return { key: noOpKey(queueId), value: loss ? encodeStored(QueueLossValue, loss) : null };
  }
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
  if (kind !== 'no-op') return undefined;
  if (share === '') return { kind };
  if (share === electionKey)
    return { kind: 'election', ...UncleanElectionValue.decode(value ?? Buffer.alloc(0)) };
  return { kind: 'loss', queueId: share, loss: value ? QueueLossValue.decode(value) : undefined };
}
