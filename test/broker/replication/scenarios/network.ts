/** The network of a test world. Messages stay in flight until a test delivers or drops them. */

import type { NodeId } from '../../../../proto/model/ids.ts';
import { brokerEpoch, type LeaderEpoch } from '../../../../proto/model/offset.ts';
import { type Controller, decideProposal, openElection, receiveReport } from './test-controller.ts';
import { applyMetadata, brokerOf, copy, feed, flush, persist } from './world.ts';
import type { Message, OutboundEffect, World } from './world-state.ts';

/** Delivers the in-flight message at `index`. */
export function deliver(world: World, index: number): void {
  const [message] = world.messages.splice(index, 1);
  if (message === undefined) return;
  if ('response' in message) {
    const { to, leaderEpoch, proposal, response } = message;
    const { core } = brokerOf(world, to);
    // A response to an earlier incarnation was lost with its connection.
    if (core.brokerEpoch !== message.incarnation) return;
    feed(world, to, { kind: 'proposal-resolved', leaderEpoch, proposal, response });
    return;
  }
  dispatch(world, message.from, message.effect, message.incarnation);
}

/** A message as one line, for transcripts and for choosing among those in flight. */
export function describeMessage(message: Message): string {
  if ('response' in message) return `proposal-resolved to ${message.to}`;
  const { effect, from } = message;
  const to = 'leader' in effect ? ` to ${effect.leader}` : '';
  const follower = 'follower' in effect ? ` to ${effect.follower}` : '';
  return `${effect.kind} from ${from}${to}${follower}`;
}

function dispatch(world: World, from: NodeId, effect: OutboundEffect, incarnation: number): void {
  const { controller } = world;
  switch (effect.kind) {
    case 'open-stream': {
      const { leader, ...opened } = effect;
      return feed(world, leader, { ...opened, kind: 'follower-opened', follower: from });
    }
    case 'report': {
      const { leader, ...reported } = effect;
      return feed(world, leader, { ...reported, kind: 'follower-reported', follower: from });
    }
    case 'open-response': {
      const { follower, ...fields } = effect;
      // As in `ReplicaReceiver`, a rejection closes the stream even if it had started.
      if (fields.response.kind === 'rejected')
        return feed(world, follower, { kind: 'stream-closed', stream: fields.stream });
      return feed(world, follower, { ...fields, kind: 'open-responded' });
    }
    case 'propose': {
      const { proposal } = effect;
      const response = decideProposal(controller, from, proposal, isUp(world));
      const { leaderEpoch } = proposal;
      const reply = { to: from, incarnation, proposal: proposal.proposal, leaderEpoch, response };
      world.messages.push(reply);
      markRefilled(world);
      return;
    }
    case 'election-report':
      return receiveReport(controller, from, effect);
    case 'resign':
      return resign(controller, from, incarnation, effect.leaderEpoch);
    case 'transfer-ready':
      if (controller.leader === from) openElection(controller, effect.successor);
      return;
  }
}

function isUp(world: World): (node: NodeId) => boolean {
  return (node) => brokerOf(world, node).isUp;
}

function resign(
  controller: Controller,
  from: NodeId,
  ...[incarnation, epoch]: [number, LeaderEpoch]
): void {
  if (controller.production !== undefined) {
    controller.production.resign(from, brokerEpoch(incarnation), epoch);
    controller.production.publish(controller);
    return;
  }
  if (controller.leader === from && controller.leaderEpoch === epoch) openElection(controller);
}

/** Marks replicas that have rejoined the ISR as having recovered their lost storage. */
export function markRefilled(world: World): void {
  for (const broker of world.brokers) {
    if (!broker.hasLostStorage || world.controller.suspects.includes(broker.node)) continue;
    if (broker.isUp && world.controller.isr.includes(broker.node)) broker.hasLostStorage = false;
  }
}

/** A broker, or `c` for the controller. */
export type Endpoint = NodeId | 'c';

/** The sender and the receiver of a message. */
export function endpointsOf(message: Message): readonly [Endpoint, Endpoint] {
  if ('response' in message) return ['c', message.to];
  const { effect, from } = message;
  if (effect.kind === 'open-stream' || effect.kind === 'report') return [from, effect.leader];
  return effect.kind === 'open-response' ? [from, effect.follower] : [from, 'c'];
}

/** Delivers, replicates and flushes among the given endpoints until nothing changes. */
export function settle(world: World, endpoints: readonly Endpoint[]): void {
  const nodes = endpoints.filter((endpoint) => endpoint !== 'c');
  const isWithin = (message: Message) =>
    endpointsOf(message).every((end) => endpoints.includes(end));
  let before = '';
  for (let round = 0; round < 100; round++) {
    const after = fingerprint(world);
    if (after === before) return;
    before = after;
    for (const node of nodes) {
      if (endpoints.includes('c')) applyMetadata(world, node);
      reopen(world, node, endpoints);
      for (const other of nodes) pull(world, other, node);
      if (brokerOf(world, node).isUp) flush(world, node);
      persist(world, node);
    }
    let index = world.messages.findIndex(isWithin);
    while (index >= 0) {
      deliver(world, index);
      index = world.messages.findIndex(isWithin);
    }
  }
  throw new Error('the world does not settle');
}

function reopen(world: World, node: NodeId, endpoints: readonly Endpoint[]): void {
  const { role } = brokerOf(world, node).core;
  if (role.kind !== 'follower' || role.phase !== 'closed' || !endpoints.includes(role.leader))
    return;
  feed(world, node, { kind: 'leader-reachable', node: role.leader });
}

function pull(world: World, from: NodeId, to: NodeId): void {
  if (from === to) return;
  const { core } = brokerOf(world, to);
  let end = -1;
  while (core.log.logEndOffset !== end) {
    end = core.log.logEndOffset;
    if (!copy(world, from, to)) return;
  }
}

function fingerprint(world: World): string {
  const brokers = world.brokers.map(({ core, storedEnd, verifiedEpoch, applied }) => {
    const { log, role, highWatermark } = core;
    const phase = role.kind === 'follower' ? role.phase : '';
    const pending = role.kind === 'leader' ? role.proposals : '';
    return [
      log.logEndOffset,
      storedEnd,
      verifiedEpoch,
      applied,
      role.kind,
      phase,
      pending,
      highWatermark,
    ];
  });
  return JSON.stringify([brokers, world.messages.length, world.controller.versions.length]);
}
