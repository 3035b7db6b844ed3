/** Repairs a partition of an internal topic that its coordinator cannot load. */
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { type TopicPartition } from '../../proto/model/ids.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { addressOf, leaderOf } from '../metadata/cluster-view.ts';
import { rejectUnknownOptions, validateOptions, validatePartition } from '../validation.ts';

/** Options for {@link Admin.repairCoordinator}. */
export interface RepairCoordinatorOptions extends RequestOptions {
  /** Discards the unreadable or damaged records for good. By default they are only listed. */
  readonly acceptLoss?: boolean;
}

/** The result of {@link Admin.repairCoordinator}. */
export interface CoordinatorRepair {
  /** The number of unreadable records and damaged ranges. 0 if the coordinator had loaded. */
  readonly count: number;
  /** The first 1,000: each one's offset in the internal topic, what it stored, and what is wrong with it. */
  readonly records: readonly {
    readonly offset: bigint;
    readonly subject: string;
    readonly reason: string;
  }[];
  /** What discarding them does, in sentences: first in general, then for up to 1,000 partitions of queues. */
  readonly consequences: readonly string[];
}

export async function repairCoordinator(
  { calls, metadata }: ClientContext,
  target: TopicPartition,
  options: RepairCoordinatorOptions = {},
): Promise<CoordinatorRepair> {
  rejectUnknownOptions(
    validateOptions(options, 'options'),
    { acceptLoss: true, timeoutMs: true, signal: true },
    'options',
  );
  const { topic, partition } = validateOptions(target, 'partition');
  const request = { topic, partition: validatePartition(partition) };
  const leaderAddress = (): string => {
    const { view } = metadata;
    const known = view.topicsByName.get(topic);
    const leader = known && leaderOf(view, known.topicId, request.partition);
    // Any other broker says what is wrong with the partition.
    return leader === undefined ? (metadata.address ?? '') : addressOf(leader.broker);
  };
  const call = (acceptLoss: boolean) =>
    calls.call(adminService.repairCoordinator, { ...request, acceptLoss }, options, leaderAddress);
  // Listing first keeps the result if the response to the repair is lost.
  const { count, records, consequences } = await call(false);
  // The call after a repair is retried until the coordinator has loaded.
  for (let left = count; left > 0 && options.acceptLoss === true;) left = (await call(true)).count;
  return {
    count,
    consequences,
    records: records.map((record) => ({ ...record, offset: BigInt(record.offset) })),
  };
}
