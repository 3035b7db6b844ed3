/**
 * Checks that every pending acknowledgement has a deadline and completes by then, and that the
 * event queue stays bounded (rule resource-limits-hold). Violations persist, so a periodic check is enough.
 */
import type { Role } from '../../../broker/replication/core/state.ts';
import { type Checker, Violation } from '../world.ts';

/** The part of a node that holds pending writes. */
export interface WaitingNode {
  readonly id: number;
  readonly state: string;
  /** Current time on the node's own clock. */
  readonly now: number;
  readonly replicas: Iterable<WaitingReplica>;
}

interface WaitingReplica {
  readonly topicId: string;
  readonly partition: number;
  readonly state: { readonly role: WaitingRole };
}

type WaitingRole =
  | { readonly kind: 'leader'; readonly waiting: Readonly<Record<string, readonly Waiting[]>> }
  | { readonly kind: Exclude<Role['kind'], 'leader'> };

interface Waiting {
  readonly deadlineMs: number;
}

/** The event queue shared by all nodes and clients. */
export interface Schedule {
  readonly pendingCount: number;
}

const eventsPerCheck = 1_024;
/** Seven nodes with their clients normally schedule a few thousand events. */
const maxScheduledEvents = 50_000;
/** Grace period: deadlines are only enforced when a timer fires, and the node may have just resumed. */
const gracePeriodMs = 1_000;

export class BoundsChecker implements Checker {
  readonly name = 'bounds';
  readonly #schedule: Schedule;
  readonly #nodes: readonly WaitingNode[];
  #events = 0;
  /** The time since which each node has been seen running without a pause. */
  readonly #upSince = new Map<number, number>();

  constructor(schedule: Schedule, nodes: readonly WaitingNode[]) {
    this.#schedule = schedule;
    this.#nodes = nodes;
  }

  check(): void {
    // A whole pause can fall between two periodic checks.
    for (const node of this.#nodes) if (node.state !== 'up') this.#upSince.delete(node.id);
    if (++this.#events % eventsPerCheck === 0) this.checkNow();
  }

  checkNow(): void {
    const { pendingCount } = this.#schedule;
    if (pendingCount > maxScheduledEvents)
      throw new Violation(this.name, `${pendingCount} events are scheduled`);
    for (const node of this.#nodes) if (node.state === 'up') this.#checkNode(node);
  }

  #checkNode(node: WaitingNode): void {
    const { id, now } = node;
    const since = this.#upSince.get(id) ?? now;
    this.#upSince.set(id, Math.min(since, now));
    for (const { topicId, partition, state } of node.replicas) {
      if (state.role.kind !== 'leader') continue;
      for (const [level, waiters] of Object.entries(state.role.waiting)) {
        const late = waiters.find(
          ({ deadlineMs }) =>
            !Number.isFinite(deadlineMs) || now - Math.max(since, deadlineMs) > gracePeriodMs,
        );
        if (late === undefined) continue;
        const where = `node ${id} ${topicId}/${partition}`;
        throw new Violation(
          this.name,
          `${where}: an acks=${level} write is still pending after its deadline ${late.deadlineMs}`,
        );
      }
    }
  }
}
