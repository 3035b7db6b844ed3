/** The safety invariants of a test world, numbered as in docs/rules.md. */

import type { Effect, Receipt } from '../../../../broker/replication/core/effects.ts';
import { decideRead, latestOffset } from '../../../../broker/replication/core/reading.ts';
import type { Acks } from '../../../../proto/model/acks.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { Violation } from './violation.ts';
import type { AckedRecord, SessionToken, TestBroker, World } from './world-state.ts';

/**
 * Rule acks-are-accurate: when a record is acknowledged, every replica that its acks level requires has
 * stored it.
 */
export function onAck(
  world: World,
  broker: TestBroker,
  { id, acks }: { id: number; acks: Acks },
  receipt: Receipt,
): void {
  const at = receipt.baseOffset;
  if (world.options.isOverBudget === true) return;
  world.trace?.push(`${broker.node}: ack ${acks} of ${id} at ${at}`);
  if (broker.records[at]?.id !== id)
    throw new Violation(`record ${id} acked at wrong offset ${at}`);
  if (broker.storedEnd <= at && acks !== 'none')
    throw new Violation(`rule acks-are-accurate: unflushed ack of ${id}`);
  if (!broker.core.isLeaseHeld && (acks === 'none' || acks === 'leader')) {
    throw new Violation(`rule no-weak-acks-without-lease: ack of ${id} without a lease`);
  }
  keepToken(world, { id, at, epoch: receipt.leaderEpoch });
  if (receipt.isFallback || acks === 'none' || acks === 'leader') return;
  const { role } = broker.core;
  if (role.kind !== 'leader')
    throw new Violation('rule acks-are-accurate: ack by a node that does not lead');
  const holders = world.brokers.filter(
    (other) => other.records[at]?.id === id && other.storedEnd > at,
  );
  const lost = world.brokers.filter((other) => other.hasLostStorage);
  if (acks === 'all') {
    const isr = role.pending?.maximalIsr ?? role.committed.isr;
    const lacking = isr.filter((node) => !holders.some((holder) => holder.node === node));
    const blamed = lacking.filter((node) => world.brokers[node - 1]?.hasLostStorage !== true);
    if (blamed.length > 0)
      throw new Violation(`rule acks-are-accurate: ack of ${id}, not stored by ${blamed.join()}`);
    if (broker.core.highWatermark <= at)
      throw new Violation(`rule acks-are-accurate: ack of ${id} above the watermark`);
  } else if (holders.length + lost.length < world.options.semiSyncReplicas) {
    throw new Violation(
      `rule acks-are-accurate: semi-sync ack of ${id} with ${holders.length} holders`,
    );
  }
  const known = world.ghost.acks.some((ack) => ack.id === id && ack.acks === acks);
  if (known) return;
  // The leader may have counted a report from before that disk was lost.
  const lostBy = new Set(lost.map(({ node }) => node));
  world.ghost.acks.push({ id, at, acks, lostBy });
}

/**
 * Rules watermarks-are-ordered and read-records-stay-readable: a record visible to readers must be as
 * durable as one acknowledged with acks=all.
 */
export function onWatermark(world: World, broker: TestBroker): void {
  const { role, highWatermark } = broker.core;
  if (role.kind !== 'leader' || world.options.isOverBudget === true) return;
  world.ghost.trueWatermark = Math.max(world.ghost.trueWatermark, highWatermark);
  for (let at = 0; at < highWatermark; at++) {
    const id = broker.records[at]?.id ?? 0;
    if (world.ghost.acks.some((ack) => ack.id === id && ack.acks === 'all')) continue;
    const lost = world.brokers.filter((other) => other.hasLostStorage).map(({ node }) => node);
    world.ghost.acks.push({ id, at, acks: 'all', lostBy: new Set(lost) });
  }
}

/**
 * Rules leader-has-acked-records and one-leader-per-epoch: each epoch has one leader, which has every
 * record whose guarantee still applies.
 */
export function onBecameLeader(world: World, broker: TestBroker): void {
  const { role } = broker.core;
  if (role.kind !== 'leader' || world.options.isOverBudget === true) return;
  const before = world.ghost.leaders.get(role.epoch);
  if (before !== undefined)
    throw new Violation(`rule one-leader-per-epoch: epoch ${role.epoch} led twice`);
  world.ghost.leaders.set(role.epoch, broker.node);
  // Ignore a broker that learns late about an epoch that is already over.
  if (role.epoch !== world.controller.leaderEpoch) return;
  for (const ack of world.ghost.acks) {
    if (!isGuaranteed(world, ack) || broker.records[ack.at]?.id === ack.id) continue;
    throw new Violation(
      `rule leader-has-acked-records: leader ${broker.node} of epoch ${role.epoch} lacks ${ack.id}, acked at ${ack.acks}`,
    );
  }
}

/**
 * Rule committed-records-stay: committed records are never truncated. Within the fault budget, no replica
 * even halts.
 */
