import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { DescribedCluster, DescribedPartition } from '../../../../client/admin/core/layout.ts';
import {
  copiesData,
  type PlannedMove,
  planSpread,
} from '../../../../client/admin/core/spread-plan.ts';
import { type NodeId, nodeId, partitionNumber } from '../../../../proto/model/ids.ts';

interface Place {
  readonly racks: readonly string[];
  /** Nodes that are fenced, drained or on their way out. */
  readonly away?: readonly number[];
  /** The replicas of each partition of each topic. */
  readonly topics: readonly (readonly (readonly number[])[])[];
  readonly still?: readonly number[];
}

function clusterOf({ racks, topics, away = [], still = [] }: Place): DescribedCluster {
  return {
    brokers: racks.map((rack, i) => ({
      node: nodeId(i + 1),
      rack,
      isServing: !away.includes(i + 1),
    })),
    topics: topics.map((partitions, topic) =>
      partitions.map((replicas, partition) => ({
        topic: `t${topic}`,
        partition: partitionNumber(partition),
        replicas: replicas.map(nodeId),
        canMove: !still.includes(partition),
      })),
    ),
  };
}

/** The cluster once these moves are made. */
function moved(cluster: DescribedCluster, moves: readonly PlannedMove[]): DescribedCluster {
  const to = new Map(moves.map((move) => [`${move.topic}/${move.partition}`, move.to]));
  const after = (one: DescribedPartition): DescribedPartition => ({
    ...one,
    replicas: to.get(`${one.topic}/${one.partition}`) ?? one.replicas,
  });
  return { ...cluster, topics: cluster.topics.map((partitions) => partitions.map(after)) };
}

/** The greatest difference between serving brokers in how often they occur. */
function apart({ brokers }: DescribedCluster, nodes: readonly (NodeId | undefined)[]): number {
  const counts = brokers
    .filter(({ isServing }) => isServing)
    .map(({ node }) => nodes.filter((one) => one === node).length);
  return counts.length === 0 ? 0 : Math.max(...counts) - Math.min(...counts);
}

function rackCount({ brokers }: DescribedCluster, replicas: readonly NodeId[]): number {
  return new Set(replicas.map((node) => brokers.find((one) => one.node === node)?.rack)).size;
}

/** Any layout, sensible or not; each topic has its own number of replicas unless one is given. */
function places(rack: fc.Arbitrary<string>, factorOfAll?: number): fc.Arbitrary<Place> {
  return fc.array(rack, { minLength: factorOfAll ?? 1, maxLength: 8 }).chain((racks) => {
    const nodes = racks.map((_, i) => i + 1);
    const factors =
      factorOfAll === undefined
        ? fc.integer({ min: 1, max: Math.min(4, nodes.length) })
        : fc.constant(factorOfAll);
    const topic = factors.chain((factor) =>
      fc.array(fc.shuffledSubarray(nodes, { minLength: factor, maxLength: factor }), {
        minLength: 1,
        maxLength: 12,
      }),
    );
    return fc.record({
      racks: fc.constant(racks),
      topics: fc.array(topic, { maxLength: 8 }),
      away: fc.subarray(nodes),
      still: fc.subarray([0, 1, 2, 3]),
    });
  });
}

const anyPlaces = places(fc.constantFrom('a', 'b', 'c'));
const oneRack = fc.constant('');
const turns = [
  [1, 2, 3],
  [2, 3, 1],
  [3, 1, 2],
];

