/** A partition of the internal topic as its coordinator uses it: read whole, then append at `all`. */
import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { LeaderEpoch } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { nextBatch } from '../../../proto/records/batch-scan.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import type { RecordCursor } from '../../../proto/records/record-cursor.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { yieldToEventLoop } from '../../../proto/runtime/time-slicing.ts';
import { endOffsetOf } from '../../replication/batch-offsets.ts';
import type { Partition } from '../../replication/partition.ts';

export interface GroupLog {
  /**
   * Appends a batch; calls back once every member of the in-sync set has stored it, or why not. Where the set gets too
   * small meanwhile, that is waited out: a shard that was read anew would wait for the same batch, without its members.
   */
  append(batch: Buffer, done: (failure: ErrorCode | undefined) => void): void;
  /**
   * Calls back for every record, in order. It ends only when all that was in the log at the beginning
   * is committed, since what a leader has will not be taken from it while it leads.
   */
  load(onRecord: (record: RecordCursor) => void): Promise<void>;
  /** False once the leadership that this log stands for is over. */
  readonly isLed: boolean;
  /** False: another broker may lead by now, and this one has not heard of it (rule 6.7). */
  readonly isLeaseHeld: boolean;
  /** Why an append would be refused at present, with nothing written; undefined: the log takes it. */
  readonly refusal: LogRefusal | undefined;
}

/** What passes while the leadership lasts. */
export type LogRefusal = 'NOT_ENOUGH_REPLICAS' | 'DISK_FULL' | 'OVERLOADED';

const appendMsMax = 10_000;
/** Of one turn: some thousand commits, and a node may begin to lead all logs of groups at once. */
const readBytes = 256 * 1024;
/** Room that is asked for: writers stop at the brink of a full disk, where a few bytes would still fit. */
const changeBytes = 64 * 1024;

/** The log of a replica for as long as it leads in this epoch. */
export function replicaGroupLog(replica: Partition, epoch: LeaderEpoch, clock: Clock): GroupLog {
  const isLed = (): boolean => replica.leadership?.epoch === epoch;
  /** Until all that is in the log at present is committed, or the leadership is over. */
  const committed = async (): Promise<void> => {
    const end = replica.log.endOffset;
    while (isLed() && replica.highWatermark < end)
      await new Promise<void>((resolve) => void replica.onceChanged(resolve));
  };
  return {
    get isLed() {
      return isLed();
    },
    get isLeaseHeld() {
      return replica.hasValidLease();
    },
    get refusal() {
      if (!replica.isLeader || replica.isUnderMinIsr) return 'NOT_ENOUGH_REPLICAS';
      const refusal = replica.log.checkAppend(changeBytes);
      return refusal === 'DISK_FULL' || refusal === 'OVERLOADED' ? refusal : undefined;
    },
    append(batch, done) {
      if (!isLed()) {
        done('NOT_LEADER');
        return;
      }
      const header = readBatchHeader(batch, 0);
      invariant(header.kind === 'batch', 'a sealed batch has a header');
      const deadlineMs = clock.now() + appendMsMax;
      replica.produce(
        batch,
        header,
        { acks: 'all', deadlineMs, expectedOffset: undefined },
        (result) => {
          const failure = result.kind === 'failed' ? result.code : undefined;
          if (failure !== 'NOT_ENOUGH_REPLICAS_AFTER_APPEND') done(failure);
          else void committed().then(() => done(isLed() ? undefined : 'LEADERSHIP_LOST'));
        },
      );
    },
    async load(onRecord) {
      const end = replica.log.endOffset;
      await committed();
      for (let at = replica.log.startOffset; isLed() && at < end; ) {
        const buffers = await replica.log.read(at, { maxBytes: readBytes, below: end });
        if (buffers.length === 0) break;
        for (const buffer of buffers) readRecords(buffer, onRecord);
        at = endOffsetOf(buffers);
        // What a follower has in memory is there at once, and may take longer to read than the node's lease lasts.
        if (at < end) await yieldToEventLoop(clock);
      }
      if (!isLed()) throw new HighwaterError('NOT_COORDINATOR', 'the leadership ended meanwhile');
    },
  };
}

function readRecords(buffer: Buffer, onRecord: (record: RecordCursor) => void): void {
  for (let at = 0; ; ) {
    const batch = nextBatch(buffer, at);
    if (batch.kind !== 'batch') return;
    const cursor = openBatch(buffer, batch);
    if ('kind' in cursor)
      throw new HighwaterError('DAMAGED_LOG', `a batch of the group log: ${cursor.reason}`);
    while (cursor.next()) onRecord(cursor);
    at += batch.byteLength;
  }
}
