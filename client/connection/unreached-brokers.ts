/**
 * Tells of a broker that the cluster counts as live and this client does not reach: a wrong advertised address, a
 * firewall, a certificate that has expired since the first connections were made. No fence and no election ends
 * that, readers and consumers try for ever, and with the metadata coming from elsewhere it is no outage.
 */
import type { Broker } from '../../proto/generated/highwater/v1/metadata.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { CallWatcher } from './watched-connector.ts';

export interface UnreachedBrokersOptions {
  readonly clock: Clock;
  /** Who is to be reached at an address at present, if anybody. */
  readonly liveAt: (address: string) => Broker | undefined;
  readonly warn: (text: string) => void;
}

/** Attempts in a row that were not answered. */
interface Silence {
  readonly broker: Broker;
  readonly sinceMs: number;
  lastMs: number;
  isTold: boolean;
}

/** Longer than it takes to fence a broker that has died, and to find a connection dead. */
const toldAfterMs = 10_000;
/** Who needs a broker tries again sooner. After a longer pause nothing is known of the time between two attempts. */
const pauseMsMax = 3_000;
/** Nor where their ends are further apart: this process may have stood still. */
const apartMsMax = 30_000;

export class UnreachedBrokers {
  readonly #options: UnreachedBrokersOptions;
  /** By address and purpose: an old connection may work while no new one is made. */
  readonly #silences = new Map<string, Map<string, Silence>>();

  constructor(options: UnreachedBrokersOptions) {
    this.#options = options;
  }

  watcherOf(address: string, purpose: string): CallWatcher {
    // A send ends by itself, and says why; at acks none a broker that is reached answers nothing either.
    if (purpose === 'produce') return { failed: (error) => error };
    const beganMs = this.#options.clock.now();
    const answered = (): void => {
      const silences = this.#silences.get(address);
      silences?.delete(purpose);
      if (silences?.size === 0) this.#silences.delete(address);
    };
    const failed = (error: HighwaterError): HighwaterError => {
      if (isUnanswered(error)) this.#missed(address, purpose, error, beganMs);
      else if (error.code !== 'CANCELLED') answered();
      return error;
    };
    return { answered, failed };
  }

  #missed(address: string, purpose: string, error: HighwaterError, beganMs: number): void {
    const { clock, liveAt, warn } = this.#options;
    const broker = liveAt(address);
    if (broker === undefined) return void this.#silences.delete(address);
    const nowMs = clock.now();
    const silences = this.#silences.get(address) ?? new Map<string, Silence>();
    this.#silences.set(address, silences);
    const silence = continued(silences.get(purpose), broker, beganMs, nowMs);
    silences.set(purpose, silence);
    const lastedMs = nowMs - silence.sinceMs;
    if (lastedMs < toldAfterMs || [...silences.values()].some(({ isTold }) => isTold)) return;
    silence.isTold = true;
    const why = error.code === 'CONNECTION_LOST' ? error.message : 'no answer in time';
    warn(
      `Node ${broker.nodeId} is live by the metadata, but this client has not reached it at ${address} for ${Math.round(lastedMs / 1_000)} s: ${why}. What needs that node waits, and is tried again.`,
    );
  }
}

/** CLOSED: who waits in vain on a stream drops its channel. */
function isUnanswered({ code }: HighwaterError): boolean {
  return code === 'CONNECTION_LOST' || code === 'DEADLINE_EXCEEDED' || code === 'CLOSED';
}

/** A broker that has started anew is not blamed for the time before. */
function continued(
  before: Silence | undefined,
  broker: Broker,
  beganMs: number,
  nowMs: number,
): Silence {
  const isSame = before?.broker.brokerEpoch === broker.brokerEpoch;
  const isApart = ({ lastMs }: Silence): boolean =>
    beganMs - lastMs > pauseMsMax || nowMs - lastMs > apartMsMax;
  if (!isSame || (!before.isTold && isApart(before)))
    return { broker, sinceMs: nowMs, lastMs: nowMs, isTold: false };
  before.lastMs = nowMs;
  return before;
}
