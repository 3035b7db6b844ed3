/**
 * The highest token of each lock that a partition's leader has admitted in its current epoch.
 *
 * Nothing here is stored in the log. A token is admitted only if the coordinator proves it current
 * after the floor was created. It is then at least as high as any token that the partition accepted
 * before, so a floor can be forgotten at any time: by a failover, a restart or eviction
 * (rule lock-tokens-never-fall).
 */

/** A partition during one leader epoch. */
export interface FloorScope {
  readonly topicId: string;
  readonly partition: number;
  readonly epoch: number;
}

export class TokenFloor {
  #admitted: bigint | undefined;

  classify(token: bigint): 'admitted' | 'stale' | 'unverified' {
    if (this.#admitted === undefined || token > this.#admitted) return 'unverified';
    return token === this.#admitted ? 'admitted' : 'stale';
  }

  /** Records a proof that was requested for this floor. Proofs may arrive out of order. */
  admit(token: bigint): void {
    if (this.classify(token) === 'unverified') this.#admitted = token;
  }
}

export class TokenFloors {
  readonly #floors = new Map<string, TokenFloor>();
  readonly #capacity: number;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** Returns a lock's floor. Creating one may evict the oldest. */
  get({ topicId, partition, epoch }: FloorScope, lock: string): TokenFloor {
    const key = `${topicId}/${partition}/${epoch}/${lock}`;
    const known = this.#floors.get(key);
    if (known !== undefined) return known;
    const [oldest] = this.#floors.keys();
    if (oldest !== undefined && this.#floors.size >= this.#capacity) this.#floors.delete(oldest);
    const floor = new TokenFloor();
    this.#floors.set(key, floor);
    return floor;
  }
}
