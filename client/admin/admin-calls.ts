/**
 * Sends admin requests with retries, starting at the broker that supplies the client's metadata and
 * rotating through the others. A change keeps its request ID across attempts, so the controller
 * applies it once and replays the original response to a retry (rule 6.13).
 */
import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import { HighwaterError, isUnknownTopicOrPartition } from '../../proto/model/errors.ts';
import type { Revision } from '../../proto/model/offset.ts';
import { throwIfAborted } from '../../proto/runtime/abort.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { UnaryMethod } from '../../proto/runtime/rpc.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { type ClientLog, describeCause, stallMs } from '../client-log.ts';
import type { ClientRuntime, ConnectionPool } from '../connection/connection-pool.ts';
import { finalError, isDenial, moreInformativeError } from '../errors.ts';
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import { validateOptions } from '../validation.ts';

/** Timeout and cancellation options for admin calls. */
export interface CallLimits {
  /**
   * Timeout in milliseconds, including retries.
   *
   * @defaultValue 30000 (10000 for {@link GroupAdmin.list})
   */
  readonly timeoutMs?: number;
  /** Cancels the call with `CANCELLED`. A change that was already sent may still be applied. */
  readonly signal?: AbortSignal;
}

const defaultTimeoutMs = 30_000;
const attemptTimeoutMs = 10_000;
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
    limits: CallLimits = {},
    resolveTarget?: () => string,
  ): Promise<Response> {
    const { clock, random } = this.#machine;
    const { timeoutMs = defaultTimeoutMs } = validateOptions(limits, 'limits');
    const startedMs = clock.now();
    const deadlineMs = startedMs + timeoutMs;
    let candidate = this.#metadata.address;
    let lastError: HighwaterError | undefined;
    try {
      for (let failures = 1; ; failures++) {
        throwIfAborted(limits.signal);
        this.#channels.checkOpen();
        const remainingMs = deadlineMs - clock.now();
        if (remainingMs <= 0) throw lastError ?? noBrokerError(this.#metadata.lastError);
        if (clock.now() - startedMs >= stallMs) this.#warnStalled(method.path, lastError);
        // A slow call may be legitimate. Probe the metadata stream to see if the broker is alive.
        const probeTimer = clock.after(probeAfterMs, () => this.#metadata.requestUpdate());
        let address: string | undefined;
        try {
          address = resolveTarget === undefined ? candidate : resolveTarget();
          if (address !== undefined)
            return await this.#channels.call(address, method, request, {
              timeoutMs: Math.min(remainingMs, attemptTimeoutMs),
              ...(limits.signal === undefined ? {} : { signal: limits.signal }),
            });
        } catch (caught) {
          const error = HighwaterError.from(caught);
          // The target may not know the topic yet. `resolveTarget` throws if it was really deleted.
          const isBrokerBehind =
            resolveTarget !== undefined &&
            address !== undefined &&
            isUnknownTopicOrPartition(error);
          if (!error.retriable && !isBrokerBehind) throw error;
          lastError = combineErrors(lastError, error);
          this.#metadata.requestUpdate();
        } finally {
          probeTimer.cancel();
        }
        const waitMs = Math.min(
          backoffDelayMs(random, failures, backoff),
          deadlineMs - clock.now(),
        );
        await sleep(clock, Math.max(0, waitMs), limits.signal);
        candidate =
          candidate === undefined ? this.#metadata.address : this.#metadata.nextAddress(candidate);
      }
    } catch (caught) {
      // A rejection normally covers all attempts, because they share a request ID. An earlier
      // attempt may still have been applied after a cancellation, after an auth failure (tokens are
      // per node and checked before the ID), or for a targeted call (which has no ID).
      const error = HighwaterError.from(caught);
      const isInconclusive =
        ['CANCELLED', 'CLOSED'].includes(error.code) ||
        isDenial(error) ||
        resolveTarget !== undefined;
      throw isInconclusive ? finalError(lastError?.mayHaveBeenApplied === true, caught) : caught;
    }
  }

  /** Applies a change, then waits briefly for it to appear in this client's metadata. */
  async change<Request, Response extends { readonly revision: Revision }>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    limits: CallLimits = {},
  ): Promise<Response> {
    const response = await this.call(method, request, limits);
    try {
      await this.awaitRevision(response.revision, metadataWaitMs, limits.signal);
    } catch (caught) {
      throw finalError(true, caught);
    }
    return response;
  }

  /** Brings this client's metadata up to the latest committed revision. */
  async catchUp(limits: CallLimits = {}): Promise<void> {
    const { revision } = await this.call(
      metadataService.getMetadata,
      { topics: ['-'], minRevision: this.#metadata.view.revision, linearizable: true },
      limits,
    );
    await this.awaitRevision(revision, limits.timeoutMs, limits.signal);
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

  #warnStalled(method: string, err = this.#metadata.lastError): void {
    const message = `The ${method} request is still being retried: ${describeCause(err)}`;
    this.#log.warnPeriodically('HIGHWATER_REQUEST_STALLED', message, { method, err });
  }
}

/** The error for a call that timed out before any attempt, because no broker was connected. */
function noBrokerError(cause: HighwaterError | undefined): HighwaterError {
  const detail = cause === undefined ? '' : `: ${cause.message}`;
  return new HighwaterError(
    'DEADLINE_EXCEEDED',
    `no broker responded to the admin request${detail}`,
    { cause },
  );
}

/** Keeps the more informative error, marked `maybe-written` if either attempt may have applied. */
function combineErrors(
  previous: HighwaterError | undefined,
  error: HighwaterError,
): HighwaterError {
  const mayHaveBeenApplied = previous?.mayHaveBeenApplied === true || error.mayHaveBeenApplied;
  return finalError(mayHaveBeenApplied, moreInformativeError(previous, error));
}
