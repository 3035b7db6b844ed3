/**
 * Warns about a broker that is live in the metadata but unreachable from this client, for example
 * because of a wrong advertised address, a firewall or an expired certificate. Nothing else would
 * report it: the cluster does not fail over, metadata arrives through other brokers, and readers
 * and consumers retry forever.
 */
import type { Broker } from '../../proto/generated/highwater/v1/metadata.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { CallObserver } from './observed-connector.ts';

interface ReachabilityMonitorOptions {
  readonly clock: Clock;
  /** Returns the unfenced broker at an address, if any. */
  readonly liveBrokerAt: (address: string) => Broker | undefined;
  readonly warn: (text: string) => void;
}

/** Consecutive attempts that got no response. */
interface FailureStreak {
  readonly broker: Broker;
  readonly sinceMs: number;
  lastMs: number;
  hasWarned: boolean;
}

/** Longer than it takes to fence a dead broker or detect a dead connection. */
const warnAfterMs = 10_000;
/**
 * A longer gap between attempts starts a new streak: the broker may have been reachable during it.
 */
const maxAttemptGapMs = 3_000;
/** A longer gap between failures starts a new streak too: this process may have been suspended. */
const maxFailureGapMs = 30_000;

export class ReachabilityMonitor {
  readonly #options: ReachabilityMonitorOptions;
  /** Keyed by address, then purpose: an old connection may work while new ones fail. */
  readonly #streaks = new Map<string, Map<string, FailureStreak>>();

  constructor(options: ReachabilityMonitorOptions) {
    this.#options = options;
  }

  observeCall(address: string, purpose: string): CallObserver {
    // Sends time out with their own error, and at acks=none even a reachable broker is silent.
    if (purpose === 'produce') return { onFailure: (error) => error };
    const startedMs = this.#options.clock.now();
    const onResponse = (): void => {
      const streaks = this.#streaks.get(address);
      streaks?.delete(purpose);
      if (streaks?.size === 0) this.#streaks.delete(address);
    };
    const onFailure = (error: HighwaterError): HighwaterError => {
      if (isNoResponse(error)) this.#recordFailure(address, purpose, error, startedMs);
      else if (error.code !== 'CANCELLED') onResponse();
      return error;
    };
    return { onResponse, onFailure };
  }

  #recordFailure(address: string, purpose: string, error: HighwaterError, startedMs: number): void {
    const { clock, liveBrokerAt, warn } = this.#options;
    const broker = liveBrokerAt(address);
    if (broker === undefined) return void this.#streaks.delete(address);
    const nowMs = clock.now();
    const streaks = this.#streaks.getOrInsert(address, new Map());
    const streak = extendStreak(streaks.get(purpose), broker, startedMs, nowMs);
    streaks.set(purpose, streak);
    const durationMs = nowMs - streak.sinceMs;
    if (durationMs < warnAfterMs || streaks.values().some(({ hasWarned }) => hasWarned)) return;
    streak.hasWarned = true;
    const detail =
      error.code === 'CONNECTION_LOST' ? error.message : 'the request to the broker timed out';
    warn(
      `Broker ${broker.nodeId} is live according to the metadata, but this client has not reached it at ${address} for ${Math.round(durationMs / 1_000)} s: ${detail}. Requests are being retried; check its advertised address and any firewall.`,
    );
  }
}

/** Includes CLOSED, because the owner of an unresponsive stream drops its channel. */
function isNoResponse({ code }: HighwaterError): boolean {
  return code === 'CONNECTION_LOST' || code === 'DEADLINE_EXCEEDED' || code === 'CLOSED';
}

/** Extends the streak, or starts a new one after a gap or a broker restart. */
function extendStreak(
  previous: FailureStreak | undefined,
  broker: Broker,
  startedMs: number,
  nowMs: number,
): FailureStreak {
  const isSame = previous?.broker.brokerEpoch === broker.brokerEpoch;
  const hasGap = ({ lastMs }: FailureStreak): boolean =>
    startedMs - lastMs > maxAttemptGapMs || nowMs - lastMs > maxFailureGapMs;
  if (!isSame || (!previous.hasWarned && hasGap(previous)))
    return { broker, sinceMs: nowMs, lastMs: nowMs, hasWarned: false };
  previous.lastMs = nowMs;
  return previous;
}
