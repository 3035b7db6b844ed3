import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { DescribedCluster, DescribedPartition } from '../../../../client/admin/core/layout.ts';
import {
  copiesData,
  type PlannedMove,
  planSpread,
} from '../../../../client/admin/core/spread-plan.ts';
import { type NodeId, nodeId, partitionNumber } from '../../../../proto/model/ids.ts';

interface LayoutSpec {
  readonly racks: readonly string[];
  /** Nodes that are fenced, drained or being removed. */
  readonly inactive?: readonly number[];
  /** The replicas of each partition of each topic. */
  readonly topics: readonly (readonly (readonly number[])[])[];
  /** Partition numbers that cannot be reassigned. */
  readonly pinned?: readonly number[];
  /** Partition sizes in MB, dealt out in order and repeated. */
  readonly sizes?: readonly number[];
}

function buildCluster({
  racks,
  topics,
  inactive = [],
  pinned = [],
  sizes,
}: LayoutSpec): DescribedCluster {
  let dealt = 0;
  return {
    brokers: racks.map((rack, i) => ({
      nodeId: nodeId(i + 1),
      rack,
      isServing: !inactive.includes(i + 1),
    })),
    topics: topics.map((partitions, topic) =>
      partitions.map((replicas, partition) => ({
        topic: `t${topic}`,
        partition: partitionNumber(partition),
        replicas: replicas.map(nodeId),
        canMove: !pinned.includes(partition),
        bytes: sizes && 1e6 * (sizes[dealt++ % sizes.length] ?? 0),
      })),
    ),
  };
}

function applyMoves(cluster: DescribedCluster, moves: readonly PlannedMove[]): DescribedCluster {
  const to = new Map(moves.map((move) => [`${move.topic}/${move.partition}`, move.to]));
  const after = (item: DescribedPartition): DescribedPartition => ({
    ...item,
    replicas: to.get(`${item.topic}/${item.partition}`) ?? item.replicas,
  });
  return { ...cluster, topics: cluster.topics.map((partitions) => partitions.map(after)) };
}

/** The difference between the most and least frequent active broker in `nodes`. */
function imbalance({ brokers }: DescribedCluster, nodes: readonly (NodeId | undefined)[]): number {
  const counts = brokers
    .filter(({ isServing }) => isServing)
    .map(({ nodeId: node }) => nodes.filter((item) => item === node).length);
  return counts.length === 0 ? 0 : Math.max(...counts) - Math.min(...counts);
}

function rackCount({ brokers }: DescribedCluster, replicas: readonly NodeId[]): number {
  return new Set(replicas.map((node) => brokers.find((item) => item.nodeId === node)?.rack)).size;
}

/** Arbitrary layouts. The replication factor varies by topic unless `fixedFactor` is given. */
function layouts(rack: fc.Arbitrary<string>, fixedFactor?: number): fc.Arbitrary<LayoutSpec> {
  return fc.array(rack, { minLength: fixedFactor ?? 1, maxLength: 8 }).chain((racks) => {
    const nodes = racks.map((_, i) => i + 1);
    const factors =
      fixedFactor === undefined
        ? fc.integer({ min: 1, max: Math.min(4, nodes.length) })
        : fc.constant(fixedFactor);
    const topic = factors.chain((factor) =>
      fc.array(fc.shuffledSubarray(nodes, { minLength: factor, maxLength: factor }), {
        minLength: 1,
        maxLength: 12,
      }),
    );
    return fc.record({
      racks: fc.constant(racks),
      topics: fc.array(topic, { maxLength: 8 }),
      inactive: fc.subarray(nodes),
      pinned: fc.subarray([0, 1, 2, 3]),
      sizes: fc.array(fc.constantFrom(0, 1, 3, 30, 100, 1_000)),
    });
  });
}

const anyLayout = layouts(fc.constantFrom('a', 'b', 'c'));
const oneRack = fc.constant('');
const roundRobin = [
  [1, 2, 3],
  [2, 3, 1],
  [3, 1, 2],
];

