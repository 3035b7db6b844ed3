/**
 * A seeded randomized test of one partition, using the production replication core and election. It
 * mixes appends, flushes, delayed and lost messages, ISR changes, fencing, elections, crashes that
 * keep any part of the unflushed log, and as much storage loss as the guarantees allow.
 */

import { revision } from '../../../../proto/model/offset.ts';
import { checkWorld } from './checks.ts';
import { deliver, markRefilled } from './network.ts';
import { decide, fence, openElection } from './test-controller.ts';
import {
  applyMetadata,
  brokerOf,
  closeStreams,
  copy,
  crash,
  createWorld,
  feed,
  finishTruncation,
  flush,
  loseStorage,
  persist,
  produce,
  restart,
  retry,
} from './world.ts';
import type { Message, TestBroker, World } from './world-state.ts';

export interface RandomRunOptions {
  readonly replicas: number;
  readonly semiSyncReplicas: number;
  readonly minInsyncReplicas: number;
  readonly steps: number;
  /** Disks are often replaced by empty ones, with an immediate restart. */
  readonly replacesDisks?: boolean;
  /** Defaults to 7. */
  readonly maxRecords?: number;
  /** Adds all acks levels, lease changes and repeated metadata. */
  readonly hasSessions?: boolean;
  /** Disks silently lose stored records. */
  readonly isOverBudget?: boolean;
  /** Truncations stay in flight across other actions, including elections. */
  readonly truncatesSlowly?: boolean;
  /** Leaders are disconnected from all followers, and may yield leadership. */
  readonly isolatesLeaders?: boolean;
  /** Uses the production controller instead of the model. */
  readonly isProduction?: boolean;
}

/** Runs one seed and returns the final world. Throws a `Violation` if an invariant is broken. */
export function runRandomPartitionTest(
  seed: number,
  options: RandomRunOptions,
  trace?: string[],
): World {
  const world = createWorld(options);
  world.trace = trace;
  const random = randomFrom(seed);
  const bag = bagOf(options);
  for (let step = 0; step < options.steps; step++) {
    const name = bag[Math.floor(random() * bag.length)];
    if (name === undefined) break;
    trace?.push(`- ${name}`);
    actions[name](world, random);
    checkWorld(world);
  }
  return world;
}

type Random = () => number;

/**
 * Each action picks its target at random and may find nothing to do. Recorded seeds depend on their
 * order.
 */
