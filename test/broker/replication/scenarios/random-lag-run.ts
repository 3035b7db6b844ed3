/**
 * A seeded randomized test of lag tracking. Followers store, stall, disconnect and return, and the
 * leader's process pauses. An independent model of each follower's lag checks which members are
 * removed from the ISR and which are kept (rule measuring-lag).
 */
import type { Effect } from '../../../../broker/replication/core/effects.ts';
import type { Input } from '../../../../broker/replication/core/inputs.ts';
import type { ReplicaState } from '../../../../broker/replication/core/state.ts';
import { createPartition, step } from '../../../../broker/replication/core/state-machine.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import {
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
} from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { Violation } from './violation.ts';

const maxLagTimeMs = 5_000;
const timerMs = 200;

/** The model of one follower. */
interface Follower {
  readonly node: number;
  stream: number;
  isOpen: boolean;
  stored: number;
  /** The serving time at which it last had everything and an open stream. */
  caughtUpMs: number;
  /** The serving time at which its stream was last open. */
  openMs: number;
}

/** Runs one seed. Throws a `Violation` if a member is wrongly removed or kept. */
export function runRandomLagTest(seed: number, options: { steps: number }) {
  const random = new SeededRandom(seed);
  const simulation = new LagSimulation();
  for (let taken = 0; taken < options.steps; taken++) simulation.act(random);
}

class LagSimulation {
  readonly #core: ReplicaState;
  readonly #followers: Follower[] = [2, 3].map((node) => ({
    node,
    stream: 0,
    isOpen: false,
    stored: 0,
    caughtUpMs: 0,
    openMs: 0,
  }));
  #isr = [1, 2, 3];
  #epoch = 1;
  #nowMs = 0;
  #servedMs = 0;
  #tokens = 0;

  constructor() {
    this.#core = createPartition({
      self: nodeId(1),
      brokerEpoch: brokerEpoch(1),
      logStartOffset: offset(0),
      logEndOffset: offset(0),
      epochs: [],
      highWatermark: offset(0),
      verifiedEpoch: leaderEpoch(1),
      isSuspect: false,
      forfeitedEpoch: undefined,
      isLeaseHeld: true,
    });
    this.#publish();
  }

  act(random: SeededRandom): void {
    const follower = this.#followers[random.below(2)];
    const roll = random.below(20);
    if (roll === 0) this.#onTimer(60_000, random.below(100));
    else if (roll < 10) this.#onTimer(timerMs, timerMs);
    else if (roll < 12) this.#append();
    else if (follower === undefined) return;
    else if (roll < 17) this.#store(follower);
    else if (roll < 19) this.#open(follower);
    else this.#close(follower);
  }

  /** Advances time by `passedMs`, of which the process ran for `ableToServeMs`. */
  #onTimer(passedMs: number, ableToServeMs: number): void {
    this.#nowMs += passedMs;
    this.#servedMs += ableToServeMs;
    for (const member of this.#followers) {
      if (member.isOpen) member.openMs = this.#servedMs;
      if (member.isOpen && member.stored === this.#core.log.logEndOffset)
        member.caughtUpMs = this.#servedMs;
    }
    this.#feed({ kind: 'timer', nowMs: this.#nowMs, ableToServeMs });
    for (const member of this.#followers) this.#checkKept(member);
  }

  #append(): void {
    const token = this.#tokens++;
    const times = { deadlineMs: Infinity, nowMs: this.#nowMs };
    const verdict = { kind: 'fresh' } as const;
    const plain = { expectedOffset: undefined, isDiskFull: false, acks: 'leader' } as const;
    this.#feed({ kind: 'produce', token, count: 1, ...times, verdict, ...plain });
    this.#feed({ kind: 'stored', storedEnd: this.#core.log.logEndOffset, truncations: 0 });
  }

  #store(follower: Follower): void {
    if (!follower.isOpen) return;
    follower.stored = this.#core.log.logEndOffset;
    this.#report(follower);
  }

  #report({ node, stream, stored }: Follower): void {
    const end = offset(stored);
    this.#feed({
      kind: 'follower-reported',
      ...this.#stamps(node, stream),
      logEndOffset: end,
      storedEnd: end,
      logStartOffset: offset(0),
    });
  }

  #open(follower: Follower): void {
    if (follower.isOpen) return;
    follower.isOpen = true;
    follower.stream++;
    const logEndOffset = offset(follower.stored);
    const lastEpoch = follower.stored === 0 ? undefined : leaderEpoch(1);
    const stamps = this.#stamps(follower.node, follower.stream);
    this.#feed({
      kind: 'follower-opened',
      ...stamps,
      lastEpoch,
      logEndOffset,
      partitionEpoch: partitionEpoch(1),
    });
    this.#report(follower);
  }

  #close(follower: Follower): void {
    if (!follower.isOpen) return;
    follower.isOpen = false;
    follower.openMs = this.#servedMs;
    this.#feed({
      kind: 'follower-closed',
      follower: nodeId(follower.node),
      brokerEpoch: brokerEpoch(follower.node),
      stream: follower.stream,
      nowMs: 0,
    });
  }

  #stamps(node: number, stream: number) {
    const follower = nodeId(node);
    return { follower, brokerEpoch: brokerEpoch(node), stream, leaderEpoch: leaderEpoch(1) };
  }

  #feed(input: Input): void {
    const effects: Effect[] = [];
    step(this.#core, input, effects);
    for (const effect of effects) {
      if (effect.kind === 'persist-verified-epoch') {
        this.#feed({ kind: 'verified-epoch-persisted', epoch: effect.epoch });
      }
      if (effect.kind === 'propose')
        this.#commit(effect.proposal.isr.map((member) => member.nodeId));
    }
  }

  /** Commits every proposal, after checking that removed members really lagged. */
  #commit(isr: readonly number[]): void {
    for (const member of this.#followers) {
      const behindMs = this.#servedMs - member.caughtUpMs;
      const isRemoved = this.#isr.includes(member.node) && !isr.includes(member.node);
      if (!isRemoved || behindMs > maxLagTimeMs) continue;
      throw new Violation(
        `rule measuring-lag: ${member.node} is removed after ${behindMs} ms of service behind`,
      );
    }
    this.#isr = [...isr];
    this.#publish();
  }

  /** A member without a stream must be removed within a few timer intervals of the lag limit. */
  #checkKept({ node, isOpen, openMs }: Follower): void {
    const behindMs = this.#servedMs - openMs;
    if (isOpen || !this.#isr.includes(node) || behindMs <= maxLagTimeMs + 5 * timerMs) return;
    throw new Violation(
      `rule measuring-lag: ${node} has had no stream for ${behindMs} ms, and is kept`,
    );
  }

  #publish(): void {
    this.#epoch++;
    const metadata = {
      leader: nodeId(1),
      leaderEpoch: leaderEpoch(1),
      partitionEpoch: partitionEpoch(this.#epoch),
      replicas: [1, 2, 3].map((node) => ({
        nodeId: nodeId(node),
        brokerEpoch: brokerEpoch(node),
        isEligible: true,
      })),
      isr: this.#isr.map(nodeId),
      elr: [],
      semiSyncMembers: [],
      semiSyncReplicas: 0,
      uncleanEpoch: undefined,
      settings: {
        minInsyncReplicas: 1,
        semiSyncReplicas: 0,
        semiSyncTimeoutMs: 10_000,
        semiSyncOnTimeout: 'fail' as const,
        maxLagTimeMs,
      },
    };
    this.#feed({ kind: 'metadata', metadata });
  }
}
