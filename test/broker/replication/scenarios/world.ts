/**
 * A test world: replication cores on simulated disks, with a controller and a network. Nothing
 * happens by itself; a transcript, a randomized test or an exhaustive search chooses each action.
 */

import type { Effect } from '../../../../broker/replication/core/effects.ts';
import type { Input } from '../../../../broker/replication/core/inputs.ts';
import type { ReplicaState } from '../../../../broker/replication/core/state.ts';
import { createPartition, step } from '../../../../broker/replication/core/state-machine.ts';
import type { EpochStart } from '../../../../broker/storage/core/epoch-history.ts';
import type { SequenceVerdict } from '../../../../broker/storage/core/producer-state.ts';
import type { Acks } from '../../../../proto/model/acks.ts';
import { type NodeId, nodeId } from '../../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { onAck, onBecameLeader, onTruncation, onWatermark } from './checks.ts';
import { type Controller, createController, currentMetadata, register } from './test-controller.ts';
import { Violation } from './violation.ts';
import type { TestBroker, TestRecord, World, WorldOptions } from './world-state.ts';

/** Creates a world with empty logs and a full ISR, in which node 1 leads epoch 1. */
export function createWorld(options: WorldOptions): World {
  const nodes = Array.from({ length: options.replicas }, (_, index) => nodeId(index + 1));
  const controller = createController(nodes, options);
  const brokers = nodes.map((node): TestBroker => {
    const disk = { records: [], storedEnd: 0, verifiedEpoch: 1, hasLostStorage: false };
    const core = recoverCore(controller, { node, ...disk });
    return { node, isUp: true, core, ...disk, persisting: [], applied: 0, skipped: 0 };
  });
  const ghost = { acks: [], leaders: new Map<number, NodeId>(), trueWatermark: 0, tokens: [] };
  const world: World = {
    options,
    controller,
    brokers,
    messages: [],
    ghost,
    requests: [],
    records: 0,
    nowMs: 0,
    trace: undefined,
  };
  for (const broker of brokers) applyMetadata(world, broker.node);
  return world;
}

export function brokerOf(world: World, node: NodeId): TestBroker {
  const broker = world.brokers[node - 1];
  if (broker === undefined) throw new Error(`no node ${node}`);
  return broker;
}

/** Steps one core and runs its effects. */
export function feed(world: World, node: NodeId, input: Input, payload?: TestRecord): void {
  const broker = brokerOf(world, node);
  if (!broker.isUp) return;
  const effects: Effect[] = [];
  step(broker.core, input, effects);
  for (const effect of effects) run(world, broker, effect, payload);
}

/** Makes up to `count` more records durable. */
export function flush(world: World, node: NodeId, count = Infinity): void {
  const broker = brokerOf(world, node);
  if (broker.truncation !== undefined) return;
  broker.storedEnd = Math.min(broker.records.length, broker.storedEnd + count);
  const { truncations } = broker.core.log;
  feed(world, node, { kind: 'stored', storedEnd: offset(broker.storedEnd), truncations });
}

/** Finishes the truncation in flight, if any. */
export function finishTruncation(world: World, broker: TestBroker): void {
  const { truncation } = broker;
  if (truncation === undefined) return;
  broker.truncation = undefined;
  broker.records.length = truncation.to;
  broker.storedEnd = Math.min(broker.storedEnd, truncation.to);
  feed(world, broker.node, { kind: 'truncated', truncations: truncation.truncations });
}

/** Finishes the writes of verified epochs. */
export function persist(world: World, node: NodeId): void {
  const broker = brokerOf(world, node);
  for (const epoch of broker.persisting.splice(0)) {
    broker.verifiedEpoch = Math.max(broker.verifiedEpoch, epoch);
    feed(world, node, { kind: 'verified-epoch-persisted', epoch: leaderEpoch(epoch) });
  }
}

/**
 * The leader pushes the next record, if any, and its watermark to a follower with a started stream.
 */
