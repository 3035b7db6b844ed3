/**
 * Finds the coordinator of a group, transactional ID or lock and sends requests to it,
 * rediscovering it after failures. Requests and streams share one channel.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { BackoffPolicy } from '../../proto/runtime/backoff.ts';
import { type FailedAttempts, retry, timeoutUntil } from '../../proto/runtime/retry.ts';
import type { RpcChannel, UnaryMethod } from '../../proto/runtime/rpc.ts';
import { stallMs } from '../client-log.ts';
import { moreInformativeError, rethrowAtCaller, throwLookupError } from '../errors.ts';
import { addressOf } from '../metadata/cluster-view.ts';
import type { ClientContext } from './client-context.ts';

/** Asks any broker for the coordinator's address. */
export type FindCoordinator = (options: {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}) => Promise<{ readonly host: string; readonly port: number }>;

/** Both are long enough to connect, make the call and commit. An attempt that times out is retried. */
const findTimeoutMs = 10_000;
const attemptTimeoutMs = 10_000;
const backoff = { minMs: 20, maxMs: 500 };
const busyDelay = { msPerPartition: 2, maxMs: 4_000 };
/** Errors from the right coordinator. Dropping its channel would also end the member's stream. */
const busyCodes: ReadonlySet<string> = new Set([
  'CONCURRENT_TRANSACTIONS',
  'COORDINATOR_LOADING',
  'DISK_FULL',
  'NOT_ENOUGH_REPLICAS',
  'OVERLOADED',
  'UNSTABLE_OFFSETS',
]);

export class CoordinatorClient {
  readonly #context: ClientContext;
  readonly #findCoordinator: FindCoordinator;
  readonly #signal: AbortSignal;
  #channel: RpcChannel | undefined;
  #finding: Promise<RpcChannel> | undefined;

  /** The signal ends every wait. */
  constructor(context: ClientContext, find: FindCoordinator, signal: AbortSignal) {
    this.#context = context;
    this.#findCoordinator = find;
    this.#signal = signal;
  }

  /** Returns the channel to the coordinator. Concurrent callers share one lookup. */
  connect(timeoutMs = findTimeoutMs): Promise<RpcChannel> {
    if (this.#channel !== undefined) return Promise.resolve(this.#channel);
    this.#finding ??= this.#find(Math.min(findTimeoutMs, timeoutMs)).finally(() => {
      this.#finding = undefined;
    });
    return this.#finding;
  }

  /**
   * Drops the channel so that the next request rediscovers the coordinator, unless it is only busy.
   */
  invalidate(channel: RpcChannel, error?: HighwaterError): void {
    if (this.#channel !== channel || (error !== undefined && busyCodes.has(error.code))) return;
    this.#channel = undefined;
    this.#context.channels.drop(channel);
    this.#context.metadata.requestUpdate();
  }

  /** Sends a request, retrying across coordinator changes. */
  async call<Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    timeoutMs: number,
  ): Promise<Response> {
    return (await this.callWithRetries(method, request, timeoutMs, 0)).response;
  }

  close(): void {
    if (this.#channel !== undefined) this.#context.channels.drop(this.#channel);
    this.#channel = undefined;
  }

  /**
   * Retries until a response or the deadline. A busy coordinator must decode each retry again, so
   * the backoff grows with the number of partitions in the request.
   */
  protected callWithRetries<Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    timeoutMs: number,
    partitions: number,
  ): Promise<{ readonly response: Response; readonly failed: FailedAttempts }> {
    const { clock, random } = this.#context.runtime;
    const startedMs = clock.now();
    const deadlineMs = startedMs + timeoutMs;
    const { channels, log } = this.#context;
    const signal = this.#signal;
    let channel: RpcChannel | undefined;
    const attempt = async (failed: FailedAttempts) => {
      channel = undefined;
      try {
        channels.checkOpen();
        channel = await this.connect(timeoutUntil(clock, deadlineMs)).catch(throwLookupError);
        const response = await channel.unary(method, request, {
          timeoutMs: timeoutUntil(clock, deadlineMs, attemptTimeoutMs),
          headers: channels.headers,
          signal,
        });
        return { response, failed };
      } catch (caught) {
        const error = HighwaterError.from(caught);
        throw signal.aborted ? error : channels.toCallerError('the coordinator', error);
      }
    };
    return retry(attempt, {
      clock,
      random,
      deadlineMs,
      signal,
      backoff: ({ code }) => (busyCodes.has(code) ? busyBackoff(partitions) : backoff),
      preferError: moreInformativeError,
      onRetry: (error) => {
        if (clock.now() - startedMs >= stallMs) log.warnStalledRequest(method.path, error);
        if (channel !== undefined) this.invalidate(channel, error);
      },
    }).catch(rethrowAtCaller);
  }

  async #find(timeoutMs: number): Promise<RpcChannel> {
    const found = await this.#findCoordinator({ timeoutMs, signal: this.#signal });
    this.#channel = this.#context.channels.openDedicated(addressOf(found), 'control');
    return this.#channel;
  }
}

function busyBackoff(partitions: number): BackoffPolicy {
  const ms = Math.min(partitions * busyDelay.msPerPartition, busyDelay.maxMs);
  return { ...backoff, maxMs: Math.max(backoff.maxMs, ms) };
}
