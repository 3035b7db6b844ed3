/** Helpers that query a running cluster, or poll it until it reaches an expected state. */
import type { Client, PartitionInfo } from '../../client/index.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicPartition } from '../../proto/model/ids.ts';
import type { FoundRecord } from './history.ts';

/** Polls `read` until its result passes `isDone`. A timeout error includes the last result. */
export async function until<Result>(
  read: () => Promise<Result>,
  isDone: (result: Result) => boolean,
  description: string,
  timeoutMs = 20_000,
): Promise<Result> {
  const deadline = performance.now() + timeoutMs;
  let last: unknown;
  while (performance.now() < deadline) {
    try {
      const result = await read();
      last = result;
      if (isDone(result)) return result;
    } catch (caught) {
      // Retrying on a closed client can never succeed.
      if (caught instanceof HighwaterError && caught.code === 'CLOSED') throw caught;
      last = caught;
    }
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  throw new HighwaterError(
    'DEADLINE_EXCEEDED',
    `timed out after ${timeoutMs} ms waiting for: ${description}; last result: ${describe(last)}`,
  );
}

export async function partitionInfo(client: Client, ref: TopicPartition): Promise<PartitionInfo> {
  const { partitions } = await client.admin.describeTopic(ref.topic, { timeoutMs: 1_000 });
  const info = partitions.find((candidate) => candidate.partition === ref.partition);
  if (info === undefined)
    throw new HighwaterError(
      'UNKNOWN_PARTITION',
      `partition ${ref.topic}/${ref.partition} does not exist`,
    );
  return info;
}

/** Waits for the partition to have a leader and an ISR of this size. Returns the leader's ID. */
export async function waitForLeader(
  client: Client,
  ref: TopicPartition,
  isrSize: number,
): Promise<number> {
  const info = await until(
    () => partitionInfo(client, ref),
    ({ leader, isr }) => leader !== undefined && isr.length === isrSize,
    `a leader and an ISR of ${isrSize}`,
  );
  return info.leader ?? 0;
}

/** Reads a replica (by default the leader) up to the leader's current high watermark. */
export async function readReplica(
  client: Client,
  ref: TopicPartition,
  node?: number,
): Promise<FoundRecord[]> {
  const records: FoundRecord[] = [];
  const reader = client.reader({
    ...ref,
    from: 'earliest',
    to: 'latest',
    level: node === undefined ? 'leader' : 'any',
    readFrom: node ?? 'leader',
    signal: AbortSignal.timeout(30_000),
  });
  for await (const { offset, value } of reader)
    records.push({ offset, value: Buffer.from(value ?? '') });
  return records;
}

function describe(last: unknown): string {
  if (last instanceof Error) return last.message;
  return JSON.stringify(last, (_, value: unknown) =>
    typeof value === 'bigint' ? String(value) : value,
  );
}
