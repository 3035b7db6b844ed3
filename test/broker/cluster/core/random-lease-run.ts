/**
 * A seeded randomized test of one broker and two controllers, using the production membership and
 * session cores. Heartbeats are delayed or lost, the broker stalls, and the active controller is
 * replaced without knowing it.
 *
 * Checked invariants:
 * - When its session expires, the broker holds no lease, and regains none until it has applied the
 *   fencing (rule broker-leases).
 * - The broker follows the controller with the highest term it has seen.
 */
import {
  initialMembership,
  type MembershipEffect,
  type MembershipInput,
  type MembershipState,
  stepMembership,
} from '../../../../broker/cluster/core/membership.ts';
import {
  advanceSessionClock,
  createSessions,
  expiredSessions,
  renewSession,
  type SessionsState,
} from '../../../../controller/state/core/brokers/sessions.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { brokerEpoch, revision, term } from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { clusterOf } from '../../../proto/metadata/metadata-builders.ts';
import { Violation } from '../../replication/scenarios/violation.ts';

const sessionMs = 2_000;
const image = clusterOf(1);
const ownEpoch = [...image.brokers.values()][0]?.brokerEpoch ?? brokerEpoch(0);

interface Controller {
  readonly id: number;
  readonly sessions: SessionsState;
  term: number;
  thinksActive: boolean;
  hasMajority: boolean;
  isReachable: boolean;
  lastHeartbeatMs: number;
}

/** A heartbeat in flight to all reachable controllers, or a response from one of them. */
type Message =
  | { readonly kind: 'heartbeat'; readonly sentMs: number }
  | { readonly kind: 'response'; readonly input: MembershipInput };

/** Runs one seed. Throws a `Violation` if an invariant is broken. */
export function runRandomLeaseTest(seed: number, options: { readonly steps: number }): void {
  const simulation = new LeaseSimulation(new SeededRandom(seed));
  for (let taken = 0; taken < options.steps; taken++) simulation.act();
}

class LeaseSimulation {
  readonly #random: SeededRandom;
  readonly #broker: MembershipState;
  readonly #controllers: readonly [Controller, Controller] = [controller(11), controller(12)];
  readonly #messages: Message[] = [];
  #nowMs = 0;
  #latestTerm = 0;
  /** Doubles as the metadata revision, since fencing is the only change. */
  #fences = 0;

  constructor(random: SeededRandom) {
    this.#random = random;
    const controllers = this.#controllers.map(({ id }) => nodeId(id));
    this.#broker = initialMembership({ controllers, sessionMs, heartbeatMs: 300 });
    this.#step({ ...this.#registration(), kind: 'registered' });
    const [first] = this.#controllers;
    Object.assign(first, { term: 1, thinksActive: true, hasMajority: true });
  }

  act(): void {
    const roll = this.#random.below(100);
    if (roll < 40) this.#advance(this.#random.below(200));
    else if (roll < 60) this.#step({ kind: 'timer', nowMs: this.#nowMs });
    else if (roll < 88) this.#deliver();
    else if (roll < 93)
      this.#step({ kind: 'applied', revision: revision(this.#fences), nowMs: this.#nowMs });
    else if (roll < 95) this.#messages.splice(this.#random.below(this.#messages.length + 1), 1);
    else if (roll < 97) this.#failOver();
    else if (roll < 98) for (const node of this.#controllers) node.isReachable = true;
    else this.#advance(this.#random.below(3_000));
  }

  /** Advances time. The controller with a majority fences the broker if its session expires. */
  #advance(ms: number): void {
    for (let left = ms; left > 0; left -= 20) {
      const passed = Math.min(20, left);
      this.#nowMs += passed;
      for (const node of this.#controllers) {
        advanceSessionClock(node.sessions, passed);
        if (!node.hasMajority || expiredSessions(node.sessions, image).length === 0) continue;
        this.#fence();
      }
    }
  }

