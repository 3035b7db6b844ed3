import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../../../controller/state/core/brokers/intents.ts';
import { recordReports } from '../../../../../controller/state/core/elections/election-tracker.ts';
import { placeReplicas } from '../../../../../controller/state/core/topics/placement.ts';
import type { CreateTopic } from '../../../../../controller/state/core/topics/topics.ts';
import type { BrokerImage, MetadataImage } from '../../../../../proto/metadata/image.ts';
import { nodeId } from '../../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../../proto/model/offset.ts';
import { readTopicSettings } from '../../../../../proto/model/settings/topic-settings.ts';
import { DecisionWorld } from '../../decision-world.ts';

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

describe('placeReplicas', () => {
  it('balances leaders and replicas, and uses distinct brokers within a partition', async () => {
    await fc.assert(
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

  it('spreads each partition over as many racks as possible', async () => {
    await fc.assert(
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

  it('gives a new broker only its share of a new topic', () => {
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
    ['as the last replica when it adds a rack', [3], [1, 2, 3]],
    ['only as a follower while another broker can lead', [1, 3, 4], [2, 3, 1]],
    ['normally when all brokers are full', [1, 2, 3, 4], [1, 3, 2]],
  ])('uses a broker with a full disk %s', (_, nodes, replicas) => {
    const request = { partitions: 1, replicationFactor: 3, settings, existing: [], random: 0 };
    const full = new Set(nodes.map(nodeId));
    expect(placeReplicas(racks(['a', 'a', 'b', 'a']), { ...request, full })).toEqual([replicas]);
  });

  it('derives its starting broker deterministically from the random input', () => {
    const image = racks(['a', 'b', 'c', 'd']);
    const request = { partitions: 4, replicationFactor: 2, settings, existing: [] };
    const at = (random: number) => placeReplicas(image, { ...request, random });
    expect(at(0.1)).toEqual(at(0.1));
    expect(new Set([0, 0.25, 0.5, 0.75].map((random) => at(random)[0]?.[0])).size).toBe(4);
  });
});

describe('placement while a rack is unavailable', () => {
  /** Returns each partition's racks and ISR size. Nodes 1 and 2 are in rack a. */
  function placeWithoutRackA(
    how: 'fenced' | 'drained',
    names: string,
    request: Partial<CreateTopic>,
  ) {
    const world = new DecisionWorld(names.split('').map((_, i) => i + 1));
    world.image = racks(names.split(''));
    for (const node of [1, 2]) {
      if (how === 'fenced') world.heartbeat(node, { diskFailing: true });
      else world.commit(decideIntent(world.image, nodeId(node), 'drain'));
    }
    const { partitions } = world.createTopic('orders', { partitions: 8, ...request });
    const summaries = partitions.values().map(({ replicas, leader, isr }) => {
      expect(leader).toBeGreaterThan(2);
      const inRacks = replicas.map((node) => names[node - 1] ?? '').toSorted();
      return `${inRacks.join('')} ${isr.length}`;
    });
    return [...new Set(summaries)];
  }

  it('still puts a replica in that rack', () => {
    expect(placeWithoutRackA('fenced', 'aabbcc', {})).toEqual(['abc 2']);
    expect(placeWithoutRackA('fenced', 'aabbb', {})).toEqual(['abb 2']);
    expect(placeWithoutRackA('drained', 'aabbcc', {})).toEqual(['abc 3']);
    expect(placeWithoutRackA('drained', 'aabb', { replicationFactor: 2 })).toEqual(['ab 2']);
  });

  it('skips the rack if the partition could not accept writes otherwise', () => {
    for (const name of ['min.insync.replicas', 'semi.sync.replicas'])
      expect(placeWithoutRackA('fenced', 'aabbb', { config: new Map([[name, '3']]) })).toEqual([
        'bbb 3',
      ]);
    expect(placeWithoutRackA('fenced', 'aabb', { replicationFactor: 2 })).toEqual(['bb 2']);
  });

  it('skips unavailable brokers that would not improve rack diversity', () => {
    expect(placeWithoutRackA('fenced', 'aaaaa', {})).toEqual(['aaa 3']);
    expect(placeWithoutRackA('fenced', 'aaabc', {})).toEqual(['abc 3']);
  });
});

/** Assigns brokers to racks round-robin, and creates three-replica topics of the given sizes. */
function filled(brokers: number, rackCount: number, sizes: readonly number[]): DecisionWorld {
  const world = new DecisionWorld(Array.from({ length: brokers }, (_, i) => i + 1));
  world.image = racks(Array.from({ length: brokers }, (_, i) => `rack-${i % rackCount}`));
  for (const [i, partitions] of sizes.entries()) world.createTopic(`t${i}`, { partitions });
  return world;
}

/** Fails a broker while all logs are equal, and returns the other brokers' leadership gains. */
function takenOver(world: DecisionWorld, lost: number): number[] {
  const { hosting, brokers } = world.image;
  const { elections } = world.maintenance;
  world.heartbeat(lost, { diskFailing: true });
  const log = {
    verifiedEpoch: leaderEpoch(0),
    storedEnd: offset(0),
    logStart: offset(0),
    suspect: false,
  };
  const reports = [...elections.open.values()].map((election) => ({ ...election, ...log }));
  for (const broker of brokers.values()) recordReports(elections, world.image, broker, reports);
  world.passGrace();
  expect(world.image.leaderlessCount).toBe(0);
  return world.image.hosting
    .entries()
    .map(([node, { leaders }]) => leaders - (hosting.get(node)?.leaders ?? 0))
    .filter((count) => count > 0);
}

describe('placement of second replicas', () => {
  const each = 24;
  const shapes = {
    'one topic': (all: number) => [all],
    'one topic in a cluster that was uneven': (all: number) => [1, all - 1],
    'topics of one partition': (all: number) => Array.from({ length: all }, () => 1),
  };

  it.each(Object.entries(shapes))(
    'spreads the leaderships of a failed broker as widely as racks allow: %s',
    { tags: 'slow' },
    async (_, sizesOf) => {
      await fc.assert(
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
              .filter((broker) =>
                rackCount < 3 ? broker !== lost : broker.rack !== lost.rack,
              ).length;
            const counts = takenOver(world, lost.nodeId);
            expect(Math.max(...counts)).toBeLessThanOrEqual((1.5 * each) / others + 2);
          },
        ),
        { numRuns: 5 },
      );
    },
  );

  it('splits the leaderships of one of three brokers evenly', () => {
    for (const sizesOf of Object.values(shapes))
      expect(takenOver(filled(3, 1, sizesOf(12)), 1)).toEqual([2, 2]);
  });

  it('keeps leaders and replicas balanced across the cluster', async () => {
    await fc.assert(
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

  it('avoids a drained broker when another is available', () => {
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