describe('a plan to spread', () => {
  it('keeps the number of replicas, on distinct brokers and in as many racks, and gives to serving ones alone', () => {
    fc.assert(
      fc.property(anyPlaces, (place) => {
        const cluster = clusterOf(place);
        for (const { from, to, partition } of planSpread(cluster).moves) {
          expect(place.still).not.toContain(partition);
          expect(to.length).toBe(from.length);
          expect(new Set(to).size).toBe(to.length);
          expect(rackCount(cluster, to)).toBeGreaterThanOrEqual(rackCount(cluster, from));
          for (const node of to) if (!from.includes(node)) expect(place.away).not.toContain(node);
        }
      }),
      { numRuns: 500 },
    );
  });

  it('leaves brokers within one replica of each other, in each topic and in all', () => {
    fc.assert(
      fc.property(places(oneRack), (place) => {
        const cluster = clusterOf({ ...place, away: [], still: [] });
        const { topics } = moved(cluster, planSpread(cluster).moves);
        for (const partitions of [...topics, topics.flat()])
          expect(
            apart(
              cluster,
              partitions.flatMap(({ replicas }) => replicas),
            ),
          ).toBeLessThan(2);
      }),
      { numRuns: 500 },
    );
  });

  it.each([1, 2, 3])(
    'leaves brokers within one preferred leadership of each other where all topics have %i replicas',
    (factor) => {
      fc.assert(
        fc.property(places(oneRack, factor), (place) => {
          const cluster = clusterOf({ ...place, away: [], still: [] });
          const { topics } = moved(cluster, planSpread(cluster).moves);
          for (const partitions of [...topics, topics.flat()])
            expect(
              apart(
                cluster,
                partitions.map(({ replicas }) => replicas[0]),
              ),
            ).toBeLessThan(2);
        }),
        { numRuns: 200 },
      );
    },
  );

  it('is empty once it is made', () => {
    fc.assert(
      fc.property(anyPlaces, (place) => {
        const cluster = clusterOf(place);
        expect(planSpread(moved(cluster, planSpread(cluster).moves)).moves).toEqual([]);
      }),
      { numRuns: 500 },
    );
  });

  it('copies to a new broker its share of each topic, to no other, and lets it lead as much as they do', () => {
    const four = { racks: ['', '', '', ''], topics: [[...turns, ...turns], turns, turns] };
    const { moves, brokers } = planSpread(clusterOf(four));
    const copies = moves.filter(copiesData);
    expect(copies).toHaveLength(9);
    for (const { from, to } of copies)
      expect(to.filter((node) => !from.includes(node))).toEqual([4]);
    expect(brokers.map((one) => one.replicasAfter)).toEqual([9, 9, 9, 9]);
    expect(brokers.map((one) => one.preferredAfter)).toEqual([3, 3, 3, 3]);
  });

  it.each([
    { racks: 'aaabbb', inRacks: 2, copies: 90 },
    { racks: 'aaabbbccc', inRacks: 3, copies: 120 },
  ])(
    'brings each partition into the racks that have joined: $racks',
    ({ racks, inRacks, copies }) => {
      const all = evenOn(3, 60);
      for (const topics of [[all], all.map((replicas) => [replicas])]) {
        const cluster = clusterOf({ racks: racks.split(''), topics });
        const { moves, brokers } = planSpread(cluster);
        const partitions = moved(cluster, moves).topics.flat();
        expect(partitions.filter(({ replicas }) => rackCount(cluster, replicas) < inRacks)).toEqual(
          [],
        );
        expect(new Set(brokers.map((one) => one.replicasAfter)).size).toBe(1);
        const copied = moves.flatMap(({ from, to }) => to.filter((node) => !from.includes(node)));
        expect(copied).toHaveLength(copies);
      }
    },
  );

  it('parts replicas that share a rack, also where each broker holds its share', () => {
    const topics = [
      [
        [1, 2],
        [3, 4],
      ],
    ];
    const cluster = clusterOf({ racks: ['a', 'a', 'b', 'b'], topics });
    const partitions = moved(cluster, planSpread(cluster).moves).topics.flat();
    expect(partitions.map(({ replicas }) => rackCount(cluster, replicas))).toEqual([2, 2]);
    expect(planSpread(clusterOf({ racks: ['', '', 'b', 'b'], topics })).moves).toEqual([]);
  });

  it('leaves brokers apart that only a rack keeps apart', () => {
    const place = { racks: ['a', 'b', 'b'], topics: [Array.from({ length: 4 }, () => [1, 2])] };
    const { brokers } = planSpread(clusterOf(place));
    expect(brokers.map((one) => one.replicasAfter)).toEqual([4, 2, 2]);
  });
});

/** Partitions on a multiple of three brokers that lead equally many; deputies are even over the other two of three racks. */
function evenOn(brokers: number, partitions: number): number[][] {
  return Array.from({ length: partitions }, (_, i) => {
    const round = Math.floor(i / brokers);
    const steps = [1, 2].map((step) => step + 3 * (Math.floor(round / 2) % (brokers / 3)));
    if (round % 2 === 1) steps.reverse();
    return [0, ...steps].map((step) => 1 + ((i + step) % brokers));
  });
}

describe('what a lost broker led, after a plan to spread', () => {
  const each = 60;
  const growths = [1, 3].flatMap((racks) => [
    { before: 3, after: 4, racks, copies: racks === 1 ? 180 : 120 },
    { before: 3, after: 6, racks, copies: 540 },
    { before: 6, after: 12, racks, copies: 1080 },
  ]);

  it.each(growths)(
    'gives none twice its share, for no more copies: $before to $after brokers in $racks racks',
    ({ before, after, racks, copies }) => {
      const all = evenOn(before, after * each);
      for (const topics of [[all], all.map((replicas) => [replicas])]) {
        const names = Array.from({ length: after }, (_, i) => `rack-${i % racks}`);
        const cluster = clusterOf({ racks: names, topics });
        const { moves } = planSpread(cluster);
        const copied = moves.flatMap(({ from, to }) => to.filter((node) => !from.includes(node)));
        expect(copied).toHaveLength(copies);
        const partitions = moved(cluster, moves).topics.flat();
        for (const lost of cluster.brokers) {
          const led = partitions.filter(({ replicas }) => replicas[0] === lost.node);
          const counts = cluster.brokers
            .filter((one) => (racks === 1 ? one !== lost : one.rack !== lost.rack))
            .map(({ node }) => led.filter(({ replicas }) => replicas[1] === node).length);
          expect(Math.max(...counts)).toBeLessThan((2 * each) / counts.length);
        }
      }
    },
  );

  it('is not meant for a broker that does not serve, where the partition moves', () => {
    const topics = [Array.from({ length: 6 }, () => [1, 2, 3])];
    const { moves } = planSpread(clusterOf({ racks: ['', '', '', ''], away: [2], topics }));
    expect(new Set(moves.map(({ to }) => to[2]))).toEqual(new Set([2]));
  });

  it('is no reason to move anything in a cluster that is even', () => {
    const even = clusterOf({ racks: ['', '', ''], topics: [[...turns, ...turns]] });
    expect(planSpread(even).moves).toEqual([]);
  });
});