export function onTruncation(world: World, node: NodeId, effect: TruncationEffect): void {
  const isOverBudget = world.options.isOverBudget === true;
  if (effect.kind === 'event' && effect.event.event === 'halted' && !isOverBudget) {
    throw new Violation(
      `rule committed-records-stay: node ${node} would truncate to ${effect.event.truncateTo}, below its watermark`,
    );
  }
  if (effect.kind === 'truncate' && effect.keepCopy) {
    throw new Violation(
      `rule committed-records-stay: node ${node} truncated to ${effect.to}, below its watermark`,
    );
  }
}

type TruncationEffect = Extract<Effect, { kind: 'event' | 'truncate' }>;

/** Runs after every action. */
export function checkWorld(world: World): void {
  if (world.options.isOverBudget === true) return;
  for (const broker of world.brokers) {
    const { core } = broker;
    if (!broker.isUp) continue;
    if (core.highWatermark > core.log.logEndOffset)
      throw new Violation(`rule watermarks-are-ordered: watermark above end`);
    if (core.log.logEndOffset !== (broker.truncation?.to ?? broker.records.length))
      throw new Violation('the log end offset in the core differs from the disk');
    if (core.role.kind === 'leader') {
      world.ghost.trueWatermark = Math.max(world.ghost.trueWatermark, core.highWatermark);
    }
  }
  checkLogMatching(world);
  checkCandidates(world);
  checkNoGlobalLoss(world);
  checkSemiSyncMembers(world);
  checkServing(world);
  checkReaders(world);
}

/** Rule unfence-when-caught-up: an unfenced broker has applied the metadata up to its registration. */
function checkServing({ brokers, controller: { production } }: World): void {
  if (production === undefined) return;
  for (const { node, isUp, core, applied } of brokers) {
    const known = production.image.brokers.get(node);
    if (!isUp || known?.state !== 'active' || known.brokerEpoch !== core.brokerEpoch) continue;
    if ((production.revisions[applied - 1] ?? 0) < core.brokerEpoch) {
      throw new Violation(
        `rule unfence-when-caught-up: broker ${node} serves and has not applied its registration`,
      );
    }
  }
}

/**
 * Rules same-epoch-same-prefix and one-value-per-offset: the same offset and epoch mean the same record,
 * with the same records before it.
 */
function checkLogMatching(world: World): void {
  const [first, ...rest] = world.brokers;
  let reference = first;
  for (const broker of rest) {
    if (reference === undefined) return;
    const length = Math.min(reference.records.length, broker.records.length);
    let isSamePrefix = true;
    for (let at = 0; at < length; at++) {
      const a = reference.records[at];
      const b = broker.records[at];
      const isSame = a?.id === b?.id && a?.epoch === b?.epoch;
      if (a?.epoch === b?.epoch && (!isSame || !isSamePrefix)) {
        throw new Violation(
          `rule same-epoch-same-prefix: nodes ${reference.node} and ${broker.node} differ at ${at}`,
        );
      }
      isSamePrefix = isSame && isSamePrefix;
    }
    reference = broker;
  }
}

/** Rule isr-has-acked-records: every electable replica has stored all records acknowledged with acks=all. */
function checkCandidates(world: World): void {
  const { isr, elr, suspects, production } = world.controller;
  for (const broker of world.brokers) {
    const { node } = broker;
    const isExcused = broker.hasLostStorage && production === undefined;
    if (!broker.isUp || isExcused || suspects.includes(node)) continue;
    if (!isr.includes(node) && !elr.includes(node)) continue;
    for (const ack of world.ghost.acks) {
      if (ack.acks !== 'all') continue;
      const has = broker.records[ack.at]?.id === ack.id && broker.storedEnd > ack.at;
      if (!has)
        throw new Violation(
          `rule isr-has-acked-records: candidate ${node} lacks ${ack.id}, acked at all`,
        );
    }
  }
}

/**
 * Rule acked-on-enough-disks: an acknowledged record is on as many disks as its acks level requires, minus
 * lost ones.
 */
function checkNoGlobalLoss(world: World): void {
  const { minInsyncReplicas, semiSyncReplicas } = world.options;
  for (const ack of world.ghost.acks) {
    if (!isGuaranteed(world, ack)) continue;
    const disks = world.brokers.filter(
      ({ records, storedEnd }) => records[ack.at]?.id === ack.id && storedEnd > ack.at,
    ).length;
    const required = ack.acks === 'all' ? minInsyncReplicas : semiSyncReplicas;
    if (disks < Math.max(1, required - ack.lostBy.size)) {
      throw new Violation(
        `rule acked-on-enough-disks: ${ack.id}, acked at ${ack.acks}, is on ${disks} disks`,
      );
    }
  }
}

/**
 * An election that misses fewer than k semi-sync members must include a holder of each record. So
 * until the record is committed, at least k members must either hold it or count as missing.
 */
