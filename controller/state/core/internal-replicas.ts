/**
 * The system's own topics are made on their first use, when the cluster may have had fewer brokers than it
 * will have: a consumer is often there before the last node is. Nobody looks after their replicas, and with
 * one or two the loss of one node would stop every group. So they get more as brokers come.
 */
import type { HostedPartition, MetadataImage } from '../../../proto/metadata/image.ts';
import type { MetadataRecord } from '../../../proto/metadata/records.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Decided, decided, type EventDraft } from './decision.ts';
import { replacementFor, replicasDefault } from './placement.ts';
import { beginReassignment } from './reassignment.ts';
import type { Shunned } from './successor.ts';

/** Begins to give each partition of such a topic the replicas that it lacks and that can be had. */
export function decideInternalReplicas(image: MetadataImage, shunned: Shunned): Decided<undefined> {
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  const extra = new Map<NodeId, number>();
  for (const topic of image.topics.values()) {
    if (!topic.isInternal) continue;
    for (const partition of topic.partitions.values()) {
      const hosted = { topic, partition };
      const isMoving = partition.adding.length + partition.removing.length > 0;
      if (isMoving || partition.leader === undefined) continue;
      const target = turned(grown(image, hosted, extra, shunned.full), partition.partition);
      if (target.length === partition.replicas.length) continue;
      const [changes, told] = beginReassignment(image, hosted, target, { shunned });
      records.push(...changes);
      events.push(...told.map((event) => ({ ...event, reason: 'there are brokers for it now' })));
    }
  }
  return decided(undefined, records, events);
}

/** Else the brokers that were there first would be preferred for all, and coordinate every group. */
function turned(replicas: readonly NodeId[], by: number): readonly NodeId[] {
  const first = by % replicas.length;
  return [...replicas.slice(first), ...replicas.slice(0, first)];
}

function grown(
  image: MetadataImage,
  { partition }: HostedPartition,
  extra: Map<NodeId, number>,
  full: ReadonlySet<NodeId>,
): readonly NodeId[] {
  let { replicas } = partition;
  while (replicas.length < replicasDefault) {
    const next = replacementFor(image, { ...partition, replicas }, undefined, { extra, full });
    if (next === undefined) break;
    extra.set(next, (extra.get(next) ?? 0) + 1);
    replicas = [...replicas, next];
  }
  return replicas;
}
