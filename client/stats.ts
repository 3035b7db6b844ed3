/** Client statistics. They contain no bigints, so they can be logged or exported as they are. */

/** Totals since the client connected, including producers, consumers and readers closed since. */
export interface ClientCounters {
  /** Records that were acknowledged, or sent with `acks: 'none'`. */
  recordsSent: number;
  /** Records that were added to a batch which then failed or timed out. */
  recordsFailed: number;
  /** Batch sends that failed and were queued for a retry. */
  sendRetries: number;
  /** Bytes of record batches that consumers and readers received. */
  bytesFetched: number;
  /** Partition fetches that failed and were retried. */
  fetchRetries: number;
  /** Records for which the handler of a `run` succeeded. */
  recordsHandled: number;
  /** Handler calls that retried a failed record. */
  handlerRetries: number;
  /** Records that consumers wrote to a dead-letter topic. Brokers write those of queues. */
  deadLetters: number;
}

/** A snapshot returned by {@link Client.stats}. */
export interface ClientStats extends Readonly<ClientCounters> {
  /** False while no broker is reachable, and after `close`. */
  readonly isConnected: boolean;
  /** Bytes that producers hold in unacknowledged batches. */
  readonly sendBufferBytes: number;
  /** The open consumers. */
  readonly consumers: readonly ConsumerStats[];
}

/** A snapshot returned by {@link Consumer.stats}. */
export interface ConsumerStats {
  /** The consumer group. */
  readonly group: string;
  /** False before the consumer has joined its group, and while it looks for the coordinator. */
  readonly isJoined: boolean;
  /** Bytes fetched but not yet delivered. */
  readonly bufferedBytes: number;
  /** The partitions that the consumer owns. */
  readonly partitions: readonly ConsumerPartitionStats[];
}

/** A consumer's progress in one partition. */
export interface ConsumerPartitionStats {
  /** The topic name. */
  readonly topic: string;
  /** The partition number. */
  readonly partition: number;
  /**
   * Offsets from the oldest unhandled record to the high watermark, as of the last fetch. Undefined
   * before the first fetch.
   */
  readonly lag: number | undefined;
  /** Records or batches that are in a handler or queued for one. */
  readonly inFlight: number;
  /** Whether the partition is paused. */
  readonly isPaused: boolean;
}

export function createCounters(): ClientCounters {
  return {
    recordsSent: 0,
    recordsFailed: 0,
    sendRetries: 0,
    bytesFetched: 0,
    fetchRetries: 0,
    recordsHandled: 0,
    handlerRetries: 0,
    deadLetters: 0,
  };
}