const actions = {
  append(world: World, random: Random) {
    const leader = pick(leaders(world), random);
    if (leader === undefined || world.records >= (world.options.maxRecords ?? 7)) return;
    produce(world, leader.node, random() < 0.5 ? 'all' : 'semi-sync');
  },
  retry(world: World, random: Random) {
    const leader = pick(leaders(world), random);
    const record = leader === undefined ? undefined : pick(leader.records, random);
    if (leader === undefined || record === undefined || world.requests.length > 30) return;
    retry(world, leader.node, record.id, random() < 0.5 ? 'all' : 'semi-sync');
  },
  flush(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker?.isUp !== true) return;
    if (random() < 0.5) persist(world, broker.node);
    if (broker.storedEnd === broker.records.length) return;
    flush(world, broker.node, random() < 0.3 ? Infinity : 1);
  },
  persist(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker?.isUp === true) persist(world, broker.node);
  },
  finishTruncation(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker !== undefined) finishTruncation(world, broker);
  },
  open(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    const role = broker?.core.role;
    if (broker?.isUp !== true || role?.kind !== 'follower') return;
    if (role.phase !== 'closed' && random() < 0.5) {
      feed(world, broker.node, { kind: 'stream-closed', stream: role.stream });
    }
    feed(world, broker.node, { kind: 'leader-reachable', node: role.leader });
    if (random() < 0.3) return;
    let index = world.messages.findIndex(isOpenExchange);
    while (index >= 0) {
      deliver(world, index);
      index = world.messages.findIndex(isOpenExchange);
    }
  },
  copy(world: World, random: Random) {
    const leader = pick(leaders(world), random);
    const follower = pick(world.brokers, random);
    if (leader === undefined || follower === undefined || leader === follower) return;
    copy(world, leader.node, follower.node);
    if (random() < 0.3) flush(world, follower.node);
  },
  deliver(world: World, random: Random) {
    const index = Math.floor(random() * world.messages.length);
    if (random() < 0.1) world.messages.splice(index, 1);
    else deliver(world, index);
  },
  /** Delivers the oldest replication message, leaving controller messages in flight. */
  deliverOldest(world: World) {
    const index = world.messages.findIndex(isStreamMessage);
    if (index >= 0) deliver(world, index);
  },
  metadata(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker !== undefined) applyMetadata(world, broker.node, random() < 0.5);
  },
  decide(world: World) {
    const { controller } = world;
    const before = controller.leader;
    decide(controller);
    if (before === undefined && controller.leader !== undefined) markRefilled(world);
  },
  repeatReport(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    const metadata = broker?.core.metadata;
    if (broker === undefined || metadata === undefined) return;
    feed(world, broker.node, { kind: 'repeat-election-report', leaderEpoch: metadata.leaderEpoch });
  },
  election(world: World, random: Random) {
    if (world.controller.leaderEpoch <= 7 && random() < 0.7) openElection(world.controller);
  },
  fence(world: World, random: Random) {
    const node = pick(world.controller.isr, random);
    if (node === undefined || (brokerOf(world, node).isUp && random() < 0.7)) return;
    fence(world.controller, node);
  },
  timer(world: World, random: Random) {
    const leader = pick(leaders(world), random);
    if (leader === undefined) return;
    const isLong = random() < 0.3;
    world.nowMs += isLong ? 70_000 : 200;
    const ableToServeMs = isLong ? 70_000 : 200;
    feed(world, leader.node, { kind: 'timer', nowMs: world.nowMs, ableToServeMs });
  },
  /** Disconnects a leader from all of its followers for longer than the lag limit. */
  isolateLeader(world: World, random: Random) {
    const leader = pick(leaders(world), random);
    if (leader === undefined) return;
    for (const { node } of world.brokers) closeStreams(world, leader, node);
    world.nowMs += 6_000;
    feed(world, leader.node, { kind: 'timer', nowMs: world.nowMs, ableToServeMs: 6_000 });
  },
  unknownOutcome(world: World, random: Random) {
    const leader = pick(leaders(world), random);
    if (leader?.core.role.kind !== 'leader' || random() < 0.5) return;
    const pending = leader.core.role.pending;
    if (pending === undefined) return;
    const { leaderEpoch, proposal } = pending.proposal;
    const response = { kind: 'unknown' } as const;
    feed(world, leader.node, { kind: 'proposal-resolved', leaderEpoch, proposal, response });
  },
  crash(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker?.isUp !== true || random() < 0.5) return;
    crash(world, broker.node, Math.floor(random() * 3));
    const { controller } = world;
    controller.reports = controller.reports.filter(({ nodeId }) => nodeId !== broker.node);
  },
  lose(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker === undefined || broker.isUp || broker.hasLostStorage || random() < 0.7) return;
    const lost = world.brokers.filter((other) => other.hasLostStorage).length + 1;
    const { minInsyncReplicas, semiSyncReplicas } = world.options;
    if (lost > Math.max(minInsyncReplicas, semiSyncReplicas) - 1) return;
    loseStorage(world, broker.node);
  },
  replaceDisk(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    const { production } = world.controller;
    const isLast = world.brokers.some(
      (other) => other.hasLostStorage && (other !== broker || production === undefined),
    );
    if (broker?.isUp !== true || isLast || world.controller.leader === broker.node) return;
    if (random() < 0.5) fence(world.controller, broker.node);
    crash(world, broker.node);
    loseStorage(world, broker.node);
    restart(world, broker.node);
  },
  restart(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker === undefined || broker.isUp) return;
    const wasLeader = world.controller.leader === broker.node;
    if (wasLeader && random() < 0.5) openElection(world.controller);
    const { production } = world.controller;
    restart(world, broker.node, production === undefined || random() < 0.7);
    if (production !== undefined && random() < 0.5) heartbeat(world, broker);
  },
  heartbeat(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker?.isUp === true) heartbeat(world, broker);
  },
  /** Produces with an acks level that involves no follower. */
  appendLeaderOnly(world: World, random: Random) {
    const leader = pick(leaders(world), random);
    if (leader === undefined || world.records >= (world.options.maxRecords ?? 7)) return;
    produce(world, leader.node, random() < 0.7 ? 'leader' : 'none');
  },
  lease(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker !== undefined) feed(world, broker.node, { kind: 'lease', isHeld: random() < 0.6 });
  },
  /** Redelivers metadata that the broker has already seen. */
  oldMetadata(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker?.isUp !== true) return;
    const metadata = pick(world.controller.versions.slice(broker.skipped, broker.applied), random);
    if (metadata !== undefined) feed(world, broker.node, { kind: 'metadata', metadata });
  },
  /** Silently restores an older copy of the disk. */
  loseUnnoticed(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker === undefined || broker.isUp) return;
    broker.records.length = Math.floor(random() * (broker.records.length + 1));
    broker.storedEnd = broker.records.length;
  },
  /** Expires the session of a live broker, which usually heartbeats again at once. */
  flap(world: World, random: Random) {
    const broker = pick(world.brokers, random);
    if (broker?.isUp !== true || world.controller.leader === broker.node) return;
    fence(world.controller, broker.node);
    if (random() < 0.8) heartbeat(world, broker);
  },
};

