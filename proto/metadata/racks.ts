/**
 * Measures how well a partition's replicas are spread over racks, by counting the pairs that share a rack.
 * Three replicas make 0 pairs when spread over three racks, 1 over two racks, and 3 in a single rack.
 *
 * When the controller has to settle for more pairs, it stores the number that the partition should
 * have as its *rack goal*. The partition is *displaced* while the brokers' racks allow it to get closer
 * to that. An operator's assignment has no goal, and is never changed for the sake of racks.
 */
import type { NodeId } from '../model/ids.ts';
import type { MetadataImage } from './image.ts';
import type { PartitionState } from './records.ts';

type Brokers = MetadataImage['brokers'];

/** Counts the `replicas` in the rack of `node`. */
export function countInRack(brokers: Brokers, replicas: readonly NodeId[], node: NodeId): number {
  const rack = brokers.get(node)?.rack;
  return replicas.filter((other) => brokers.get(other)?.rack === rack).length;
}

export function rackPairs(brokers: Brokers, replicas: readonly NodeId[]): number {
  return replicas.reduce((sum, node) => sum + countInRack(brokers, replicas, node) - 1, 0) / 2;
}

const addedPairs = new WeakMap<Brokers, readonly number[]>();

/** The pairs in the best placement of `count` replicas. Infinity unless every broker names its rack. */
export function fewestRackPairs(brokers: Brokers, count: number): number {
  const added = addedPairs.getOrInsertComputed(brokers, () => pairsAddedByEachMachine(brokers));
  if (count > added.length) return Infinity;
  return added.slice(0, count).reduce((sum, pairs) => sum + pairs, 0);
}

/** A replica on the nth machine of a rack adds n - 1 pairs. Lists the cheapest machines first. */
function pairsAddedByEachMachine(brokers: Brokers): number[] {
  const remaining = brokers.values().filter(({ intent }) => intent !== 'remove');
  const racks = [
    ...new Map(remaining.map((each) => [each.machine ?? each.nodeId, each.rack])).values(),
  ];
  if (racks.includes('')) return [];
  return racks
    .map((rack, at) => racks.slice(0, at).filter((earlier) => earlier === rack).length)
    .sort((a, b) => a - b);
}

/**
 * `displaced` and `improvable` both mean that a better placement exists, but only the first has a goal
 * that asks for it. Replicas that are still being added do not count yet.
 */
export function rackSpread(
  brokers: Brokers,
  { replicas, adding, removing, rackGoal }: PartitionState,
): 'best' | 'displaced' | 'improvable' {
  const absent = adding.length > 0 ? adding : removing;
  const fewest = fewestRackPairs(brokers, replicas.length - absent.length);
  if (fewest === Infinity) return 'best';
  const pairs = rackPairs(
    brokers,
    replicas.filter((node) => !absent.includes(node)),
  );
  if (pairs <= fewest) return 'best';
  return pairs > (rackGoal ?? Infinity) ? 'displaced' : 'improvable';
}
