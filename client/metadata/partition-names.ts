/** A partition as one text, for maps and for people. */
import type { TopicId } from '../../proto/model/ids.ts';

/** By the id of its topic: one of the same name that is made again has other keys. */
export function partitionKeyOf(topicId: TopicId, partition: number): string {
  return `${topicId}/${partition}`;
}

/** As users name it: `orders/3`. */
export function nameOf(place: { readonly topic: string; readonly partition: number }): string {
  return `${place.topic}/${place.partition}`;
}

/** Partitions that the line of a terminal names. */
const namedMax = 5;

/** The first of them, and how many more there are. */
export function someOf(names: readonly string[]): string {
  const more = names.length > namedMax ? ` and ${names.length - namedMax} more` : '';
  return `${names.slice(0, namedMax).join(', ')}${more}`;
}