describe('replica balancing plan', () => {
  it('preserves replication factor and rack diversity, and adds replicas only to active brokers', {
    tags: 'slow',
  }, async () => {
    await fc.assert(
      fc.property(anyLayout, (spec) => {
        const cluster = buildCluster(spec);
        for (const { from, to, partition } of planSpread(cluster).moves) {
          expect(spec.pinned).not.toContain(partition);
          expect(to.length).toBe(from.length);
          expect(new Set(to).size).toBe(to.length);
          expect(rackCount(cluster, to)).toBeGreaterThanOrEqual(rackCount(cluster, from));
          for (const node of to)
            if (!from.includes(node)) expect(spec.inactive).not.toContain(node);
        }
      }),
      { numRuns: 500 },
    );
  });

  it('balances replica counts to within one, per topic and cluster-wide', {
    tags: 'slow',
  }, async () => {
    await fc.assert(
      fc.property(layouts(oneRack), (spec) => {
        const cluster = buildCluster({ ...spec, inactive: [], pinned: [] });
        const { topics } = applyMoves(cluster, planSpread(cluster).moves);
        for (const partitions of [...topics, topics.flat()])
          expect(
            imbalance(
              cluster,
              partitions.flatMap(({ replicas }) => replicas),
            ),
          ).toBeLessThan(2);
      }),
      { numRuns: 500 },
    );
  });

  it.each([1, 2, 3])(
    'balances preferred leaders to within one at replication factor %i',
    { tags: 'slow' },
    async (factor) => {
      await fc.assert(
        fc.property(layouts(oneRack, factor), (spec) => {
          const cluster = buildCluster({ ...spec, inactive: [], pinned: [] });
          const { topics } = applyMoves(cluster, planSpread(cluster).moves);
          for (const partitions of [...topics, topics.flat()])
            expect(
              imbalance(
                cluster,
                partitions.map(({ replicas }) => replicas[0]),
              ),
            ).toBeLessThan(2);
        }),
        { numRuns: 200 },
      );
    },
  );

  it('returns no moves after its plan has been applied', { tags: 'slow' }, async () => {
    await fc.assert(
      fc.property(anyLayout, (spec) => {
        const cluster = buildCluster(spec);
        expect(planSpread(applyMoves(cluster, planSpread(cluster).moves)).moves).toEqual([]);
      }),
      { numRuns: 500 },
    );
  });

  it('gives a new broker its share of replicas and leaders without copying to other brokers', () => {
    const four = {
      racks: ['', '', '', ''],
      topics: [[...roundRobin, ...roundRobin], roundRobin, roundRobin],
    };
    const { moves, brokers } = planSpread(buildCluster(four));
    const copies = moves.filter(copiesData);
    expect(copies).toHaveLength(9);
    for (const { from, to } of copies)
      expect(to.filter((node) => !from.includes(node))).toEqual([4]);
    expect(brokers.map((item) => item.replicasAfter)).toEqual([9, 9, 9, 9]);
    expect(brokers.map((item) => item.preferredAfter)).toEqual([3, 3, 3, 3]);
  });

  it.each([
    { racks: 'aaabbb', inRacks: 2, copies: 90 },
    { racks: 'aaabbbccc', inRacks: 3, copies: 120 },
  ])('spreads every partition onto newly added racks: $racks', ({ racks, inRacks, copies }) => {
    const all = balancedLayout(3, 60);
    for (const topics of [[all], all.map((replicas) => [replicas])]) {
      const cluster = buildCluster({ racks: racks.split(''), topics });
      const { moves, brokers } = planSpread(cluster);
      const partitions = applyMoves(cluster, moves).topics.flat();
      expect(partitions.filter(({ replicas }) => rackCount(cluster, replicas) < inRacks)).toEqual(
        [],
      );
      expect(new Set(brokers.map((item) => item.replicasAfter)).size).toBe(1);
      const copied = moves.flatMap(({ from, to }) => to.filter((node) => !from.includes(node)));
      expect(copied).toHaveLength(copies);
    }
  });

  it('puts each partition on as many machines as possible, in one pass', {
    tags: 'slow',
  }, async () => {
    const machineLists = fc.array(fc.constantFrom('w', 'x', 'y', 'z'), {
      minLength: 8,
      maxLength: 8,
    });
    await fc.assert(
      fc.property(layouts(fc.constantFrom('a', 'b')), machineLists, (spec, machines) => {
        const { brokers, topics } = buildCluster({ ...spec, inactive: [], pinned: [] });
        const { moves } = planSpread({
          topics,
          brokers: brokers.map((broker, i) => ({ ...broker, machine: machines[i] })),
        });
        const available = new Set(machines.slice(0, brokers.length)).size;
        for (const { topic, partition, replicas } of topics.flat()) {
          const to =
            moves.find((move) => move.topic === topic && move.partition === partition)?.to ??
            replicas;
          expect(new Set(to.map((node) => machines[node - 1])).size).toBe(
            Math.min(available, replicas.length),
          );
        }
      }),
    );
  });

  it('separates replicas that share a rack even if the counts are balanced', () => {
    const topics = [
      [
        [1, 2],
        [3, 4],
      ],
    ];
    const cluster = buildCluster({ racks: ['a', 'a', 'b', 'b'], topics });
    const partitions = applyMoves(cluster, planSpread(cluster).moves).topics.flat();
    expect(partitions.map(({ replicas }) => rackCount(cluster, replicas))).toEqual([2, 2]);
    expect(planSpread(buildCluster({ racks: ['', '', 'b', 'b'], topics })).moves).toEqual([]);
  });

  it('leaves replica counts uneven when rack diversity requires it', () => {
    const spec = { racks: ['a', 'b', 'b'], topics: [Array.from({ length: 4 }, () => [1, 2])] };
    const { brokers } = planSpread(buildCluster(spec));
    expect(brokers.map((item) => item.replicasAfter)).toEqual([4, 2, 2]);
  });
});

