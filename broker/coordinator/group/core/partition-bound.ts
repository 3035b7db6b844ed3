/**
 * How many partitions a group takes. A change may write every member anew, with each partition named twice,
 * as held and as to be held, and all of that is one batch of the group log.
 */
import type { TopicId } from '../../../../proto/model/ids.ts';
import type { AssignableTopic, Candidate } from './assignor.ts';
import { placeOf } from './group-state.ts';

export const partitionsMax = 40_000;

/** Partitions that all of them together subscribe to. */
export function wantedPartitions(candidates: readonly Pick<Candidate, 'topics'>[]): number {
  let count = 0;
  for (const { partitions } of topicsOfAll(candidates).values()) count += partitions;
  return count;
}

/** The candidates with as much of their topics as the group takes: what it has first, then by name. */
export function bounded(candidates: readonly Candidate[]): readonly Candidate[] {
  if (wantedPartitions(candidates) <= partitionsMax) return candidates;
  const targeted = new Map<TopicId, number>();
  for (const { target } of candidates) {
    for (const key of target) {
      const { topicId } = placeOf(key);
      targeted.set(topicId, (targeted.get(topicId) ?? 0) + 1);
    }
  }
  let room = partitionsMax;
  const taken = new Map<TopicId, AssignableTopic>();
  const take = (topic: AssignableTopic, upTo: number): void => {
    const before = taken.get(topic.topicId)?.partitions ?? 0;
    const partitions = Math.min(upTo, before + room);
    room -= partitions - before;
    taken.set(topic.topicId, { ...topic, partitions });
  };
  const topics = topicsOfAll(candidates);
  for (const topic of topics.values())
    take(topic, Math.min(topic.partitions, targeted.get(topic.topicId) ?? 0));
  for (const topic of topics.values()) take(topic, topic.partitions);
  return candidates.map((candidate) => ({
    ...candidate,
    topics: candidate.topics.map((topic) => taken.get(topic.topicId) ?? topic),
  }));
}

function topicsOfAll(
  candidates: readonly Pick<Candidate, 'topics'>[],
): ReadonlyMap<TopicId, AssignableTopic> {
  const topics = new Map<TopicId, AssignableTopic>();
  for (const candidate of candidates)
    for (const topic of candidate.topics) topics.set(topic.topicId, topic);
  return topics;
}
