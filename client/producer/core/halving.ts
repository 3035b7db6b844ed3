/**
 * A batch that its topic takes no more, since `max.message.bytes` was lowered after it was begun, goes on
 * as two. Sequences count records: together the halves have the sequence of the whole, so that order and
 * deduplication hold, and what follows stays as it is. One that may have been written is never halved: its
 * copy in the log would be recognised by nobody.
 */
import { invariant } from '../../../proto/model/invariant.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../proto/records/record-cursor.ts';
import { sequenceBehind } from './producer-sequence.ts';
import { type BatchPlan, QueuedBatch } from './queued-batch.ts';

/** Who waits for the records of a batch, in their order. */
export interface Divisible<Waiters> {
  /** Takes away who waits for the records from an index on. */
  splice(from: number): Waiters;
}

/** Leaves a batch the first half of its records; returns the one that follows it with the others. */
export function halve<Waiters extends Divisible<Waiters>>(
  batch: QueuedBatch<Waiters>,
): QueuedBatch<Waiters> {
  const { plan, sequence, recordCount } = batch;
  const count = Math.ceil(recordCount / 2);
  const cursor = recordsOf(batch.seal(sequence, undefined));
  const first = builderOf(plan, cursor, count);
  const others = builderOf(plan, cursor, recordCount - count);
  const waiters = plan.waiters.splice(count);
  const rest = new QueuedBatch({ ...plan, waiters, memory: undefined }, others);
  rest.state = 'ready';
  rest.failure = batch.failure;
  rest.sequence = sequence === undefined ? undefined : sequenceBehind(sequence, count);
  rest.number = batch.number;
  batch.parts ??= { unresolved: 1 };
  batch.parts.unresolved++;
  rest.parts = batch.parts;
  batch.remake(first);
  return rest;
}

function recordsOf(bytes: Buffer): RecordCursor {
  const header = readBatchHeader(bytes, 0);
  const cursor = header.kind === 'batch' ? openBatch(bytes, header) : header;
  invariant(cursor instanceof RecordCursor, 'a batch that was made here can be read');
  return cursor;
}

function builderOf(
  { bytesMax, bytesExpected }: BatchPlan<unknown>,
  cursor: RecordCursor,
  count: number,
): BatchBuilder {
  // Small records far apart in time take more bytes behind another first one, though never twice as many.
  const builder = new BatchBuilder({ maxBytes: 2 * bytesMax, expectedBytes: bytesExpected });
  while (builder.recordCount < count && cursor.next()) {
    const headers = cursor.headers().map(({ key, value }) => [key, value] as const);
    const isTaken = builder.append(cursor.timestamp, cursor.key(), cursor.value(), headers);
    invariant(isTaken, 'half of a batch has room for its records');
  }
  return builder;
}
