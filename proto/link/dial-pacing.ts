/**
 * When an address may be dialled again: at once after a link that held, later and later while
 * attempts fail, never later than the longest wait; and at once when its node has started anew.
 */
import type { NodeId } from '../model/ids.ts';
import type { Clock, Timer } from '../runtime/clock.ts';
import type { PeerAddress, PeerIdentity } from '../runtime/link.ts';
import type { Random } from '../runtime/random.ts';
import type { LinkTimings } from './timings.ts';
import { keyOf } from './whereabouts.ts';

interface Failures {
  readonly node: NodeId;
  readonly count: number;
  readonly notBefore: number;
  waiting?: { readonly timer: Timer; readonly dial: () => void } | undefined;
}

export interface DialPacing {
  /** Calls back when the address may be dialled, perhaps before this returns. */
  whenDue(to: PeerAddress, dial: () => void): void;
  /** An attempt, or the link that came of it, has ended. `upMs` is 0 if no link came of it. */
  ended(to: PeerAddress, upMs: number): void;
  /** A peer has dialled this node: attempts that failed before it started say nothing of it. */
  dialledBy(peer: PeerIdentity): void;
}

export function createDialPacing(timings: LinkTimings, clock: Clock, random: Random): DialPacing {
  const failing = new Map<string, Failures>();
  const incarnations = new Map<NodeId, PeerIdentity['incarnationId']>();
  return {
    whenDue(to, dial) {
      const failures = failing.get(keyOf(to));
      const waitMs = (failures?.notBefore ?? 0) - clock.now();
      if (failures === undefined || waitMs <= 0) return dial();
      const timer = clock.after(waitMs, () => {
        failures.waiting = undefined;
        dial();
      });
      failures.waiting = { timer, dial };
    },
    ended(to, upMs) {
      const key = keyOf(to);
      if (upMs >= timings.maxBackoffMs) {
        failing.delete(key);
        return;
      }
      const count = Math.min((failing.get(key)?.count ?? 0) + 1, 16);
      const full = Math.min(timings.minBackoffMs * 2 ** (count - 1), timings.maxBackoffMs);
      // Between half and all of it, so that peers that failed together do not come back together.
      const wait = full / 2 + random.below(Math.ceil(full / 2) + 1);
      failing.set(key, { node: to.nodeId, count, notBefore: clock.now() + Math.min(wait, full) });
    },
    dialledBy({ nodeId, incarnationId }) {
      // Only once: two nodes whose links do not hold would end each other's waits without end.
      if (incarnations.get(nodeId) === incarnationId) return;
      incarnations.set(nodeId, incarnationId);
      for (const [key, { node, waiting }] of [...failing]) {
        if (node !== nodeId) continue;
        failing.delete(key);
        waiting?.timer.cancel();
        waiting?.dial();
      }
    },
  };
}
