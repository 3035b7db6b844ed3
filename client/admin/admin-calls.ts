/**
 * Calls that any broker answers: to the broker that the metadata comes from, then to the next one,
 * until one answers or the time is over. A change carries a request id that stays the same over its
 * attempts, so it is applied once and a retry is answered as the first time (rule 6.13).
 */
import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import { HighwaterError, isUnknownTopicOrPartition } from '../../proto/model/errors.ts';
import type { Revision } from '../../proto/model/offset.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { UnaryMethod } from '../../proto/runtime/rpc.ts';
import type { ClientRuntime, ConnectionPool } from '../connection/connection-pool.ts';
import { finalError, isDenial, moreInformativeError } from '../errors.ts';
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import { validateOptions } from '../validation.ts';
import { sleep, throwIfAborted } from '../waiting.ts';

/** Options of every administrative call. */
export interface CallLimits {
  /** For all attempts together. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

const timeoutMsDefault = 30_000;
const attemptMsMax = 10_000;
const doubtMs = 1_000;
/** How long to wait until this client's own view shows a change that was just made. */
const viewMsMax = 5_000;
const backoff = { minMs: 50, maxMs: 1_000 };

export class AdminCalls {
  readonly #machine: ClientRuntime;
  readonly #channels: ConnectionPool;
  readonly #metadata: MetadataWatcher;

  constructor(machine: ClientRuntime, channels: ConnectionPool, metadata: MetadataWatcher) {
    this.#machine = machine;
    this.#channels = channels;
    this.#metadata = metadata;
  }

  /** An id that names one change over all of its attempts. */
  requestId(): string {
    return this.#machine.random.uuid();
  }

  /** Calls with retries; `at` names the broker that must answer, or throws while there is none, else any does. */
  async call<Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    limits: CallLimits = {},
    at?: () => string,
  ): Promise<Response> {
    const { clock, random } = this.#machine;
    const { timeoutMs = timeoutMsDefault } = validateOptions(limits, 'limits');
    const deadlineMs = clock.now() + timeoutMs;
    let any = this.#metadata.address;
    let last: HighwaterError | undefined;
    try {
      for (let failures = 1; ; failures++) {
        throwIfAborted(limits.signal);
        this.#channels.checkOpen();
        const leftMs = deadlineMs - clock.now();
        if (leftMs <= 0) throw last ?? nobodyToAsk(this.#metadata.lastError);
        // A broker may take long; one that is silent on its metadata as well is not worth the wait.
        const doubt = clock.after(doubtMs, () => this.#metadata.requestUpdate());
        let address: string | undefined;
        try {
          address = at === undefined ? any : at();
          if (address !== undefined)
            return await this.#channels.call(address, method, request, {
              deadlineMs: Math.min(leftMs, attemptMsMax),
              ...(limits.signal === undefined ? {} : { signal: limits.signal }),
            });
        } catch (caught) {
          const error = HighwaterError.from(caught);
          // The metadata names this broker, which may not have heard of the topic yet: `at` says when it is gone.
          const isUnheard =
            at !== undefined && address !== undefined && isUnknownTopicOrPartition(error);
          if (!error.retriable && !isUnheard) throw error;
          last = told(last, error);
          this.#metadata.requestUpdate();
        } finally {
          doubt.cancel();
        }
        const waitMs = Math.min(
          backoffDelayMs(random, failures, backoff),
          deadlineMs - clock.now(),
        );
        await sleep(clock, Math.max(0, waitMs), limits.signal);
        any = any === undefined ? this.#metadata.address : this.#metadata.nextAddress(any);
      }
    } catch (caught) {
      // A refusal is the answer to all attempts, since they have one id. Who gives up has no answer, nor has
      // who is denied: the id was not looked at, and each node has its own tokens. A call for a certain broker has no id.
      const error = HighwaterError.from(caught);
      const isUnanswered =
        ['CANCELLED', 'CLOSED'].includes(error.code) || isDenial(error) || at !== undefined;
      throw isUnanswered ? finalError(last?.mayHaveBeenApplied === true, caught) : caught;
    }
  }

  /** A change, and then the wait until this client sees it: what follows can rely on it. */
  async change<Request, Response extends { readonly revision: Revision }>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    limits: CallLimits = {},
  ): Promise<Response> {
    const response = await this.call(method, request, limits);
    try {
      await this.seen(response.revision, viewMsMax, limits.signal);
    } catch (caught) {
      throw finalError(true, caught);
    }
    return response;
  }

  /** Brings this client's own view up to what is committed by now. */
  async catchUp(limits: CallLimits = {}): Promise<void> {
    const { revision } = await this.call(
      metadataService.getMetadata,
      { topics: ['-'], minRevision: this.#metadata.view.revision, linearizable: true },
      limits,
    );
    await this.seen(revision, limits.timeoutMs, limits.signal);
  }

  /** Waits until this client's own view has reached a revision; goes on without it when time is up. */
  async seen(revision: Revision, timeoutMs = viewMsMax, signal?: AbortSignal): Promise<void> {
    const deadlineMs = this.#machine.clock.now() + timeoutMs;
    await this.#metadata.waitFor((view) => view.revision >= revision, deadlineMs, signal);
  }
}

/** No attempt was made, since no broker was followed: why not is all that there is to tell. */
function nobodyToAsk(cause: HighwaterError | undefined): HighwaterError {
  const why = cause === undefined ? '' : `: ${cause.message}`;
  return new HighwaterError('DEADLINE_EXCEEDED', `no broker answered${why}`, { cause });
}

/** What several attempts say together: an answer rather than silence, and unsure if one of them is. */
function told(before: HighwaterError | undefined, error: HighwaterError): HighwaterError {
  const isUnsure = before?.mayHaveBeenApplied === true || error.mayHaveBeenApplied;
  return finalError(isUnsure, moreInformativeError(before, error));
}
