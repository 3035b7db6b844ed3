/**
 * Copies and compares test worlds. Committed metadata and records are immutable, so they are
 * shared.
 */
import type { ReplicaState, Role } from '../../../../broker/replication/core/state.ts';
import { endpointsOf } from '../scenarios/network.ts';
import type { TestBroker, World } from '../scenarios/world-state.ts';

export function copyWorld(world: World): World {
  const { controller, ghost } = world;
  return {
    ...world,
    controller: {
      ...controller,
      reports: [...controller.reports],
      registered: new Map(controller.registered),
      versions: [...controller.versions],
    },
    brokers: world.brokers.map(copyBroker),
    messages: [...world.messages],
    ghost: {
      acks: ghost.acks.map((ack) => ({ ...ack, lostBy: new Set(ack.lostBy) })),
      leaders: new Map(ghost.leaders),
      trueWatermark: ghost.trueWatermark,
      tokens: [...ghost.tokens],
    },
    requests: world.requests.map((request) => ({ ...request })),
  };
}

/** A key that is equal for worlds with the same possible futures. Time does not advance here. */
export function worldKey(world: World): string {
  const { controller } = world;
  // Only the order within each link matters, and a stable sort by link preserves it.
  const messages = world.messages
    .map((message) => [endpointsOf(message).join(), JSON.stringify(message)] as const)
    .sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
  return JSON.stringify([
    [controller.leader, controller.leaderEpoch, controller.partitionEpoch, controller.isr],
    [controller.elr, controller.semiSyncMembers, controller.suspects, controller.reports],
    controller.versions.length,
    world.brokers.map(brokerKey),
    messages,
    world.requests.map(({ response }) => response),
    world.ghost.acks.map(({ id, acks }) => [id, acks]),
  ]);
}

function brokerKey(broker: TestBroker): unknown {
  const { core, records } = broker;
  const { log, role } = core;
  return [
    broker.isUp,
    broker.applied,
    broker.storedEnd,
    broker.verifiedEpoch,
    broker.persisting,
    records.map(({ id, epoch }) => `${id}.${epoch}`).join(),
    [core.highWatermark, core.verifiedEpoch, core.forfeitedEpoch, core.streams, log.storedEnd],
    roleKey(role),
  ];
}

function roleKey(role: Role): unknown {
  if (role.kind !== 'leader') return role;
  const { followers, committed, pending, semiSync, waiting } = role;
  const progress = [...followers].map(([node, { stream, phase, storedEnd, joinsAt }]) => [
    node,
    stream,
    phase,
    storedEnd,
    joinsAt,
  ]);
  const waits = [waiting.leader, waiting.semiSync, waiting.all].map((queue) =>
    queue.map(({ token }) => token),
  );
  const sets = [committed.partitionEpoch, committed.isr, committed.semiSyncMembers];
  return [role.epoch, role.epochStart, sets, pending, semiSync.acknowledgedEnd, progress, waits];
}

function copyBroker(broker: TestBroker): TestBroker {
  return {
    ...broker,
    core: copyCore(broker.core),
    records: [...broker.records],
    persisting: [...broker.persisting],
  };
}

function copyCore(core: ReplicaState): ReplicaState {
  return {
    ...core,
    log: { ...core.log, epochs: [...core.log.epochs] },
    role: copyRole(core.role),
  };
}

function copyRole(role: Role): Role {
  if (role.kind !== 'leader') return { ...role };
  const { followers, pending, semiSync, waiting, transfer } = role;
  return {
    ...role,
    followers: new Map([...followers].map(([node, progress]) => [node, { ...progress }])),
    pending: pending === undefined ? undefined : { ...pending },
    semiSync: { ...semiSync },
    waiting: {
      leader: [...waiting.leader],
      semiSync: [...waiting.semiSync],
      all: [...waiting.all],
    },
    transfer: transfer === undefined ? undefined : { ...transfer },
  };
}
