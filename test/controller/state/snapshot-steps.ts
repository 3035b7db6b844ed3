/** The lead of `orders` moves at one controller, and another one is told the outcome alone. */
import { decideElectLeader } from '../../../controller/state/core/operator-election.ts';
import { followImage } from '../../../controller/state/core/upkeep.ts';
import { deltaBetween } from '../../../proto/metadata/delta.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import type { DecisionWorld } from './decision-world.ts';

export function askHandOver(world: DecisionWorld, successor: number): void {
  const leader = nodeId(successor);
  const request = { topic: 'orders', partition: partitionNumber(0), unclean: false, dryRun: false };
  world.commit(decideElectLeader(world.image, world.upkeep.rounds, { ...request, leader }));
}

/** Up to the opening of its round. */
export function handOver(world: DecisionWorld, successor: number): void {
  askHandOver(world, successor);
  world.propose(world.proposal('orders', [1, 2, 3], { handedOverTo: nodeId(successor) }));
}

export function restore(behind: DecisionWorld, { image }: DecisionWorld): void {
  followImage(behind.upkeep, deltaBetween(behind.image, image), behind.nowMs);
  behind.image = image;
}
