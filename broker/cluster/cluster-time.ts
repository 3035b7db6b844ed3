/**
 * The wall-clock time, checked against the clocks of the controllers on other nodes, which every
 * heartbeat response carries. It keeps one wrong clock from having lasting effects (rule retention-and-resets).
 */
import type { NodeId } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { maxSkewMs, PeerClocks } from './core/peer-clocks.ts';

/** A controller's wall clock, read at some point after `requestedMs`. */
export interface ClockSample {
  readonly from: NodeId;
  readonly wallMs: number;
  /** When the heartbeat was sent, on the local monotonic clock. */
  readonly requestedMs: number;
}

export class ClusterTime {
  readonly #self: NodeId;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #peerClocks = new PeerClocks();
  readonly #skewedPeers = new Set<NodeId>();

  constructor(self: NodeId, machine: { readonly clock: Clock; readonly logger: Logger }) {
    this.#self = self;
    this.#clock = machine.clock;
    this.#logger = machine.logger;
  }

  /**
   * The time to use for expiring data: the local clock, but no later than the peer clock that is furthest
   * ahead. Otherwise a leader whose clock is a week ahead would delete a week of records on every replica.
   */
  confirmed(): number {
    return this.#peerClocks.confirmed(this.#clock.wall(), this.#clock.now());
  }

  /**
   * The time to use for stored deadlines, which remain after a wrong clock is fixed. A clock that is a week
   * ahead would delay a job's retry by a week, and one a week behind would expire a group's offsets at once.
   */
  agreed(): number {
    return this.#peerClocks.agreed(this.#clock.wall(), this.#clock.now());
  }

  observe({ from, wallMs, requestedMs }: ClockSample): void {
    if (from === this.#self) return;
    const nowMs = this.#clock.now();
    this.#peerClocks.record(from, wallMs, nowMs);
    const aheadMs = this.#clock.wall() - wallMs;
    // Allow for the round trip: the sample may be as old as the request.
    this.#logSkewChange(
      from,
      aheadMs,
      aheadMs < -maxSkewMs || aheadMs > maxSkewMs + nowMs - requestedMs,
    );
  }

  #logSkewChange(controller: NodeId, aheadMs: number, isSkewed: boolean): void {
    if (isSkewed === this.#skewedPeers.has(controller)) return;
    if (isSkewed) {
      this.#skewedPeers.add(controller);
      const text =
        "This node's clock differs from a controller's by more than a minute; correct the one that is wrong. Data expires only when two clocks agree that it is due.";
      this.#logger.warn('clocks-differ', text, { controller, aheadMs });
    } else {
      this.#skewedPeers.delete(controller);
      const text = "This node's clock agrees with that of a controller again.";
      this.#logger.info('clocks-agree', text, { controller });
    }
  }
}
