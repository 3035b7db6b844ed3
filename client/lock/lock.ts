import { lockService } from '../../proto/generated/highwater/v1/lock.ts';
import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import { checkLockName, type LockGuard } from '../../proto/model/coordination/locks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { withJson } from '../json.ts';
import { addressOf, leaderOf } from '../metadata/cluster-view.ts';
import type { Topic } from '../typed/topic.ts';
import { invalidRequest, withDurations } from '../validation.ts';
import type { LockLease } from './lease-renewer.ts';

/** A partition that refuses the tokens of earlier holders. Returned by {@link Lock.fence}. */
export interface FencedPartition {
  /** The partition number. */
  readonly partition: number;
  /** Every guarded write of an earlier holder is committed and below this offset. */
  readonly endOffset: bigint;
}

const fenceConcurrency = 32;
const defaultFenceTimeoutMs = 30_000;

/**
 * A held lock, from {@link Client.lock}. A process can lose it at any moment without noticing, for
 * example during a pause. Pass it as the `guard` of each write, so that brokers refuse late ones.
 */
export class Lock implements LockGuard, AsyncDisposable {
  /** The name of the lock. */
  readonly name: string;
  /** The fencing token, which is higher than that of every earlier holder. */
  readonly token: bigint;
  /** Aborts with a `LOCK_LOST` error when the lock is lost or released. */
  readonly signal: AbortSignal;
  readonly #context: ClientContext;
  readonly #lease: LockLease;
  readonly #release: () => Promise<void>;
  #releasing: Promise<void> | undefined;

  /** @internal */
  constructor(context: ClientContext, lease: LockLease, release: () => Promise<void>) {
    this.name = lease.claim.name;
    this.token = lease.claim.token;
    this.signal = lease.signal;
    this.#context = context;
    this.#lease = lease;
    this.#release = release;
  }

  /** Whether the lease is still running. It reads the clock, so it notices a pause before any timer. */
  get isHeld(): boolean {
    return this.#lease.check(this.#context.runtime.clock.now());
  }

  /**
   * Makes every partition of a topic refuse the guarded writes of earlier holders. Call it before
   * reading what they wrote.
   *
   * @returns The end of each partition, in partition order.
   * @throws `LOCK_LOST` if the lock has been lost.
   */
  async fence(topic: string | Topic, options: RequestOptions = {}): Promise<FencedPartition[]> {
    const {
      calls,
      metadata,
      runtime: { clock },
    } = this.#context;
    const name = typeof topic === 'string' ? topic : topic.name;
    const guard = resolveGuard(this);
    const deadlineMs = clock.now() + (withDurations(options).timeoutMs ?? defaultFenceTimeoutMs);
    const remaining = (): RequestOptions => ({ ...options, timeoutMs: deadlineMs - clock.now() });
    // The cached metadata may lack a partition to which an earlier holder already writes.
    const { topics } = await calls.call(
      metadataService.getMetadata,
      { topics: [name], minRevision: metadata.view.revision, linearizable: true },
      remaining(),
    );
    const found = topics.find((candidate) => candidate.name === name);
    if (found === undefined)
      throw new HighwaterError('UNKNOWN_TOPIC', `topic "${name}" does not exist`, {
        details: { topic: name },
      });
    const { topicId, partitions } = found;
    const ends: FencedPartition[] = [];
    await forEachConcurrent(partitions, fenceConcurrency, async ({ partition }) => {
      const request = { topicId, topic: '', partition, guard };
      const { endOffset } = await calls.call(
        lockService.fencePartition,
        request,
        remaining(),
        () => {
          const leader = leaderOf(metadata.view, topicId, partition);
          if (leader !== undefined) return addressOf(leader.broker);
          throw new HighwaterError('LEADER_NOT_AVAILABLE', `${name}/${partition} has no leader`);
        },
      );
      ends[partition] = withJson({ partition, endOffset: BigInt(endOffset) });
    });
    return ends;
  }

  /**
   * Passes the lock to the next waiter. Await your guarded writes first. It never rejects: if the
   * coordinator cannot be reached within 5 seconds, the lock expires after its TTL instead.
   */
  release(): Promise<void> {
    this.#releasing ??= this.#release();
    return this.#releasing;
  }

  /** Calls {@link release}, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }
}

/** Validates and copies a guard. Throws LOCK_LOST for a lock that is already known to be lost. */
export function resolveGuard(guard: LockGuard | undefined): LockGuard | undefined {
  if (guard === undefined) return undefined;
  if (typeof guard?.token !== 'bigint' || BigInt.asUintN(64, guard.token) !== guard.token)
    throw invalidRequest(
      'guard: expected a lock, or its name and its token as an unsigned 64-bit bigint',
    );
  checkLockName(guard.name);
  if (guard instanceof Lock && !guard.isHeld) guard.signal.throwIfAborted();
  return { name: guard.name, token: guard.token };
}