export function copy(world: World, from: NodeId, to: NodeId): boolean {
  const leader = brokerOf(world, from);
  const follower = brokerOf(world, to);
  if (!leader.isUp || !follower.isUp || leader.core.role.kind !== 'leader') return false;
  const progress = leader.core.role.followers.get(to);
  if (progress?.phase !== 'started' || progress.brokerEpoch !== follower.core.brokerEpoch) {
    return false;
  }
  const base = follower.core.log.logEndOffset;
  const record = leader.records[base];
  const history = record === undefined ? undefined : leader.core.log.epochs;
  const epochs = history?.filter((entry): entry is EpochStart => entry.startOffset === base) ?? [];
  const endOffset = record === undefined ? base : offset(base + 1);
  const { stream } = progress;
  const stamps = {
    stream,
    leaderEpoch: leader.core.role.epoch,
    highWatermark: leader.core.highWatermark,
  };
  feed(world, to, { kind: 'replicated', ...stamps, baseOffset: base, endOffset, epochs }, record);
  return true;
}

/** A broker applies the next committed version, or all of them as one. */
export function applyMetadata(world: World, node: NodeId, isWhole = true): boolean {
  const broker = brokerOf(world, node);
  const { versions } = world.controller;
  if (!broker.isUp || broker.applied >= versions.length) return false;
  broker.applied = isWhole ? versions.length : broker.applied + 1;
  const metadata = versions[broker.applied - 1];
  if (metadata !== undefined) feed(world, node, { kind: 'metadata', metadata });
  return true;
}

/** The process dies. Of what was not durable, the first `kept` records survive. */
export function crash(world: World, node: NodeId, kept = 0): void {
  const broker = brokerOf(world, node);
  if (!broker.isUp) return;
  broker.isUp = false;
  broker.records.length = Math.min(broker.records.length, broker.storedEnd + kept);
  broker.storedEnd = broker.records.length;
  broker.persisting = [];
  broker.truncation = undefined;
  for (const other of world.brokers) closeStreams(world, other, node);
}

/** The disk of a dead broker is replaced by an empty one. */
export function loseStorage(world: World, node: NodeId): void {
  const broker = brokerOf(world, node);
  broker.records = [];
  broker.storedEnd = 0;
  broker.verifiedEpoch = 0;
  broker.hasLostStorage = true;
  for (const ack of world.ghost.acks) ack.lostBy.add(node);
}

/** Registers a new incarnation and, if `appliesMetadata`, applies the metadata at once. */
export function restart(world: World, node: NodeId, appliesMetadata = true): void {
  const broker = brokerOf(world, node);
  if (broker.isUp) return;
  register(world.controller, node, broker.hasLostStorage);
  broker.core = recoverCore(world.controller, broker);
  broker.isUp = true;
  // Nothing is replicated before the registration is known, so no older version is applied.
  broker.applied =
    world.controller.production === undefined ? 0 : world.controller.versions.length - 1;
  broker.skipped = broker.applied;
  if (appliesMetadata) applyMetadata(world, node);
}

/** Closes `broker`'s end of its replication stream with `peer`. */
export function closeStreams(world: World, broker: TestBroker, peer: NodeId): void {
  const { role } = broker.core;
  if (role.kind === 'leader') {
    const progress = role.followers.get(peer);
    if (progress !== undefined) {
      const { brokerEpoch, stream } = progress;
      const closed = { follower: peer, brokerEpoch, stream, nowMs: 0 };
      feed(world, broker.node, { kind: 'follower-closed', ...closed });
    }
  } else if (role.kind === 'follower' && role.leader === peer) {
    feed(world, broker.node, { kind: 'stream-closed', stream: role.stream });
  }
}

