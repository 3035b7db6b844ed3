/** Reads the record batches of one topic from its leaders, uncommitted transactions included. */
import { fetchApi } from '../../../proto/kafka/messages/records.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type BatchHeader, nextBatch } from '../../../proto/records/batch-header.ts';
import { checkKafkaResult } from './errors.ts';
import type { KafkaClient } from './kafka-client.ts';

export interface BatchRead {
  readonly topic: string;
  /** The next offset of each partition to read. It is updated as batches arrive. */
  readonly positions: Map<number, number>;
  /** Ends the read, within the wait of one fetch. */
  readonly signal: AbortSignal;
  /** Receives each batch, whose checksum is verified, and the buffer that contains it. */
  readonly onBatch: (bytes: Buffer, header: BatchHeader) => void;
}

const fetchLimits = { maxWaitMs: 250, minBytes: 1, maxBytes: 50 * 1024 * 1024, isolationLevel: 0 };
const partitionMaxBytes = 1024 * 1024;

/** Reads until the signal aborts, and follows changes of leader. */
export async function readBatches(client: KafkaClient, read: BatchRead): Promise<void> {
  while (!read.signal.aborted) await client.retry(() => readFromLeaders(client, read));
}

/** Returns if a leader fails after some progress, so that the next failure gets a new retry timeout. */
async function readFromLeaders(client: KafkaClient, read: BatchRead): Promise<void> {
  const leaders = await client.leadersOf(read.topic);
  const all = [...read.positions.keys()];
  const failures: HighwaterError[] = [];
  let hasProgressed = false;
  const readFrom = async (leader: number): Promise<void> => {
    const partitions = all.filter((partition) => leaders[partition] === leader);
    while (partitions.length > 0 && failures.length === 0 && !read.signal.aborted) {
      if (await fetchOnce(client, leader, partitions, read)) hasProgressed = true;
      // Brokers fill a response in order, so rotating keeps the last partitions from starving.
      partitions.push(...partitions.splice(0, 1));
    }
  };
  await Promise.all(
    Array.from(new Set(leaders), (leader) =>
      readFrom(leader).catch((caught: unknown) => failures.push(HighwaterError.from(caught))),
    ),
  );
  const [failure] = failures;
  if (failure !== undefined && !(failure.retriable && hasProgressed)) throw failure;
}

/** Returns whether any batch arrived. */
async function fetchOnce(
  client: KafkaClient,
  leader: number,
  indexes: readonly number[],
  { topic, positions, onBatch }: BatchRead,
): Promise<boolean> {
  const partitions = indexes.map((partition) => ({
    partition,
    fetchOffset: positions.get(partition) ?? 0,
    partitionMaxBytes,
  }));
  const request = { topics: [{ topic, partitions }], ...fetchLimits };
  const response = await client.send(leader, fetchApi, request);
  checkKafkaResult(`reading "${topic}"`, response);
  let hasBatches = false;
  for (const result of response.responses.flatMap((entry) => entry.partitions)) {
    const { partitionIndex, records } = result;
    checkKafkaResult(`reading ${topic}/${partitionIndex}`, result);
    let step = nextBatch(records, 0);
    // A response may end in a partial batch, which the next fetch returns whole.
    for (; step.kind === 'batch'; step = nextBatch(records, step.at + step.byteLength)) {
      positions.set(partitionIndex, step.lastOffset + 1);
      hasBatches = true;
      onBatch(records, step);
    }
    if (step.kind === 'damaged')
      throw new HighwaterError(step.error.code, `${topic}/${partitionIndex}: ${step.error.reason}`);
  }
  return hasBatches;
}
