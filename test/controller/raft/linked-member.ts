/** Quorum members with the production driver, store and transport on a simulated network. */
import { type Voter, voterId } from '../../../controller/raft/core/voter.ts';
import { Quorum } from '../../../controller/raft/quorum.ts';
import { openQuorumStore } from '../../../controller/raft/store.ts';
import { quorumTables } from '../../../controller/raft/store-rows.ts';
import { raftTiming } from '../../../controller/raft/timing.ts';
import { createLinkTransport } from '../../../controller/raft/transport.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { MemoryKeyValueStorage } from '../../../tools/testing/virtual/memory-key-value.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import type { WorldNode } from '../../proto/link/link-world.ts';
import type { MemoryWorld } from '../../proto/link/memory-world.ts';
import { HashMachine } from '../../sim/quorum/hash-machine.ts';
import { bootstrapQuorum } from './bootstrap-quorum.ts';

export interface LinkedMember {
  readonly quorum: Quorum;
  readonly voter: Voter;
  readonly storage: MemoryKeyValueStorage;
}

export function voterAt({ identity, address }: WorldNode): Voter {
  const { nodeId, storageId } = identity;
  return { id: voterId(nodeId, storageId), storageId, ...address };
}

/** Starts from existing storage, as an initial voter, or with an empty store. */
export async function startMember(
  world: MemoryWorld,
  node: WorldNode,
  from: {
    readonly initialVoters?: readonly Voter[];
    readonly storage?: MemoryKeyValueStorage;
    readonly electionMs?: number;
  },
): Promise<LinkedMember> {
  const { initialVoters = [], storage = new MemoryKeyValueStorage(), electionMs = 1_000 } = from;
  const voter = voterAt(node);
  const clock = world.clocks.get(Number(node.address.host.slice('host-'.length)));
  invariant(clock !== undefined, 'a node of the world has a clock');
  const opening = storage.mount(clock).open('meta', { durability: 'synced', tables: quorumTables });
  const opened = opening.then((store) =>
    initialVoters.length > 0 ? bootstrapQuorum(store, initialVoters) : openQuorumStore(store),
  );
  const quorum = new Quorum({
    self: voter.id,
    store: await world.time.complete(opened, 1_000),
    transport: createLinkTransport({ endpoint: node.endpoint, clock, self: voter.id }),
    stateMachine: new HashMachine(),
    clock,
    random: new SeededRandom(voter.nodeId),
    logger: silentLogger,
    timing: raftTiming(electionMs),
    snapshotEveryBytes: 1024 * 1024,
    onFatal: (error) => {
      throw error;
    },
  });
  quorum.start();
  return { quorum, voter, storage };
}

export interface PlacedMember {
  readonly node: WorldNode;
  readonly member: LinkedMember;
}

/** Bootstraps three voters and waits for a leader. */
export async function threeMembers(
  world: MemoryWorld,
  electionMs = 1_000,
): Promise<readonly PlacedMember[]> {
  const nodes = [await world.node(1), await world.node(2), await world.node(3)];
  const initialVoters = nodes.map(voterAt);
  const members: PlacedMember[] = [];
  for (const node of nodes)
    members.push({ node, member: await startMember(world, node, { initialVoters, electionMs }) });
  await world.until(() => leaderOf(members.map(({ member }) => member)) !== undefined);
  return members;
}

/** Stops a member and its node; its storage stays. */
export async function stopMember(
  world: MemoryWorld,
  node: WorldNode,
  { quorum }: LinkedMember,
): Promise<void> {
  quorum.stop();
  await world.time.complete(node.endpoint.close(), 1_000);
}

export function leaderOf(members: readonly LinkedMember[]): LinkedMember | undefined {
  return members.find(({ quorum }) => quorum.status.isActive);
}