/** Runs one effect. Disk changes are immediate, except verified epochs and slow truncations. */
function run(world: World, broker: TestBroker, effect: Effect, payload?: TestRecord): void {
  const { node } = broker;
  switch (effect.kind) {
    case 'append': {
      const id = world.requests[effect.token]?.id ?? 0;
      broker.records[effect.baseOffset] = { id, epoch: effect.leaderEpoch };
      return;
    }
    case 'append-replicated':
      if (payload !== undefined) broker.records[effect.baseOffset] = payload;
      return;
    case 'truncate':
      onTruncation(world, node, effect);
      broker.truncation = effect;
      return world.options.truncatesSlowly === true ? undefined : finishTruncation(world, broker);
    case 'persist-verified-epoch':
      broker.persisting.push(effect.epoch);
      return;
    case 'reply': {
      const { result } = effect;
      const request = world.requests[effect.token];
      if (request === undefined || request.response !== '')
        throw new Violation('a request was completed twice');
      request.response = result.kind === 'failed' ? `${result.code} ${result.outcome}` : 'acked';
      if (result.kind === 'failed') return;
      if (result.receipt.isFallback) request.response = 'acked fallback';
      return onAck(world, broker, request, result.receipt);
    }
    case 'open-response':
    case 'open-stream':
    case 'report':
    case 'propose':
    case 'election-report':
    case 'resign':
    case 'transfer-ready':
      world.messages.push({ from: node, incarnation: broker.core.brokerEpoch, effect });
      return;
    case 'begin-epoch':
      return onBecameLeader(world, broker);
    case 'watermark':
      return onWatermark(world, broker);
    case 'event':
      onTruncation(world, node, effect);
      world.trace?.push(`${node}: ${JSON.stringify(effect.event)}`);
      return;
    case 'close-follower':
    case 'close-stream':
    case 'forget-verified-epoch':
    case 'reset':
      return;
  }
}

/** Produces one record and returns its ID. */
export function produce(world: World, node: NodeId, acks: Acks): number {
  world.records++;
  sendRequest(world, node, { id: world.records, acks }, { kind: 'fresh' });
  return world.records;
}

/** Retries a record, which is a duplicate if the node's log has it. */
export function retry(world: World, node: NodeId, id: number, acks: Acks): void {
  const at = brokerOf(world, node).records.findIndex((record) => record.id === id);
  const verdict: SequenceVerdict =
    at < 0
      ? { kind: 'fresh' }
      : { kind: 'duplicate', baseOffset: offset(at), endOffset: offset(at + 1) };
  sendRequest(world, node, { id, acks }, verdict);
}

function sendRequest(
  world: World,
  node: NodeId,
  { id, acks }: { id: number; acks: Acks },
  verdict: SequenceVerdict,
): void {
  // During a truncation, the real driver rejects the request before it reaches the core.
  if (brokerOf(world, node).truncation !== undefined) return;
  world.requests.push({ id, acks, response: '' });
  const token = world.requests.length - 1;
  const { nowMs } = world;
  const deadlineMs = nowMs + 30_000;
  const common = { token, count: 1, acks, deadlineMs, nowMs, verdict };
  feed(world, node, { kind: 'produce', ...common, expectedOffset: undefined, isDiskFull: false });
}

/** Creates a core from the disk. After a restart it forfeits any epoch it is named leader of. */
function recoverCore(
  controller: Controller,
  disk: Pick<TestBroker, 'node' | 'records' | 'verifiedEpoch' | 'hasLostStorage'>,
): ReplicaState {
  const metadata = currentMetadata(controller);
  const history: EpochStart[] = [];
  for (const [index, { epoch }] of disk.records.entries()) {
    if (history.at(-1)?.epoch === epoch) continue;
    history.push({ epoch: leaderEpoch(epoch), startOffset: offset(index) });
  }
  const isRestart = controller.versions.length > 1;
  return createPartition({
    self: disk.node,
    brokerEpoch: brokerEpoch(controller.registered.get(disk.node) ?? 0),
    logStartOffset: offset(0),
    logEndOffset: offset(disk.records.length),
    epochs: history,
    highWatermark: offset(0),
    verifiedEpoch: leaderEpoch(disk.verifiedEpoch),
    // A broker learns that it is suspect from its committed registration (rule mark-suspects-first).
    isSuspect:
      controller.production === undefined
        ? disk.hasLostStorage
        : controller.suspects.includes(disk.node),
    forfeitedEpoch: isRestart && metadata.leader === disk.node ? metadata.leaderEpoch : undefined,
    isLeaseHeld: true,
  });
}
