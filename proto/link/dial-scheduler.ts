import type { NodeId } from '../model/ids.ts';
import { Backoff, type BackoffPolicy } from '../runtime/backoff.ts';
import type { Clock, Timer } from '../runtime/clock.ts';
import type { PeerAddress, PeerIdentity } from '../runtime/link.ts';
import type { Random } from '../runtime/random.ts';
import type { LinkTimings } from './timings.ts';

interface RetryState {
  readonly node: NodeId;
  readonly backoff: Backoff;
  readonly notBeforeMs: number;
  pending?: { readonly timer: Timer; readonly dial: () => void } | undefined;
}

/**
 * Decides when and at which address a peer is dialled.
 *
 * A peer is redialled immediately after a stable link, and with backoff while attempts fail.
 *
 * Failed attempts alternate between the address in the cluster metadata and the configured one. If
 * all voters change address, the metadata cannot be updated until they have found each other. A
 * wrong address is harmless, because the hello must identify the expected node.
 */
export class DialScheduler {
  readonly #policy: BackoffPolicy;
  readonly #configuredPeers: readonly PeerAddress[];
  readonly #clock: Clock;
  readonly #random: Random;
  /** Keyed by `peerKey`. */
  readonly #retries = new Map<string, RetryState>();
  /** Keys of the peers whose next attempt uses the configured address. */
  readonly #useConfigured = new Set<string>();
  readonly #incarnations = new Map<NodeId, PeerIdentity['incarnationId']>();

  constructor(
    timings: LinkTimings,
    configuredPeers: readonly PeerAddress[],
    clock: Clock,
    random: Random,
  ) {
    this.#policy = { minMs: timings.minBackoffMs, maxMs: timings.maxBackoffMs, jitter: 'equal' };
    this.#configuredPeers = configuredPeers;
    this.#clock = clock;
    this.#random = random;
  }

  /** Calls `dial` once the peer's backoff has elapsed, or synchronously if there is none. */
  schedule(to: PeerAddress, dial: () => void): void {
    const retry = this.#retries.get(peerKey(to));
    const waitMs = (retry?.notBeforeMs ?? 0) - this.#clock.now();
    if (retry === undefined || waitMs <= 0) return dial();
    const timer = this.#clock.after(waitMs, () => {
      retry.pending = undefined;
      dial();
    });
    retry.pending = { timer, dial };
  }

  /** Returns the address for the next attempt: `to` itself, or the node's configured address. */
  nextAddress(to: PeerAddress): PeerAddress {
    const key = peerKey(to);
    if (!this.#useConfigured.has(key)) return to;
    return (
      this.#configuredPeers.find((peer) => peer.nodeId === to.nodeId && peerKey(peer) !== key) ?? to
    );
  }

  /** Records the end of an attempt. `upMs` is undefined if the handshake never completed. */
  onLinkEnded(to: PeerAddress, upMs: number | undefined): void {
    const key = peerKey(to);
    if (upMs === undefined && !this.#useConfigured.delete(key)) this.#useConfigured.add(key);
    if ((upMs ?? 0) >= this.#policy.maxMs) {
      this.#retries.delete(key);
      return;
    }
    const backoff = this.#retries.get(key)?.backoff ?? new Backoff(this.#policy, this.#random);
    const notBeforeMs = this.#clock.now() + backoff.nextDelayMs();
    this.#retries.set(key, { node: to.nodeId, backoff, notBeforeMs });
  }

  /** Cancels the backoff for a peer that has restarted and dialled this node. */
  onInboundLink({ nodeId, incarnationId }: PeerIdentity): void {
    // Once per incarnation, or two flapping nodes would cancel each other's backoff forever.
    if (this.#incarnations.get(nodeId) === incarnationId) return;
    this.#incarnations.set(nodeId, incarnationId);
    for (const [key, { node, pending }] of [...this.#retries]) {
      if (node !== nodeId) continue;
      this.#retries.delete(key);
      pending?.timer.cancel();
      pending?.dial();
    }
  }
}

/** A map key for a node at a specific address. */
export function peerKey({ nodeId, host, port }: PeerAddress): string {
  return `${nodeId}@${host}:${port}`;
}
