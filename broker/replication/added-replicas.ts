/** Since when a leader knows of the replicas that a move has added: one that it has never heard lags no longer than that. */
import type { NodeId } from '../../proto/model/ids.ts';
import type { PartitionDriver } from './partition-driver.ts';

/** Before the replica is told of the metadata that names these. */
export function noteAdded(driver: PartitionDriver, replicas: readonly NodeId[]): void {
  const { role, metadata } = driver.state;
  if (role.kind !== 'leader' || metadata === undefined) return;
  for (const node of replicas) {
    if (metadata.replicas.some(({ nodeId }) => nodeId === node)) continue;
    (driver.addedAtMs ??= new Map()).set(node, driver.nowMs);
  }
}