function heartbeat(world: World, { node, core, applied }: TestBroker): void {
  const { production } = world.controller;
  if (production === undefined) return;
  const known = production.revisions[applied - 1] ?? revision(0);
  production.heartbeat(node, core.brokerEpoch, known);
  production.publish(world.controller);
}

function isOpenExchange(message: Message): boolean {
  return 'effect' in message && ['open-stream', 'open-response'].includes(message.effect.kind);
}

function isStreamMessage(message: Message): boolean {
  return isOpenExchange(message) || ('effect' in message && message.effect.kind === 'report');
}

function leaders(world: World): TestBroker[] {
  return world.brokers.filter(({ isUp, core }) => isUp && core.role.kind === 'leader');
}

function pick<Item>(items: readonly Item[], random: Random): Item | undefined {
  return items[Math.floor(random() * items.length)];
}

const weights: Record<keyof typeof actions, number> = {
  append: 4,
  retry: 4,
  flush: 10,
  persist: 3,
  finishTruncation: 0,
  open: 4,
  copy: 10,
  deliver: 6,
  deliverOldest: 14,
  metadata: 6,
  decide: 3,
  repeatReport: 1,
  election: 1,
  fence: 1,
  timer: 1,
  isolateLeader: 0,
  unknownOutcome: 1,
  crash: 1,
  lose: 1,
  replaceDisk: 0,
  restart: 2,
  heartbeat: 0,
  flap: 0,
  appendLeaderOnly: 0,
  lease: 0,
  oldMetadata: 0,
  loseUnnoticed: 0,
};

function isAction(name: string): name is keyof typeof actions {
  return name in actions;
}

const plainBag = Object.keys(actions)
  .filter(isAction)
  .flatMap((name) => Array.from({ length: weights[name] }, () => name));
const diskBag = [...plainBag, 'replaceDisk', 'replaceDisk', 'fence', 'fence'] as const;
/** Extra weight on normal operation, since the production controller needs more steps. */
const productionBag = Object.entries({
  heartbeat: 8,
  flap: 1,
  deliverOldest: 14,
  deliver: 12,
  open: 6,
  copy: 8,
  flush: 6,
  persist: 4,
  metadata: 12,
  decide: 6,
  append: 4,
}).flatMap(([name, weight]) => (isAction(name) ? Array.from({ length: weight }, () => name) : []));

function bagOf(options: RandomRunOptions): readonly (keyof typeof actions)[] {
  const bag: (keyof typeof actions)[] = [...(options.replacesDisks === true ? diskBag : plainBag)];
  if (options.isProduction === true) bag.push(...productionBag);
  if (options.hasSessions === true)
    bag.push('appendLeaderOnly', 'appendLeaderOnly', 'appendLeaderOnly', 'lease', 'oldMetadata');
  if (options.isOverBudget === true) bag.push('loseUnnoticed', 'crash', 'restart', 'restart');
  if (options.truncatesSlowly === true) bag.push('finishTruncation', 'election');
  if (options.isolatesLeaders === true) bag.push('isolateLeader', 'isolateLeader');
  return bag;
}

/** mulberry32: small, fast, and the same everywhere. */
function randomFrom(seed: number): Random {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 4294967296;
  };
}
