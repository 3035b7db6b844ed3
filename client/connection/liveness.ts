/** Detects unresponsive brokers without waiting for TCP to time out. */

import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { revision } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { RpcChannel, RpcHeaders } from '../../proto/runtime/rpc.ts';

/** The allowed silence grows to at most this multiple of its initial value. */
const maxTimeoutFactor = 8;
/** On a new connection, TCP needs this many round trips for a full batch that is ahead of a probe. */
const slowStartRoundTrips = 8;

/**
 * Tracks how long one broker has been silent, and probes it when that is too long. The monitor
 * outlives individual connections, so a reconnect keeps what was learned about a slow link.
 */
export class LivenessMonitor {
  readonly #clock: Clock;
  readonly #headers: RpcHeaders;
  readonly #roundTripMs: () => number;
  readonly #minAllowedMs: number;
  readonly #maxAllowedMs: number;
  /**
   * Doubles after each failed probe: behind a proxy, a slow upload can look like silence.
   */
  #allowedMs: number;
  #isProbing = false;
  #sentMs = Number.NEGATIVE_INFINITY;
  #receivedMs = Number.NEGATIVE_INFINITY;
  /** Start of the current run of prompt responses. */
  #promptSinceMs: number | undefined;

  constructor(clock: Clock, headers: RpcHeaders, allowedMs: number, roundTripMs = () => 0) {
    this.#roundTripMs = roundTripMs;
    this.#clock = clock;
    this.#headers = headers;
    this.#allowedMs = allowedMs;
    this.#minAllowedMs = allowedMs;
    this.#maxAllowedMs = maxTimeoutFactor * allowedMs;
  }

  /** Restarts the silence when a request is sent or a connection is opened. */
  recordSend(nowMs: number): void {
    this.#sentMs = nowMs;
  }

  recordResponse(): void {
    this.#recordLatency(this.silentForMs(this.#clock.now()));
  }

  silentForMs(nowMs: number): number {
    return nowMs - Math.max(this.#receivedMs, this.#sentMs);
  }

  /** True if the broker has been silent for too long and also fails a probe on `channel`. */
  async isUnresponsive(nowMs: number, channel: RpcChannel): Promise<boolean> {
    if (this.#isProbing || this.silentForMs(nowMs) < this.#allowedMs) return false;
    this.#isProbing = true;
    const timeoutMs = this.#allowedMs / 2 + Math.floor(slowStartRoundTrips * this.#roundTripMs());
    const isAlive = await probeBroker(channel, this.#headers, timeoutMs);
    this.#isProbing = false;
    if (isAlive) this.#recordLatency(this.#clock.now() - nowMs);
    // The probe queues behind earlier requests, and a response to any of them also proves liveness.
    if (this.#receivedMs >= nowMs) return false;
    this.#allowedMs = Math.min(2 * this.#allowedMs, this.#maxAllowedMs);
    this.#promptSinceMs = undefined;
    return true;
  }

  /**
   * Resets the allowed silence after a run of prompt responses, so that one outage does not slow
   * the detection of all later ones.
   */
  #recordLatency(latencyMs: number): void {
    const nowMs = this.#clock.now();
    this.#receivedMs = nowMs;
    if (this.#promptSinceMs === undefined || latencyMs >= this.#minAllowedMs / 2)
      this.#promptSinceMs = nowMs;
    if (nowMs - this.#promptSinceMs >= this.#maxAllowedMs) this.#allowedMs = this.#minAllowedMs;
  }
}

/** Needs no time to connect, because a probe is sent only after a call on the connection has timed out. */
export const defaultProbeTimeoutMs = 1_500;

/** The data rate that counts as a sign of life. It exceeds that of a proxy answering pings for a hung broker. */
const minBytesPerMs = 0.01;

/**
 * Returns a test of whether data has arrived on `channel` during the `periodMs` since this call. On
 * a thin link a response waits behind that data, so its delay says nothing about the broker.
 */
export function watchArrivals(channel: RpcChannel, periodMs: number): () => boolean {
  const before = channel.receivedBytes();
  return () => channel.receivedBytes() - before > minBytesPerMs * periodMs;
}

/** Sends a health probe. True if a response, even an error, or other data arrives within `timeoutMs`. */
export async function probeBroker(
  channel: RpcChannel,
  headers: RpcHeaders,
  timeoutMs: number,
): Promise<boolean> {
  // A handshake does not count, because a proxy completes it too.
  const hasData = channel.receivedBytes() > 0 ? watchArrivals(channel, timeoutMs) : () => false;
  try {
    await channel.unary(
      metadataService.getMetadata,
      // Naming a topic that does not exist keeps the response small.
      { topics: ['-'], minRevision: revision(0), linearizable: false },
      { timeoutMs, headers },
    );
    return true;
  } catch (caught) {
    const { code } = HighwaterError.from(caught);
    if (code === 'DEADLINE_EXCEEDED') return hasData();
    return code !== 'CONNECTION_LOST' && code !== 'CLOSED';
  }
}
