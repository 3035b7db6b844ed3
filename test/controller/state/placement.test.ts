import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../controller/state/core/intents.ts';
import { placeReplicas } from '../../../controller/state/core/placement.ts';
import { takeAnswers } from '../../../controller/state/core/rounds.ts';
import type { CreateTopic } from '../../../controller/state/core/topics.ts';
import type { BrokerImage, MetadataImage } from '../../../proto/metadata/image.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { readTopicSettings } from '../../../proto/model/topic-settings.ts';
import { DecisionWorld } from './decision-world.ts';

/** A cluster whose brokers are in these racks. */
function racks(names: readonly string[]): MetadataImage {
  const { image } = new DecisionWorld(names.map((_, i) => i + 1));
  let { brokers } = image;
  for (const [i, rack] of names.entries()) {
    const broker = brokers.get(nodeId(i + 1)) as BrokerImage;
    brokers = brokers.set(nodeId(i + 1), { ...broker, rack });
  }
  return { ...image, brokers };
}

const settings = readTopicSettings(new Map());
const layouts = fc.array(fc.constantFrom('a', 'b', 'c', 'd'), { minLength: 1, maxLength: 9 });

describe('placement', () => {
  it('spreads leaders and replicas over the brokers, each partition over distinct ones', () => {
    fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 9 }),
        fc.integer({ min: 1, max: 5 }),
        fc.integer({ min: 1, max: 60 }),
        fc.double({ min: 0, max: 0.999, noNaN: true }),
        (brokers, factor, partitions, random) => {
          const replicationFactor = Math.min(factor, brokers);
          const image = racks(Array.from({ length: brokers }, (_, i) => `rack-${i}`));
          const placed = placeReplicas(image, {
            partitions,
            replicationFactor,
            settings,
            existing: [],
            random,
          });
          const leaders = new Map<number, number>();
          const replicas = new Map<number, number>();
          for (const list of placed) {
            expect(new Set(list).size).toBe(replicationFactor);
            leaders.set(list[0] ?? 0, (leaders.get(list[0] ?? 0) ?? 0) + 1);
            for (const node of list) replicas.set(node, (replicas.get(node) ?? 0) + 1);
          }
          const spread = (counts: Map<number, number>): number => {
            const all = Array.from({ length: brokers }, (_, i) => counts.get(i + 1) ?? 0);
            return Math.max(...all) - Math.min(...all);
          };
          expect(spread(leaders)).toBeLessThanOrEqual(1);
          expect(spread(replicas)).toBeLessThanOrEqual(1);
        },
      ),
      { numRuns: 100 },
    );
  });

  it('puts the replicas of a partition into as many racks as can be', () => {
    fc.assert(
      fc.property(layouts, fc.integer({ min: 1, max: 5 }), (names, factor) => {
        const replicationFactor = Math.min(factor, names.length);
        const placed = placeReplicas(racks(names), {
          partitions: 12,
          replicationFactor,
          settings,
          existing: [],
          random: 0.3,
        });
        const most = Math.min(replicationFactor, new Set(names).size);
        for (const list of placed) {
          expect(new Set(list.map((node) => names[node - 1])).size).toBe(most);
        }
      }),
      { numRuns: 100 },
    );
  });

  it('gives a broker that has just joined its share of a topic and not all of it', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.createTopic('old', { partitions: 30, replicationFactor: 3 });
    world.commit(world.register(4, 1));
    world.heartbeat(4);
    const topic = world.createTopic('fresh', { partitions: 8, replicationFactor: 3 });
    const lists = [...topic.partitions.values()].map(({ replicas }) => replicas);
    expect(lists.filter((list) => list[0] === 4).length).toBe(2);
    expect(lists.filter((list) => list.includes(nodeId(4))).length).toBe(6);
    const alone = world.createTopic('alone', { partitions: 1, replicationFactor: 1 });
    expect([...alone.partitions.values()][0]?.leader).toBe(4);
  });

  it.each([
    ['for its rack, behind those that take the writes', [3], [1, 2, 3]],
    ['as a follower, while anybody else can lead', [1, 3, 4], [2, 3, 1]],
    ['as any other, where all are full', [1, 2, 3, 4], [1, 3, 2]],
  ])('takes a full broker %s', (_, nodes, replicas) => {
    const request = { partitions: 1, replicationFactor: 3, settings, existing: [], random: 0 };
    const full = new Set(nodes.map(nodeId));
    expect(placeReplicas(racks(['a', 'a', 'b', 'a']), { ...request, full })).toEqual([replicas]);
  });

  it('is the same for the same chance, and turns with it', () => {
    const image = racks(['a', 'b', 'c', 'd']);
    const request = { partitions: 4, replicationFactor: 2, settings, existing: [] };
    const at = (random: number) => placeReplicas(image, { ...request, random });
    expect(at(0.1)).toEqual(at(0.1));
    expect(new Set([0, 0.25, 0.5, 0.75].map((random) => at(random)[0]?.[0])).size).toBe(4);
  });
});