  /** Checks that the broker's very next timer input finds the lease expired. */
  #fence(): void {
    this.#step({ kind: 'timer', nowMs: this.#nowMs });
    if (this.#broker.isLeaseHeld) {
      throw new Violation(
        `rule no-weak-acks-without-lease: a lease is held until ${this.#broker.leaseUntilMs}, and the session has ended`,
      );
    }
    this.#fences++;
  }

  /**
   * Elects the other controller, if it has received the latest heartbeat. The old one is unaware,
   * and may be the only one that the broker still reaches.
   */
  #failOver(): void {
    const [first, second] = this.#controllers;
    const [before, next] = first.hasMajority ? [first, second] : [second, first];
    if (next.lastHeartbeatMs !== before.lastHeartbeatMs) return;
    before.hasMajority = false;
    next.isReachable = this.#random.below(2) === 0;
    Object.assign(next, { term: before.term + 1, thinksActive: true, hasMajority: true });
  }

  #deliver(): void {
    const [message] = this.#messages.splice(this.#random.below(this.#messages.length + 1), 1);
    if (message === undefined) return;
    if (message.kind === 'response') {
      const { input } = message;
      this.#step(input.kind === 'heartbeat-response' ? { ...input, nowMs: this.#nowMs } : input);
      return;
    }
    for (const node of this.#controllers)
      if (node.isReachable) this.#receiveHeartbeat(node, message.sentMs);
  }

  #receiveHeartbeat(node: Controller, sentMs: number): void {
    renewSession(node.sessions, nodeId(1), ownEpoch);
    node.lastHeartbeatMs = this.#nowMs;
    const response = {
      isActive: node.thinksActive,
      term: term(node.term),
      sessionMs,
      revision: revision(this.#fences),
      renewsLease: node.hasMajority,
      fenced: false,
      wasFenced: false,
      mayShutDown: false,
    };
    const from = nodeId(node.id);
    const input = { kind: 'heartbeat-response', from, sentMs, nowMs: sentMs, response } as const;
    this.#messages.push({ kind: 'response', input });
    if (this.#random.below(40) > 0) return;
    // Occasionally deliver a second response to a retried registration.
    const late = { ...this.#registration(), kind: 'registered' } as const;
    this.#messages.push({
      kind: 'response',
      input: { ...late, brokerEpoch: brokerEpoch(ownEpoch + 5) },
    });
  }

  #registration() {
    return { from: nodeId(this.#controllers[0].id), brokerEpoch: ownEpoch, revision: revision(3) };
  }

  #step(input: MembershipInput): void {
    const effects = stepMembership(this.#broker, input);
    for (const effect of effects) this.#run(effect);
    if (input.kind === 'heartbeat-response' && input.response.isActive) {
      this.#latestTerm = Math.max(this.#latestTerm, input.response.term);
    }
    if (this.#broker.isLeaseHeld && this.#broker.applied < this.#fences) {
      throw new Violation(
        'rule no-weak-acks-without-lease: a lease is held by a broker that does not know of its fence',
      );
    }
    if (this.#broker.brokerEpoch !== ownEpoch) {
      throw new Violation('rule broker-epochs-increase: the epoch of a process changed');
    }
    if (this.#broker.term < this.#latestTerm) {
      throw new Violation(
        `rule fencing-epochs: term ${this.#broker.term} is followed after ${this.#latestTerm}`,
      );
    }
  }

  #run(effect: MembershipEffect): void {
    if (effect.kind === 'heartbeat')
      this.#messages.push({ kind: 'heartbeat', sentMs: this.#nowMs });
  }
}

function controller(id: number): Controller {
  const sessions = createSessions({ sessionMs, reconnectGraceMs: sessionMs });
  const flags = {
    term: 0,
    thinksActive: false,
    hasMajority: false,
    isReachable: true,
    lastHeartbeatMs: 0,
  };
  return { id, sessions, ...flags };
}
