import type { HighwaterError } from '../../proto/model/errors.ts';
import { describeCause } from '../client-log.ts';
import type { ClientContext } from '../context/client-context.ts';
import type { ReadRecord } from '../records/read-record.ts';

/** Dependencies shared by the components of one queue worker. */
export interface WorkerContext extends ClientContext {
  readonly queue: string;
  readonly memberId: string;
  /** Aborts when the worker has closed, which cancels all of its requests. */
  readonly signal: AbortSignal;
  /** Closes the worker because of an error that retrying cannot fix. */
  readonly fail: (error: unknown) => void;
}

export function warnStalled(
  { log, queue }: WorkerContext,
  activity: string,
  err: HighwaterError,
): void {
  const message = `A worker of queue "${queue}" is still trying to ${activity}: ${describeCause(err)}`;
  log.warnPeriodically('HIGHWATER_QUEUE_STALLED', message, { group: queue, err });
}

/** Identifies a job in a message, and in the fields of a log entry. */
export function describeJob({ queue }: WorkerContext, { topic, partition, offset }: ReadRecord) {
  return {
    place: `offset ${offset} of ${topic}/${partition} in queue "${queue}"`,
    fields: { group: queue, topic, partition, offset: String(offset) },
  };
}
