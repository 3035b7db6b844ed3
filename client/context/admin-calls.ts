/**
 * Sends admin requests with retries, starting at the broker that supplies the client's metadata and
 * rotating through the others. A change keeps its request ID across attempts, so the controller
 * applies it once and replays the original response to a retry (rule metadata-through-brokers).
 */

import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import {
  asMaybeWritten,
  HighwaterError,
  isUnknownTopicOrPartition,
} from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Revision } from '../../proto/model/offset.ts';
import type { Duration } from '../../proto/model/settings/units.ts';
import { throwIfAborted } from '../../proto/runtime/abort.ts';
import { retry, timeoutUntil } from '../../proto/runtime/retry.ts';
import type { CallOptions, UnaryMethod } from '../../proto/runtime/rpc.ts';
import { type ClientLog, stallMs } from '../client-log.ts';
import type { ClientRuntime, ConnectionPool } from '../connection/connection-pool.ts';
import { withDistance } from '../connection/distance.ts';
import { isDenial, moreInformativeError, rethrowAtCaller } from '../errors.ts';
import { addressOf } from '../metadata/cluster-view.ts';
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import { validateOptions, withDurations } from '../validation.ts';

/** Timeout and cancellation options for admin calls. */
export interface RequestOptions {
  /**
   * The timeout, including retries.
   *
   * @defaultValue 30000 (10000 for {@link GroupAdmin.list})
   */
  readonly timeoutMs?: Duration;
  /** Cancels the call with `CANCELLED`. A change that was already sent may still be applied. */
  readonly signal?: AbortSignal;
}

const defaultTimeoutMs = 30_000;
/** Long enough to connect, make the call and commit the change. An attempt that times out is retried. */
const attemptTimeoutMs = 10_000;
/** A call that takes this long triggers a metadata refresh, which detects a hung broker. The call continues. */
const probeAfterMs = 1_000;
/** How long to wait for a change to appear in this client's metadata. */
const metadataWaitMs = 5_000;
const backoff = { minMs: 50, maxMs: 1_000 };

export class AdminCalls {
  readonly #machine: ClientRuntime;
  readonly #channels: ConnectionPool;
  readonly #metadata: MetadataWatcher;
  readonly #log: ClientLog;

  constructor(
    machine: ClientRuntime,
    channels: ConnectionPool,
    metadata: MetadataWatcher,
    log: ClientLog,
  ) {
    this.#log = log;
    this.#machine = machine;
    this.#channels = channels;
    this.#metadata = metadata;
  }

