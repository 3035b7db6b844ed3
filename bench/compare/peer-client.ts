/** The messages and the send loop shared by the Kafka and NATS client workers. */

export interface PeerProduce {
  readonly kind: 'produce';
  readonly servers: readonly string[];
  readonly topic: string;
  readonly partitions: number;
  readonly valueBytes: number;
  readonly count: number;
  /** `batch` sends many records per call, `send` one. */
  readonly form: 'batch' | 'send';
  /** Maximum concurrent sends. */
  readonly inFlight: number;
}

/** Starts a writer that sends one record every `everyMs`, to measure failover gaps. */
export interface PeerSteady {
  readonly kind: 'steady';
  readonly servers: readonly string[];
  readonly topic: string;
  readonly everyMs: number;
}

/** Stops the steady writer and returns its longest gap between acknowledgements. */
interface PeerSteadyEnd {
  readonly kind: 'steady-end';
}

/** Returns the number of the steady writer's records acknowledged so far. */
interface PeerSteadyCount {
  readonly kind: 'steady-count';
}

export type PeerRequest = PeerProduce | PeerSteady | PeerSteadyEnd | PeerSteadyCount;

export interface PeerResponse {
  readonly seconds: number;
  readonly acknowledged: number;
  readonly longestGapMs: number;
}

export const emptyResponse: PeerResponse = { seconds: 0, acknowledged: 0, longestGapMs: 0 };

/** Runs `sends` sends, at most `inFlight` at a time. Rejects on the first failure. */
export function keepInFlight(
  { sends, inFlight }: { readonly sends: number; readonly inFlight: number },
  send: (index: number) => Promise<unknown>,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let started = 0;
    let done = 0;
    const fill = (): void => {
      while (started < sends && started - done < inFlight) send(started++).then(onDone, reject);
    };
    const onDone = (): void => {
      done++;
      if (done === sends) resolve();
      else fill();
    };
    if (sends === 0) resolve();
    fill();
  });
}
