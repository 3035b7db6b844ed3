/**
 * Finds the groups, topics and partitions in a decoded request of either protocol. Both name the same
 * things in a few different ways, so one walk serves all kinds of request.
 */

import { zeroUuid } from '../../../proto/kafka/schema.ts';
import type { TopicId } from '../../../proto/model/ids.ts';
import type { FaultHit, RequestKind } from './fault.ts';
import type { InterceptedNode, NamedTarget } from './interceptor.ts';

/** A request, or a part of one. */
export interface Fields {
  readonly group?: string;
  readonly groupId?: string | null;
  readonly queue?: string;
  readonly groups?: readonly Fields[];
  readonly memberId?: string | null;
  readonly topic?: string;
  readonly name?: string | null;
  readonly topicId?: string | undefined;
  readonly topics?: readonly (string | Fields)[] | null;
  readonly topicNames?: readonly string[];
  readonly topicData?: readonly Fields[];
  readonly offsets?: readonly Fields[];
  readonly partitions?: number | readonly (number | Fields)[];
  readonly partitionData?: readonly Fields[];
  readonly partitionIndexes?: readonly number[];
  readonly partition?: number;
  readonly partitionIndex?: number;
  readonly index?: number;
}

export function describeRequest(
  host: InterceptedNode,
  request: RequestKind,
  clientId: string,
  fields: Fields,
): FaultHit {
  const groups = [fields, ...(fields.groups ?? [])].flatMap(
    ({ group, groupId, queue }) => group || groupId || queue || [],
  );
  return { request, node: host.node, clientId, groups, partitions: targetsIn(host, fields, '') };
}

/** Depending on its version, a request names a topic or gives its ID. */
export function topicNameIn(host: InterceptedNode, { topic, name, topicId }: Fields): string {
  if (topicId === undefined || topicId === zeroUuid || topicId === '') return topic || name || '';
  return host.image().topics.get(topicId as TopicId)?.name ?? topicId;
}

function targetsIn(
  host: InterceptedNode,
  part: string | number | Fields,
  outer: string,
): NamedTarget[] {
  if (typeof part === 'string') return [{ topic: part }];
  if (typeof part === 'number') return [{ topic: outer, partition: part }];
  const topic = topicNameIn(host, part) || outer;
  const partition = part.partition ?? part.partitionIndex ?? part.index;
  if (partition !== undefined) return [{ topic, partition }];
  const {
    groups,
    topics,
    topicNames,
    topicData,
    offsets,
    partitions,
    partitionData,
    partitionIndexes,
  } = part;
  // A request to create a topic has the number of its partitions.
  const listed = typeof partitions === 'number' ? [] : partitions;
  const lists = [
    groups,
    topics,
    topicNames,
    topicData,
    offsets,
    listed,
    partitionData,
    partitionIndexes,
  ];
  const inner = lists.flatMap((list) =>
    (list ?? []).flatMap((each) => targetsIn(host, each, topic)),
  );
  return inner.length > 0 || topic === '' ? inner : [{ topic }];
}

/**
 * To fail some partitions of a write and apply the others, the wrappers add this to their numbers. The
 * broker refuses those as unknown, and the wrappers put the chosen error in the response.
 */
export const refusedPartitionShift = 1_000_000_000;
