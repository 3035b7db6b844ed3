/**
 * The time by which things expire: this node's clock, as far as that of another node confirms it. One clock that is a
 * week ahead would else delete a week's records, and the other replicas follow it as soon as its node leads (rule B2.11).
 *
 * The others are the controllers, which tell their time with each answer to a heartbeat. A clock that is behind only keeps
 * things for longer.
 */
import type { NodeId } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { OtherClocks } from './core/other-clocks.ts';

/** What a controller's clock showed, at some moment since this node has asked. */
export interface ClockSample {
  readonly from: NodeId;
  readonly wallMs: number;
  /** By the monotonic clock of this node. */
  readonly requestedMs: number;
}

/** Clocks that are further apart are warned of. */
const apartMsMax = 60_000;

export class ClusterTime {
  readonly #self: NodeId;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #others = new OtherClocks();
  readonly #apart = new Set<NodeId>();

  constructor(self: NodeId, machine: { readonly clock: Clock; readonly logger: Logger }) {
    this.#self = self;
    this.#clock = machine.clock;
    this.#logger = machine.logger;
  }

  /** Milliseconds since 1970. */
  confirmed(): number {
    return this.#others.confirmed(this.#clock.wall(), this.#clock.now());
  }

  observe({ from, wallMs, requestedMs: askedMs }: ClockSample): void {
    if (from === this.#self) return;
    const nowMs = this.#clock.now();
    this.#others.hear(from, wallMs, nowMs);
    const aheadMs = this.#clock.wall() - wallMs;
    // The answer may be as old as the question.
    this.#tell(from, aheadMs, aheadMs < -apartMsMax || aheadMs > apartMsMax + nowMs - askedMs);
  }

  #tell(controller: NodeId, aheadMs: number, isApart: boolean): void {
    if (isApart === this.#apart.has(controller)) return;
    if (isApart) {
      this.#apart.add(controller);
      const text =
        "This node's clock is ahead of a controller's, or behind it: set the wrong one. Things expire only as far as two clocks agree.";
      this.#logger.warn('clocks-differ', text, { controller, aheadMs });
    } else {
      this.#apart.delete(controller);
      const text = "This node's clock agrees with that of a controller again.";
      this.#logger.info('clocks-agree', text, { controller });
    }
  }
}
