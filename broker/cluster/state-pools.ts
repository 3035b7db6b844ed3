/** All pools of client state on one broker. It reports their usage, and logs and counts refusals. */

import {
  StateAccount,
  StatePool,
  type StatePoolOptions,
  settingsPool,
} from '../../proto/metadata/state-pool.ts';
import { principalPrefix } from '../../proto/model/access/acls.ts';
import {
  type StateKind,
  type StateUsage,
  usedRatio,
} from '../../proto/model/limits/client-state.ts';
import { type LimitUsage, limitRatio } from '../../proto/model/limits/limit-usage.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { MemoryBudget } from '../../proto/runtime/memory-budget.ts';
import { RateLimitedLogger } from '../../proto/runtime/rate-limited-logger.ts';

interface StatePoolsOptions extends Pick<StatePoolOptions, 'image' | 'heapBytes'> {
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The heap of an open stream or a waiting request, and of each partition that it reads. */
export const sessionBytes = { call: 11_264, partition: 896 };

export class StatePools {
  /** The records that the leaders of queue partitions keep track of. */
  readonly queueRecords: StatePool;
  /** Totals since the broker started. */
  readonly refusals = new Map<StateKind, number>();
  readonly #sessions: StatePool;
  readonly #reservedStreams = new MemoryBudget(limits.maxReservedStreams);
  readonly #options: StatePoolsOptions;
  readonly #pools = new Set<StatePool>();
  readonly #log: RateLimitedLogger;

  constructor(options: StatePoolsOptions) {
    this.#options = options;
    this.#log = new RateLimitedLogger(options.logger, options.clock, {
      windowMs: 60_000,
      overflow: 'count',
    });
    this.#sessions = this.open('sessions', 'this broker');
    this.queueRecords = this.open('queue-records', 'this broker');
  }

  /** Creates an empty pool, as one of `poolCount` in the cluster that divide the kind's share. */
  open(kind: StateKind, name: string, poolCount = 1): StatePool {
    const count = (added: number) =>
      this.refusals.set(kind, (this.refusals.get(kind) ?? 0) + added);
    const pool = new StatePool({
      ...this.#options,
      kind,
      name,
      poolCount,
      onRefused: (principal, { message }) => {
        count(1);
        // Many of Kafka's responses have no field for a message.
        this.#log.warn(
          'state-quota-exceeded',
          `Refused to hold more state: ${message}.`,
          { principal, kind, pool: name },
          `${kind} ${principal}`,
        );
      },
    });
    count(0);
    this.#pools.add(pool);
    return pool;
  }

  close(pool: StatePool): void {
    this.#pools.delete(pool);
  }

  /** Opens an empty account for a stream, a watch or a share session. */
  openSession({ name }: { readonly name: string }): StateAccount {
    return new StateAccount(this.#sessions, name);
  }

  /**
   * Charges an open stream, or throws OVERLOADED. An administrative one that does not fit is put in a
   * reserve outside the pool, which no lowered quota can take away.
   */
  openStream(principal: { readonly name: string }, isAdministrative: boolean): { close(): void } {
    if (isAdministrative && this.#sessions.roomOf(principal.name) < sessionBytes.call) {
      const reserved = this.#reservedStreams.open(principal.name, principal);
      if (reserved.hasRoom) {
        reserved.charge(1);
        return reserved;
      }
    }
    return this.openSession(principal).reserve(sessionBytes.call);
  }

  /** Charges a request for as long as it waits. Rejects with OVERLOADED if there is no room for it. */
  async whileWaiting<Result>(
    principal: { readonly name: string },
    partitions: number,
    wait: () => Promise<Result>,
  ): Promise<Result> {
    const account = this.openSession(principal).reserve(
      sessionBytes.call + partitions * sessionBytes.partition,
    );
    try {
      return await wait();
    } finally {
      account.close();
    }
  }

  /** For each kind, the fullest pool of the node, and of each principal that its quota limits. */
  limitUsage(): LimitUsage[] {
    const fullest = new Map<string, LimitUsage>();
    for (const pool of [...this.#pools, settingsPool(this.#options.image())])
      for (const owner of pool.byOwner.keys()) {
        const here = pool.limitUsage(owner);
        const key = here.scope === 'principal' ? `${pool.kind} ${owner}` : pool.kind;
        const known = fullest.get(key);
        if (known === undefined || limitRatio(here) > limitRatio(known)) fullest.set(key, here);
      }
    return [...fullest.values()];
  }

  /** One entry per principal and kind, beginning with the one that is closest to its limit. */
  usage(): StateUsage[] {
    const entries = new Map<string, StateUsage>();
    for (const pool of [...this.#pools, settingsPool(this.#options.image())])
      for (const [owner, poolBytes] of pool.byOwner) {
        const { kind, name } = pool;
        const key = `${kind} ${owner}`;
        const known = entries.get(key);
        const here = {
          principal: principalPrefix + owner,
          kind,
          pool: name,
          poolBytes,
          limitBytes: pool.limitOf(owner),
        };
        const fullest = known !== undefined && usedRatio(known) >= usedRatio(here) ? known : here;
        entries.set(key, { ...fullest, bytes: (known?.bytes ?? 0) + poolBytes });
      }
    return [...entries.values()].sort((a, b) => usedRatio(b) - usedRatio(a));
  }
}