describe('a topic that is made while a rack is away', () => {
  /** The racks of each partition, and how many of its replicas are in sync. Nodes 1 and 2 are in rack a. */
  function madeWithout(how: 'fenced' | 'drained', names: string, request: Partial<CreateTopic>) {
    const world = new DecisionWorld(names.split('').map((_, i) => i + 1));
    world.image = racks(names.split(''));
    for (const node of [1, 2]) {
      if (how === 'fenced') world.heartbeat(node, { diskFailing: true });
      else world.commit(decideIntent(world.image, nodeId(node), 'drain'));
    }
    const { partitions } = world.createTopic('orders', { partitions: 8, ...request });
    const told = partitions.values().map(({ replicas, leader, isr }) => {
      expect(leader).toBeGreaterThan(2);
      const inRacks = replicas.map((node) => names[node - 1] ?? '').toSorted();
      return `${inRacks.join('')} ${isr.length}`;
    });
    return [...new Set(told)];
  }

  it('has a replica there all the same', () => {
    expect(madeWithout('fenced', 'aabbcc', {})).toEqual(['abc 2']);
    expect(madeWithout('fenced', 'aabbb', {})).toEqual(['abb 2']);
    expect(madeWithout('drained', 'aabbcc', {})).toEqual(['abc 3']);
    expect(madeWithout('drained', 'aabb', { replicationFactor: 2 })).toEqual(['ab 2']);
  });

  it('has none there where it would then take no writes', () => {
    for (const name of ['min.insync.replicas', 'semi.sync.replicas'])
      expect(madeWithout('fenced', 'aabbb', { config: new Map([[name, '3']]) })).toEqual(['bbb 3']);
    expect(madeWithout('fenced', 'aabb', { replicationFactor: 2 })).toEqual(['bb 2']);
  });

  it('has none on brokers that are away where no rack is gained by it', () => {
    expect(madeWithout('fenced', 'aaaaa', {})).toEqual(['aaa 3']);
    expect(madeWithout('fenced', 'aaabc', {})).toEqual(['abc 3']);
  });
});

/** Brokers that are dealt out to so many racks, with topics of these sizes and three replicas. */
function filled(brokers: number, rackCount: number, sizes: readonly number[]): DecisionWorld {
  const world = new DecisionWorld(Array.from({ length: brokers }, (_, i) => i + 1));
  world.image = racks(Array.from({ length: brokers }, (_, i) => `rack-${i % rackCount}`));
  for (const [i, partitions] of sizes.entries()) world.createTopic(`t${i}`, { partitions });
  return world;
}

/** How many leaderships of a lost broker each one gets that gets any, where all logs are equal. */
function takenOver(world: DecisionWorld, lost: number): number[] {
  const { hosting, brokers } = world.image;
  const { rounds } = world.upkeep;
  world.heartbeat(lost, { diskFailing: true });
  const log = { verifiedEpoch: leaderEpoch(0), storedEnd: offset(0), suspect: false };
  const answers = [...rounds.open.values()].map((round) => ({ ...round, ...log }));
  for (const broker of brokers.values()) takeAnswers(rounds, world.image, broker, answers);
  world.passGrace();
  expect(world.image.leaderlessCount).toBe(0);
  return world.image.hosting
    .entries()
    .map(([node, { leaders }]) => leaders - (hosting.get(node)?.leaders ?? 0))
    .filter((count) => count > 0);
}

describe('the leaderships of a lost broker', () => {
  const each = 24;
  const shapes = {
    'one topic': (all: number) => [all],
    'one topic in a cluster that was uneven': (all: number) => [1, all - 1],
    'topics of one partition': (all: number) => Array.from({ length: all }, () => 1),
  };

  it.each(Object.entries(shapes))('fall to all that the racks allow: %s', (_, sizesOf) => {
    fc.assert(
      fc.property(
        fc.integer({ min: 3, max: 12 }),
        fc.constantFrom(1, 2, 3, 12),
        fc.nat(),
        (brokers, rackCount, pick) => {
          const world = filled(brokers, rackCount, sizesOf(brokers * each));
          const lost = world.broker(1 + (pick % brokers));
          // With fewer racks than replicas, followers are in the rack of their leader as well.
          const others = world.image.brokers
            .values()
            .filter((one) => (rackCount < 3 ? one !== lost : one.rack !== lost.rack)).length;
          const counts = takenOver(world, lost.nodeId);
          expect(Math.max(...counts)).toBeLessThanOrEqual((1.5 * each) / others + 2);
        },
      ),
      { numRuns: 5 },
    );
  });

  it('fall to both others of three in halves', () => {
    for (const sizesOf of Object.values(shapes))
      expect(takenOver(filled(3, 1, sizesOf(12)), 1)).toEqual([2, 2]);
  });

  it('are spread at no cost to the evenness of the cluster', () => {
    fc.assert(
      fc.property(
        fc.integer({ min: 3, max: 12 }),
        fc.array(fc.integer({ min: 1, max: 20 }), { minLength: 12, maxLength: 20 }),
        (brokers, sizes) => {
          const held = filled(brokers, 1, sizes).image.hosting.values();
          const gap = (counts: number[]) => Math.max(...counts) - Math.min(...counts);
          expect(gap(held.map(({ leaders }) => leaders))).toBeLessThanOrEqual(1);
          expect(gap(held.map(({ replicas }) => replicas))).toBeLessThanOrEqual(3);
        },
      ),
      { numRuns: 20 },
    );
  });

  it('are not meant for a drained broker while another can take them', () => {
    const image = racks(['a', 'b', 'c']);
    const drained: BrokerImage = {
      ...(image.brokers.get(nodeId(2)) as BrokerImage),
      intent: 'drain',
    };
    const placed = placeReplicas(
      { ...image, brokers: image.brokers.set(nodeId(2), drained) },
      { partitions: 6, replicationFactor: 3, settings, existing: [], random: 0 },
    );
    expect(placed.map((list) => list[2])).toEqual([2, 2, 2, 2, 2, 2]);
  });
});