function checkSemiSyncMembers(world: World): void {
  const { semiSyncMembers, suspects } = world.controller;
  if (semiSyncMembers.length === 0) return;
  for (const ack of world.ghost.acks) {
    if (ack.acks !== 'semi-sync' || !isGuaranteed(world, ack)) continue;
    if (world.ghost.acks.some(({ id, acks }) => id === ack.id && acks === 'all')) continue;
    const counted = world.brokers.filter(({ node, records, storedEnd, hasLostStorage }) => {
      if (!semiSyncMembers.includes(node)) return false;
      const holds = records[ack.at]?.id === ack.id && storedEnd > ack.at;
      return holds || hasLostStorage || suspects.includes(node);
    });
    if (counted.length < world.options.semiSyncReplicas) {
      throw new Violation(`only ${counted.length} semi-sync members hold record ${ack.id}`);
    }
  }
}

/** True if the acks level guarantees to survive the faults so far (docs/guarantees.md). */
function isGuaranteed(world: World, ack: AckedRecord): boolean {
  if (ack.acks === 'semi-sync') return ack.lostBy.size <= world.options.semiSyncReplicas - 1;
  const unfilled = world.brokers.filter((broker) => broker.hasLostStorage).length;
  return unfilled < world.options.minInsyncReplicas;
}

/** Only the most recent session tokens are checked. */
const tokensKept = 6;

function keepToken(world: World, token: SessionToken): void {
  const { tokens } = world.ghost;
  tokens.push(token);
  if (tokens.length > tokensKept) tokens.shift();
}

function checkReaders(world: World): void {
  for (const broker of world.brokers) {
    if (!broker.isUp) continue;
    checkHistory(broker);
    checkRising(broker);
    checkEnd(world, broker);
    checkServed(world, broker);
    for (const token of world.ghost.tokens) checkSession(broker, token);
    checkWaiting(broker);
  }
}

/** Rule state-matches-log: the epoch history matches the records. */
function checkHistory({ node, core, records, truncation }: TestBroker): void {
  const { epochs } = core.log;
  let entries = 0;
  let last = -1;
  for (let at = 0; at < (truncation?.to ?? records.length); at++) {
    const epoch = records[at]?.epoch ?? 0;
    if (epoch === last) continue;
    const entry = epochs[entries++];
    if (entry?.epoch !== epoch || entry.startOffset !== at) entries = -1;
    if (entries < 0) break;
    last = epoch;
  }
  if (entries === epochs.length) return;
  throw new Violation(`rule state-matches-log: the history of ${node} is not that of its records`);
}

/** Rule watermarks-are-ordered: a leader's high watermark never decreases. */
function checkRising({ node, core: { role, highWatermark } }: TestBroker): void {
  if (role.kind !== 'leader') return;
  const before = lastWatermarks.get(role) ?? 0;
  if (highWatermark < before)
    throw new Violation(
      `rule watermarks-are-ordered: ${node} goes back from ${before} to ${highWatermark}`,
    );
  lastWatermarks.set(role, highWatermark);
}

/** The last high watermark seen for each leader role. */
const lastWatermarks = new WeakMap<object, number>();

/** Rule new-leader-withholds-end: the current leader's latest offset is never below an earlier high watermark. */
function checkEnd({ controller, ghost }: World, { node, core }: TestBroker): void {
  if (core.role.kind !== 'leader' || core.role.epoch !== controller.leaderEpoch) return;
  const latest = latestOffset(core);
  if (latest !== undefined && latest < ghost.trueWatermark) {
    throw new Violation(
      `rule new-leader-withholds-end: leader ${node} says ${latest}, and ${ghost.trueWatermark} was shown`,
    );
  }
}

/** Rule read-records-stay-readable: reads stay below the high watermark of some leader. */
function checkServed({ ghost }: World, { node, core }: TestBroker): void {
  const request = { offset: core.log.logStartOffset, position: undefined, token: undefined };
  const verdict = decideRead(core, request);
  if (verdict.kind !== 'serve' || verdict.upTo <= ghost.trueWatermark) return;
  throw new Violation(
    `rule read-records-stay-readable: ${node} serves up to ${verdict.upTo}, above every watermark`,
  );
}

/**
 * Rule read-records-stay-readable: a session sees its own write, and gets `position-lost` only if that was
 * truncated.
 */
function checkSession({ node, core, records }: TestBroker, { id, at, epoch }: SessionToken): void {
  const token = { epoch: leaderEpoch(epoch), offset: offset(at + 1) };
  const verdict = decideRead(core, { offset: core.log.logStartOffset, position: undefined, token });
  const held = records[at];
  if (verdict.kind === 'serve' && held?.id !== id) {
    throw new Violation(
      `rule read-records-stay-readable: ${node} serves a session without ${id}, which it wrote`,
    );
  }
  if (verdict.kind === 'position-lost' && held?.id === id && held.epoch === epoch) {
    throw new Violation(
      `rule read-records-stay-readable: ${node} has record ${id} but reports it as lost`,
    );
  }
}

/** Rule reject-below-min-isr: no acks=all request waits below min ISR. */
function checkWaiting({ node, core }: TestBroker): void {
  if (core.role.kind !== 'leader') return;
  const { committed, waiting } = core.role;
  const minimum = core.metadata?.settings.minInsyncReplicas ?? 1;
  if (committed.isr.length < minimum && waiting.all.length > 0) {
    throw new Violation(
      `rule reject-below-min-isr: an acks=all request is waiting at ${node} below min ISR`,
    );
  }
}