describe('balancing by size', () => {
  const racks = ['', '', '', ''];
  const partitions = Array.from({ length: 16 }, (_, i) => [1 + (i % 4)]);
  const skewed = { racks, topics: [partitions], sizes: [28, 5, 5, 5] };

  it.each([
    ['one topic', [partitions]],
    ['many topics', partitions.map((replicas) => [replicas])],
  ])('evens out the bytes of %s although the counts are balanced', (_, topics) => {
    const { brokers, moves } = planSpread(buildCluster({ ...skewed, topics }));
    expect(brokers.map(({ bytes }) => bytes)).toEqual([112e6, 20e6, 20e6, 20e6]);
    expect(brokers.map(({ bytesAfter }) => bytesAfter)).toEqual([43e6, 43e6, 43e6, 43e6]);
    expect(moves).toHaveLength(6);
  });

  it.each([
    ['brokers differ by less than a fifth', [115, 100, 100, 100]],
    ['all partitions are tiny', [0.2, 0, 0, 0]],
    ['one partition outweighs all the others', [1_000, ...Array<number>(15).fill(1)]],
  ])('copies nothing if %s', (_, sizes) => {
    expect(planSpread(buildCluster({ ...skewed, sizes })).moves).toEqual([]);
  });

  it('does not fill a small disk', () => {
    const { brokers, topics } = buildCluster(skewed);
    const limited = brokers.map((item, i) => (i === 1 ? { ...item, maxBytes: 40e6 } : item));
    expect(planSpread({ brokers: limited, topics }).brokers[1]?.bytesAfter).toBe(20e6);
  });

  it('does not take a partition of unknown size for an empty one', () => {
    const { brokers, topics } = buildCluster(skewed);
    const partly = topics.flat().map((item, i) => (i === 1 ? { ...item, bytes: undefined } : item));
    expect(planSpread({ brokers, topics: [partly] }).moves).toEqual([]);
  });
});

/** A layout with balanced leaders and second replicas. `brokers` must be a multiple of three. */
function balancedLayout(brokers: number, partitions: number): number[][] {
  return Array.from({ length: partitions }, (_, i) => {
    const round = Math.floor(i / brokers);
    const steps = [1, 2].map((step) => step + 3 * (Math.floor(round / 2) % (brokers / 3)));
    if (round % 2 === 1) steps.reverse();
    return [0, ...steps].map((step) => 1 + ((i + step) % brokers));
  });
}

describe('replica order in a balancing plan', () => {
  const leadersPerBroker = 60;
  const growths = [1, 3].flatMap((racks) => [
    { before: 3, after: 4, racks, copies: racks === 1 ? 180 : 120 },
    { before: 3, after: 6, racks, copies: 540 },
    { before: 6, after: 12, racks, copies: 1080 },
  ]);

  it.each(growths)(
    'gives no broker twice its share of the leaderships of a failed broker: $before to $after brokers in $racks racks',
    ({ before, after, racks, copies }) => {
      const all = balancedLayout(before, after * leadersPerBroker);
      for (const topics of [[all], all.map((replicas) => [replicas])]) {
        const names = Array.from({ length: after }, (_, i) => `rack-${i % racks}`);
        const cluster = buildCluster({ racks: names, topics });
        const { moves } = planSpread(cluster);
        const copied = moves.flatMap(({ from, to }) => to.filter((node) => !from.includes(node)));
        expect(copied).toHaveLength(copies);
        const partitions = applyMoves(cluster, moves).topics.flat();
        for (const lost of cluster.brokers) {
          const led = partitions.filter(({ replicas }) => replicas[0] === lost.nodeId);
          const counts = cluster.brokers
            .filter((item) => (racks === 1 ? item !== lost : item.rack !== lost.rack))
            .map(({ nodeId: node }) => led.filter(({ replicas }) => replicas[1] === node).length);
          expect(Math.max(...counts)).toBeLessThan((2 * leadersPerBroker) / counts.length);
        }
      }
    },
  );

  it('lists an inactive broker last among the replicas of a reassigned partition', () => {
    const topics = [Array.from({ length: 6 }, () => [1, 2, 3])];
    const { moves } = planSpread(buildCluster({ racks: ['', '', '', ''], inactive: [2], topics }));
    expect(new Set(moves.map(({ to }) => to[2]))).toEqual(new Set([2]));
  });

  it('does not reorder replicas in a balanced cluster', () => {
    const even = buildCluster({ racks: ['', '', ''], topics: [[...roundRobin, ...roundRobin]] });
    expect(planSpread(even).moves).toEqual([]);
  });
});
