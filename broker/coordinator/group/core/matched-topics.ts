/**
 * The topics that the pattern of a subscription matches. Each change of a group, each new topic and each description
 * asks for those of all members, and a pattern may take a tenth of a second for a thousand names: so it is tried only
 * on the names that differ from those of the last question.
 *
 * What is remembered changes no answer, whichever image is asked about, and goes with the subscription.
 */
import {
  emptyImage,
  type MetadataImage,
  type TopicImage,
} from '../../../../proto/metadata/image.ts';
import type { TopicId } from '../../../../proto/model/ids.ts';
import type { Subscription } from './group-state.ts';
import { compilePattern } from './topic-pattern.ts';

type Topics = MetadataImage['topics'];

const remembered = new WeakMap<Subscription, { topics: Topics; matched: Set<TopicId> }>();

/** In no particular order; none without a pattern. */
export function matchedTopics(subscription: Subscription, topics: Topics): TopicImage[] {
  const pattern = subscription.pattern === '' ? undefined : compilePattern(subscription.pattern);
  if (pattern?.kind !== 'pattern') return [];
  const known = remembered.get(subscription);
  const matched = known?.matched ?? new Set<TopicId>();
  for (const { key, before, after } of topics.changesSince(known?.topics ?? emptyImage.topics)) {
    const name = after?.name;
    if (name === before?.name) continue;
    if (name !== undefined && pattern.matches(name)) matched.add(key);
    else matched.delete(key);
  }
  remembered.set(subscription, { topics, matched });
  return [...matched].flatMap((id) => topics.get(id) ?? []);
}
