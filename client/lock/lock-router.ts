/**
 * Routes lock requests to their coordinators. A client may use thousands of locks, so they share
 * one table of coordinators and a few connections, rather than a `CoordinatorClient` each.
 */

import { lockService } from '../../proto/generated/highwater/v1/lock.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { internalPartition } from '../../proto/records/internal-partition.ts';
import { throwIfAborted } from '../../proto/runtime/abort.ts';
import { Backoff } from '../../proto/runtime/backoff.ts';
import { retry, timeoutUntil } from '../../proto/runtime/retry.ts';
import type { RpcChannel, UnaryMethod } from '../../proto/runtime/rpc.ts';
import { stallMs } from '../client-log.ts';
import { withDistance } from '../connection/distance.ts';
import type { ClientContext } from '../context/client-context.ts';
import { rethrowAtCaller, throwLookupError } from '../errors.ts';
import { addressOf } from '../metadata/cluster-view.ts';
import { raceAbort } from '../waiting.ts';

export interface LockCallLimits {
  /** When to stop retrying, on the scale of `clock.now()`. May be infinite. */
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
  /** The time limit of one attempt. */
  readonly attemptMs?: number;
}

interface PooledChannel {
  readonly channel: RpcChannel;
  calls: number;
}

/** Waiting calls last for seconds. A renewal must never queue behind them for an HTTP/2 stream. */
const maxCallsPerChannel = limits.maxRpcStreamsPerConnection / 2;
/** Long enough to connect, make the call and commit. An attempt that times out is retried. */
const defaultAttemptMs = 5_000;
/** Short at first, because leases are running out while a frozen broker is being asked. */
const lookupTimeouts = { minMs: 1_000, maxMs: 8_000 };
const retryDelays = { minMs: 20, maxMs: 300 };

export class LockRouter {
  readonly #context: ClientContext;
  readonly #channels = new Set<PooledChannel>();
  readonly #lookupTimeout = new Backoff(lookupTimeouts);
  /** Coordinator addresses by partition of `__locks`. Empty before the first lookup. */
  #addresses: readonly string[] = [];
  #lookup: Promise<void> | undefined;
  #lookupCount = 0;

  constructor(context: ClientContext) {
    this.#context = context;
  }

  /** Known after the first successful call. */
  get partitionCount(): number {
    return this.#addresses.length;
  }

  /** The last known coordinator of a lock name or partition number, or '' if it had none. */
  addressOf(target: string | number): string {
    const { length } = this.#addresses;
    const partition = typeof target === 'number' ? target : internalPartition(target, length);
    return this.#addresses[partition] ?? '';
  }

  /** Updates the coordinators in the background. Calls use the known ones in the meantime. */
  refresh(): void {
    this.#lookUp().catch(() => undefined);
  }

  /**
   * Calls the coordinator of a lock name or partition number, retrying until the deadline. Also
   * returns when the successful attempt was sent, which is when a lease starts for the client.
   */
  call<Request, Response>(
    target: string | number,
    method: UnaryMethod<Request, Response>,
    request: Request,
    { deadlineMs, signal, attemptMs = defaultAttemptMs }: LockCallLimits,
  ): Promise<Response & { readonly sentAtMs: number }> {
    const {
      runtime: { clock, random },
      log,
    } = this.#context;
    const startMs = clock.now();
    const attempt = async () => {
      throwIfAborted(signal);
      if (this.partitionCount === 0)
        await (signal ? raceAbort(this.#lookUp(), signal) : this.#lookUp()).catch(throwLookupError);
      const sentAtMs = clock.now();
      const options = { timeoutMs: timeoutUntil(clock, deadlineMs, attemptMs), signal };
      return { ...(await this.send(this.addressOf(target), method, request, options)), sentAtMs };
    };
    const onRetry = (err: HighwaterError): void => {
      if (clock.now() - startMs >= stallMs + attemptMs) log.warnStalledRequest(method.path, err);
      this.refresh();
    };
    return retry(attempt, {
      clock,
      random,
      deadlineMs,
      signal,
      backoff: retryDelays,
      onRetry,
    }).catch(rethrowAtCaller);
  }

  /** Makes one attempt. */
  async send<Request, Response>(
    address: string,
    method: UnaryMethod<Request, Response>,
    request: Request,
    {
      timeoutMs,
      signal,
    }: { readonly timeoutMs: number; readonly signal?: AbortSignal | undefined },
  ): Promise<Response> {
    const { channels } = this.#context;
    channels.checkOpen();
    if (address === '')
      throw new HighwaterError('LEADER_NOT_AVAILABLE', 'the lock currently has no coordinator');
    const pooled = this.#channelTo(address);
    pooled.calls++;
    try {
      return await pooled.channel.unary(method, request, {
        timeoutMs,
        headers: channels.headers,
        ...(signal && { signal }),
      });
    } catch (caught) {
      const error = channels.toCallerError(address, HighwaterError.from(caught));
      // The connection may be dead. New calls avoid it, and those in flight may still finish.
      if (error.code === 'DEADLINE_EXCEEDED' || error.code === 'CONNECTION_LOST')
        this.#channels.delete(pooled);
      throw error;
    } finally {
      if (--pooled.calls === 0 && !this.#channels.has(pooled)) channels.drop(pooled.channel);
    }
  }

  #channelTo(address: string): PooledChannel {
    for (const pooled of this.#channels)
      if (pooled.channel.address === address && pooled.calls < maxCallsPerChannel) return pooled;
    const pooled = { channel: this.#context.channels.openDedicated(address, 'control'), calls: 0 };
    this.#channels.add(pooled);
    return pooled;
  }

  #lookUp(): Promise<void> {
    this.#lookup ??= this.#askNextBroker().finally(() => {
      this.#lookup = undefined;
    });
    return this.#lookup;
  }

  /** Rotates through the brokers, because any one of them may be frozen or have stale metadata. */
  async #askNextBroker(): Promise<void> {
    const { metadata } = this.#context;
    if (this.#lookupCount > 0) metadata.requestUpdate();
    const brokers = [...metadata.view.brokers.values()].filter(({ fenced }) => !fenced);
    const broker = brokers[this.#lookupCount++ % brokers.length];
    const timeoutMs = withDistance(this.#context.runtime, this.#lookupTimeout.nextDelayMs());
    const { addresses } = await this.send(
      broker ? addressOf(broker) : '',
      lockService.findLockCoordinators,
      {},
      { timeoutMs },
    );
    this.#lookupTimeout.reset();
    this.#addresses = addresses;
  }
}
