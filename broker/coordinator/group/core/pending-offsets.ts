/**
 * Offsets that are committed in a transaction. They are fenced like any commit, then stay pending
 * until the transaction's marker arrives.
 *
 * A marker can arrive after a later commit of the same partition. So that it cannot move the group
 * backwards, an offset that takes effect discards the pending ones that were accepted before it.
 */
import type { PartitionKey, ProducerId } from '../../../../proto/model/ids.ts';
import type { ProducerIdentity } from '../../transaction/core/transaction-state.ts';
import type { GroupRecord, GroupState } from './group-state.ts';

/** Turns the records of an accepted commit into pending ones. Removals have no effect in a transaction. */
export function holdOffsets(
  group: GroupState,
  records: readonly GroupRecord[],
  { producerId, producerEpoch }: ProducerIdentity,
): GroupRecord[] {
  return records.flatMap((record) => {
    if (record.kind !== 'offset') return [];
    let order = 0;
    for (const { offsets } of group.pendingOffsets.values())
      order = Math.max(order, (offsets.get(record.partition)?.order ?? -1) + 1);
    return { ...record, kind: 'pending-offset', writer: { producerId, producerEpoch }, order };
  });
}

/** Discards a partition's pending offsets up to `maxOrder`, in the order in which they were accepted. */
export function discardPending(
  group: GroupState,
  partition: PartitionKey,
  maxOrder = Number.POSITIVE_INFINITY,
): GroupRecord[] {
  return [...group.pendingOffsets]
    .flatMap(([producerId, { offsets }]) => {
      const order = offsets.get(partition)?.order;
      return order !== undefined && order <= maxOrder ? { producerId, order } : [];
    })
    .sort((a, b) => a.order - b.order)
    .map(({ producerId }) => ({
      kind: 'pending-offset-removed',
      group: group.group,
      partition,
      producerId,
    }));
}

/**
 * Applies a transaction's outcome. Each pending offset is removed last, so if a failover keeps only
 * some of these records, the repeated marker completes the rest.
 */
export function decideTransactionEnd(
  group: GroupState,
  producerId: ProducerId,
  isCommit: boolean,
): GroupRecord[] {
  return [...(group.pendingOffsets.get(producerId)?.offsets ?? [])].flatMap(
    ([partition, { offset, order }]): GroupRecord[] => {
      const key = { group: group.group, partition };
      if (!isCommit) return [{ kind: 'pending-offset-removed', ...key, producerId }];
      return [{ kind: 'offset', ...key, offset }, ...discardPending(group, partition, order)];
    },
  );
}

/** The partitions whose committed offset a transaction may be about to change (KIP-447). */
export function unstablePartitions(group: GroupState): Set<PartitionKey> {
  return new Set([...group.pendingOffsets.values()].flatMap(({ offsets }) => [...offsets.keys()]));
}
