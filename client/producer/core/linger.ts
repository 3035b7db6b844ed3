/**
 * Adaptive lingering: decides when to send a produce request.
 *
 * An idle producer sends immediately. While requests are in flight to any leader, records linger
 * until a request is full, `maxLingerMs` has passed, or all responses have arrived. So a lone
 * record never waits, and under load requests grow towards the most efficient size.
 *
 * One idle leader is no reason to send early. With sticky partitioning there always is one, and
 * each small request costs every replica a write and several frames, which delays later records.
 */
import { limits } from '../../../proto/model/limits/limits.ts';

/** What is in flight to one leader, and what is ready to be sent to it. */
interface LeaderLoad {
  readonly requestsInFlight: number;
  /** No request was in flight to any leader at the start of this tick. */
  readonly areAllIdle: boolean;
  readonly bytesInFlight: number;
  readonly batchesInFlight: number;
  /** Bytes ready to send, counted only up to the size of one request. */
  readonly bytesReady: number;
  /** How long the oldest ready batch has been held back. */
  readonly lingeredMs: number;
  readonly roundTripMs: number;
}

/** Per leader. */
const maxRequestsInFlight = 64;
/**
 * Data in transit puts no load on the leader, so the limits on requests in flight grow with the
 * round trip beyond `fromMs`. At most they allow as much as the largest HTTP/2 window.
 */
const distance = { fromMs: 10, maxFactor: 4 };
/**
 * The fixed cost of a batch to a replica, expressed in bytes. Without it, a producer with many
 * partitions would fill the window with thousands of tiny batches instead of letting them grow.
 */
const batchCostBytes = 128 * 1024;
/**
 * Lingering longer makes requests needlessly large under high load, and adds latency under low
 * load. It trades CPU against latency, so it is the same at any distance.
 */
export const maxLingerMs = 3;

export function shouldSend(load: LeaderLoad): boolean {
  if (load.bytesReady === 0) return false;
  if (load.areAllIdle && load.requestsInFlight === 0) return true;
  if (isWindowFull(load)) return false;
  return load.bytesReady >= limits.targetRpcMessageBytes || load.lingeredMs >= maxLingerMs;
}

/** True if nothing may be sent before the next response. */
export function isWindowFull(load: LeaderLoad): boolean {
  const factor = Math.min(Math.max(1, load.roundTripMs / distance.fromMs), distance.maxFactor);
  if (load.requestsInFlight >= factor * maxRequestsInFlight) return true;
  // Data beyond the stream's buffer would only queue in the transport, where it cannot be batched.
  const costInFlight = load.bytesInFlight + load.batchesInFlight * batchCostBytes;
  return costInFlight >= factor * 2 * limits.maxRpcStreamBufferBytes;
}
