/** Trying a pattern on every name is what costs: each change of a group asks for the topics of all its members. */
import { expect, test } from 'vitest';
import type { Member } from '../../../../../broker/coordinator/group/core/group-state.ts';
import { topicsIn } from '../../../../../broker/coordinator/group/core/reconcile.ts';
import { type MetadataImage, topicNamed } from '../../../../../proto/metadata/image.ts';
import { topicId } from '../../../../../proto/model/ids.ts';
import {
  after,
  clusterOf,
  state,
  topicWith,
  uuid,
} from '../../../../proto/metadata/metadata-builders.ts';

const orders = topicNamed(after(clusterOf(1), topicWith(state([1]))), 'orders');

/** With one more topic, whose name tells when it is read. */
function withTopic(image: MetadataImage, id: number, name: string, read: string[] = []) {
  if (orders === undefined) throw new Error('no topic');
  const topic = {
    ...orders,
    topicId: topicId(uuid(id)),
    get name() {
      read.push(name);
      return name;
    },
  };
  return { ...image, topics: image.topics.set(topic.topicId, topic) };
}

test('a pattern is tried on a name once, and follows the topics through images in any order', () => {
  const member: Member = {
    member: 'm',
    instance: '',
    clientHost: '',
    subscription: { topics: [], pattern: 'shop.*' },
    sessionTimeoutMs: 10_000,
    held: new Map(),
    target: new Set(),
  };
  const namesIn = (image: MetadataImage) => topicsIn(image)(member).map(({ name }) => name);
  const read: string[] = [];
  const first = withTopic(withTopic(clusterOf(1), 1, 'other', read), 2, 'shop-a');
  const more = withTopic(first, 3, 'shop-b');
  const fewer = { ...more, topics: more.topics.delete(topicId(uuid(2))) };
  const renamed = withTopic(first, 2, 'stock');
  expect([first, first, more, fewer, first, renamed, more].map(namesIn)).toEqual([
    ['shop-a'],
    ['shop-a'],
    ['shop-a', 'shop-b'],
    ['shop-b'],
    ['shop-a'],
    [],
    ['shop-a', 'shop-b'],
  ]);
  expect(read).toEqual(['other']);
});
