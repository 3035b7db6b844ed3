/**
 * Keeps a passing failure from looking like a broken sequence.
 *
 * When the broker refuses a batch, the batches that were in flight behind it are out of order.
 * librdkafka answers that error by bumping its epoch and resending every unacknowledged batch with
 * new sequence numbers, which duplicates those that were already written. The batches behind a
 * refusal therefore get a plain retriable error, and the client resends them unchanged.
 */
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { kafkaError } from './errors.ts';

/** Idempotent producers have at most five batches in flight. Any later gap is reported as such. */
const maxBatchesBehind = 4;
/** Bounds the memory of a connection. */
const maxPartitions = 256;
const passingErrors = new Set<number | undefined>([
  kafkaErrors.NOT_LEADER_OR_FOLLOWER,
  kafkaErrors.NOT_ENOUGH_REPLICAS,
  kafkaErrors.KAFKA_STORAGE_ERROR,
  kafkaErrors.REQUEST_TIMED_OUT,
]);

interface PartitionResult {
  readonly index?: number | undefined;
  readonly errorCode?: number | undefined;
}

/** The recent refusals on one connection. */
export class SequenceGaps {
  /** By partition, how many more out-of-order batches the last refusal can account for. */
  readonly #expected = new Map<string, number>();

  /** Notes a partition's result, and returns the one to send. */
  explain<Result extends PartitionResult>(topic: string, result: Result): Result {
    if (result.errorCode === undefined) return result;
    const key = `${topic}/${result.index}`;
    if (passingErrors.has(result.errorCode)) {
      if (this.#expected.size >= maxPartitions && !this.#expected.has(key)) this.#expected.clear();
      this.#expected.set(key, maxBatchesBehind);
    }
    const expected = this.#expected.get(key) ?? 0;
    if (result.errorCode !== kafkaErrors.OUT_OF_ORDER_SEQUENCE_NUMBER || expected === 0)
      return result;
    this.#expected.set(key, expected - 1);
    return {
      ...result,
      ...kafkaError('REQUEST_TIMED_OUT', 'an earlier batch was refused; resend both in order'),
    };
  }
}
