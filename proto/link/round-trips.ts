/** Measures the round trip of each peer link, and keeps one estimate per peer. */
import type { IncarnationId, NodeId } from '../model/ids.ts';
import { maxRoundTripMs, RoundTripEstimate } from '../model/network/round-trip.ts';
import type { PeerIdentity, PeerRoundTrip, RoundTrips } from '../runtime/link.ts';
import { encodeTimedHeartbeat, readTimedHeartbeat } from './frame.ts';

/**
 * Measures one link's round trip as NTP does: each side sends a timestamp, and the other echoes it, adding the
 * time since it arrived. No immediate reply is needed, so the frames are added to writes that happen anyway,
 * and an idle process wakes up no more often.
 */
export class LinkEcho {
  readonly #intervalMs: number;
  #sentAtMs = Number.NEGATIVE_INFINITY;
  /** The peer's last clock reading minus the local time of its arrival, until it is returned. */
  #peerOffsetMs: number | undefined;

  constructor(intervalMs: number) {
    this.#intervalMs = intervalMs;
  }

  /** Returns a frame for the write that starts now, if one is due. */
  takeFrame(nowMs: number): Buffer | undefined {
    if (nowMs - this.#sentAtMs < this.#intervalMs) return undefined;
    this.#sentAtMs = nowMs;
    const echoMs = nowMs + (this.#peerOffsetMs ?? Number.NaN);
    // Each reading is returned once, so a pause spoils one sample instead of a whole window.
    this.#peerOffsetMs = undefined;
    return encodeTimedHeartbeat({ sentMs: nowMs, echoMs });
  }

  /** Reads the header of a heartbeat. Returns the round trip, if it completes one. */
  receive(header: Buffer, nowMs: number): number | undefined {
    const times = readTimedHeartbeat(header);
    if (times === undefined) return undefined;
    this.#peerOffsetMs = times.sentMs - nowMs;
    return times.echoMs >= 0 && times.echoMs <= nowMs ? nowMs - times.echoMs : undefined;
  }
}

interface MeasuredPeer {
  readonly incarnationId: IncarnationId;
  readonly estimate: RoundTripEstimate;
}

export class PeerRoundTrips implements RoundTrips {
  readonly #peers = new Map<NodeId, MeasuredPeer>();
  readonly #isConnected: (incarnation: IncarnationId) => boolean;
  readonly #listeners: ((peer: NodeId, roundTripMs: number) => void)[] = [];

  constructor(isConnected: (incarnation: IncarnationId) => boolean) {
    this.#isConnected = isConnected;
  }

  record({ nodeId, incarnationId }: PeerIdentity, sampleMs: number): void {
    let peer = this.#peers.get(nodeId);
    // A node that has restarted may be somewhere else.
    if (peer?.incarnationId !== incarnationId) {
      peer = { incarnationId, estimate: new RoundTripEstimate() };
      this.#peers.set(nodeId, peer);
    }
    const { estimate } = peer;
    estimate.add(sampleMs);
    if (estimate.isSettled) for (const listener of this.#listeners) listener(nodeId, estimate.ms);
  }

  to(node: NodeId): number | undefined {
    const ms = this.#peers.get(node)?.estimate.ms;
    return ms && Math.min(ms, maxRoundTripMs);
  }

  connected(): PeerRoundTrip[] {
    return [...this.#peers]
      .filter(([, { incarnationId }]) => this.#isConnected(incarnationId))
      .map(([peer, { estimate }]) => ({ peer, roundTripMs: Number(estimate.ms.toFixed(2)) }))
      .sort((a, b) => a.peer - b.peer);
  }

  watch(listener: (peer: NodeId, roundTripMs: number) => void): void {
    this.#listeners.push(listener);
  }
}