  withDistance(nearbyMs: number): number {
    return withDistance(this.#machine, nearbyMs);
  }

  /** Creates the ID that deduplicates the attempts of one change. */
  requestId(): string {
    return this.#machine.random.uuid();
  }

  /**
   * Calls any broker, or the one returned by `resolveTarget`. That function runs before each
   * attempt and throws if there is currently no target.
   */
  async call<Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    options: RequestOptions = {},
    resolveTarget?: () => string,
  ): Promise<Response> {
    const { clock, random, checkTimers } = this.#machine;
    checkTimers?.();
    const { timeoutMs = defaultTimeoutMs } = withDurations(validateOptions(options, 'options'));
    const startedMs = clock.now();
    const deadlineMs = startedMs + timeoutMs;
    const { signal } = options;
    const isTargeted = resolveTarget !== undefined;
    let address: string | undefined;
    let lastError: HighwaterError | undefined;
    const attempt = (): Promise<Response> => {
      const previous = address;
      address = undefined;
      throwIfAborted(signal);
      this.#channels.checkOpen();
      if (clock.now() - startedMs >= stallMs) this.#log.warnStalledRequest(method.path, lastError);
      address = isTargeted ? resolveTarget() : this.#brokerAfter(previous);
      if (address === undefined || timeoutMs <= 0) throw noBrokerError(this.#metadata.lastError);
      return this.#send(address, method, request, {
        timeoutMs: timeoutUntil(clock, deadlineMs, attemptTimeoutMs),
        ...(signal && { signal }),
      });
    };
    return retry(attempt, {
      clock,
      random,
      deadlineMs,
      signal,
      backoff,
      // A target may not know the topic yet. `resolveTarget` throws if it was really deleted.
      isRetriable: (error) =>
        error.retriable ||
        (isTargeted && address !== undefined && isUnknownTopicOrPartition(error)),
      // A targeted call has no request ID.
      isConclusive: (error) => !isTargeted && coversEarlierAttempts(error),
      preferError: moreInformativeError,
      onRetry: (error) => {
        lastError = moreInformativeError(lastError ?? error, error);
        this.#metadata.requestUpdate();
      },
    }).catch(rethrowAtCaller);
  }

  /** Calls one particular broker. */
  callBroker<Request, Response>(
    nodeId: number,
    method: UnaryMethod<Request, Response>,
    request: Request,
    options?: RequestOptions,
  ): Promise<Response> {
    return this.call(method, request, options, () => {
      const broker = this.#metadata.view.brokers.get(nodeId as NodeId);
      if (broker !== undefined) return addressOf(broker);
      throw new HighwaterError('INVALID_REQUEST', `broker ${nodeId} is not registered`);
    });
  }

  /** Applies a change, then waits briefly for it to appear in this client's metadata. */
  async change<Request, Response extends { readonly revision: Revision }>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    options: RequestOptions = {},
  ): Promise<Response> {
    const response = await this.call(method, request, options);
    try {
      await this.awaitRevision(response.revision, metadataWaitMs, options.signal);
    } catch (caught) {
      throw asMaybeWritten(HighwaterError.from(caught));
    }
    return response;
  }

  /** Brings this client's metadata up to the latest committed revision. */
  async catchUp(options: RequestOptions = {}): Promise<void> {
    const { revision } = await this.call(
      metadataService.getMetadata,
      { topics: ['-'], minRevision: this.#metadata.view.revision, linearizable: true },
      options,
    );
    await this.awaitRevision(revision, withDurations(options).timeoutMs, options.signal);
  }

  /** Waits for this client's metadata to reach `revision`. Returns normally on timeout. */
  async awaitRevision(
    revision: Revision,
    timeoutMs = metadataWaitMs,
    signal?: AbortSignal,
  ): Promise<void> {
    const deadlineMs = this.#machine.clock.now() + timeoutMs;
    await this.#metadata.waitFor((view) => view.revision >= revision, deadlineMs, signal);
  }

  #brokerAfter(previous: string | undefined): string | undefined {
    return previous === undefined ? this.#metadata.address : this.#metadata.nextAddress(previous);
  }

  /** Makes one attempt. A slow one may be legitimate, so it probes whether the metadata's broker is alive. */
  async #send<Request, Response>(
    address: string,
    method: UnaryMethod<Request, Response>,
    request: Request,
    options: CallOptions,
  ): Promise<Response> {
    const probeTimer = this.#machine.clock.after(probeAfterMs, () =>
      this.#metadata.requestUpdate(),
    );
    try {
      return await this.#channels.call(address, method, request, options);
    } catch (caught) {
      const error = HighwaterError.from(caught);
      // Also after the last attempt, or calls with short timeouts would never leave a frozen broker.
      if (error.retriable) this.#metadata.requestUpdate();
      throw error;
    } finally {
      probeTimer.cancel();
    }
  }
}

/** The error for a call that was never sent, because no broker was connected in time. */
function noBrokerError(cause: HighwaterError | undefined): HighwaterError {
  const detail = cause === undefined ? '' : `: ${cause.message}`;
  return new HighwaterError(
    'DEADLINE_EXCEEDED',
    `no broker responded to the admin request${detail}`,
    { cause, outcome: 'not-written' },
  );
}

/**
 * Whether a rejection holds for all attempts that share a request ID. A cancellation does not, nor
 * does a denial, because tokens are per node and are checked before the ID.
 */
function coversEarlierAttempts(error: HighwaterError): boolean {
  return error.code !== 'CANCELLED' && error.code !== 'CLOSED' && !isDenial(error);
}
