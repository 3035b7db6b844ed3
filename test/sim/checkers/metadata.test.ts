import { beforeEach, describe, expect, it } from 'vitest';
import { emptyImage, type MetadataImage } from '../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, partitionEpoch, revision } from '../../../proto/model/offset.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
  topicWith,
} from '../../proto/metadata/metadata-builders.ts';
import { World } from '../world.ts';
import { MetadataChecker, type WatchedNode } from './metadata.ts';

const first = after(clusterOf(1, 2, 3), topicWith(state([1, 2, 3])));

/** Builds the next image without validation, so that it can hold an illegal state. */
function imageWith(change: Partial<PartitionState>): MetadataImage {
  const topic = first.topics.get(theTopic);
  if (topic === undefined) throw new Error('the test topic is missing');
  const partition = state([1, 2, 3], { partitionEpoch: partitionEpoch(2), ...change });
  const partitions = topic.partitions.set(partitionNumber(0), partition);
  const topics = first.topics.set(theTopic, { ...topic, partitions });
  return { ...first, revision: revision(first.revision + 1), topics };
}

describe('MetadataChecker: partitions', () => {
  const shown = new Map<number, MetadataImage>();
  let checker: MetadataChecker;

  const watched = (id: number): WatchedNode => ({
    id: nodeId(id),
    starts: 1,
    get running() {
      const image = shown.get(id);
      return image === undefined ? undefined : { broker: { image }, controller: undefined };
    },
  });
  const show = (node: number, image: MetadataImage): void => {
    shown.set(node, image);
    checker.check();
  };

  beforeEach(() => {
    shown.clear();
    checker = new MetadataChecker(new World(1), { nodes: [watched(1), watched(2)] });
    show(1, first);
  });

  it.each<[string, Partial<PartitionState>]>([
    ['an ISR member is not a replica', { isr: nodes(1, 4) }],
    ['the ISR and ELR overlap', { elr: nodes(2) }],
    ['the leader is not in the ISR', { leader: nodeId(3), isr: nodes(1, 2) }],
    ['a suspect is in the ISR or ELR', { suspects: nodes(2) }],
    ['the leader epoch decreased', { leaderEpoch: leaderEpoch(0) }],
  ])('fails when %s', (what, change) => {
    expect(() => show(1, imageWith(change))).toThrow(what);
  });

  it('fails when two nodes differ at the same revision', () => {
    show(1, imageWith({ isr: nodes(1, 2) }));
    expect(() => show(2, imageWith({ isr: nodes(1, 3) }))).toThrow('a different image');
  });

  it("fails when a node's revision decreases", () => {
    show(1, imageWith({}));
    expect(() => show(1, first)).toThrow('back from revision');
  });

  it('tracks replicas unassigned by reassignment or topic deletion', () => {
    const partitionKey = `${theTopic}/0`;
    expect(checker.wasUnassigned(partitionKey, 2, 0)).toBe(false);
    const moved = imageWith({ replicas: nodes(1, 3), isr: nodes(1, 3) });
    show(1, moved);
    expect(checker.wasUnassigned(partitionKey, 2, moved.revision)).toBe(true);
    expect(checker.wasUnassigned(partitionKey, 2, moved.revision + 1)).toBe(false);
    expect(checker.wasUnassigned(partitionKey, 1, 0)).toBe(false);
    show(2, { ...moved, revision: revision(moved.revision + 1), topics: emptyImage.topics });
    expect(checker.wasUnassigned(partitionKey, 1, 0)).toBe(true);
  });

  it('does not treat a topic as deleted because an older image lacks it', () => {
    show(2, { ...first, revision: revision(first.revision - 1), topics: emptyImage.topics });
    expect(checker.wasUnassigned(`${theTopic}/0`, 2, 0)).toBe(false);
  });

  it('accepts consistent images at different revisions', () => {
    show(1, imageWith({ isr: nodes(1, 2), elr: nodes(3) }));
    show(2, first);
  });
});

describe('MetadataChecker: quorum', () => {
  it('fails when a term has two leaders', () => {
    const hard = { term: 3 };
    const leading = (id: number): WatchedNode =>
      ({
        id: nodeId(id),
        starts: 1,
        running: {
          broker: undefined,
          controller: { image: first, quorum: { state: { role: { kind: 'leader' }, hard } } },
        },
      }) as unknown as WatchedNode;
    const alone = new MetadataChecker(new World(1), { nodes: [leading(1)] });
    expect(() => alone.check()).not.toThrow();
    const both = new MetadataChecker(new World(1), { nodes: [leading(1), leading(2)] });
    expect(() => both.check()).toThrow('election-safety');
  });
});
