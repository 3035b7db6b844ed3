/**
 * The way to the coordinator of a group: found through any broker, used until it fails, found again.
 * Questions and commits go to the same broker as the member's stream.
 */
import {
  type CommitOffsetsRequest,
  groupService,
} from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type BackoffPolicy, backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { RpcChannel, UnaryMethod } from '../../proto/runtime/rpc.ts';
import type { ClientContext } from '../client-context.ts';
import { failureToError, finalError, moreInformativeError } from '../errors.ts';
import { addressOf } from '../metadata/cluster-view.ts';
import { sleep } from '../waiting.ts';

const findMs = 10_000;
const attemptMs = 10_000;
const backoff = { minMs: 20, maxMs: 500 };
const busyPause = { msPerPartition: 2, msMax: 4_000 };
/** A coordinator that says so is the right one. Who left it would close the stream of his membership too. */
const busy: ReadonlySet<string> = new Set([
  'COORDINATOR_LOADING',
  'DISK_FULL',
  'NOT_ENOUGH_REPLICAS',
  'OVERLOADED',
]);

export class CoordinatorClient {
  readonly #parts: ClientContext;
  readonly #group: string;
  readonly #signal: AbortSignal;
  #channel: RpcChannel | undefined;
  #finding: Promise<RpcChannel> | undefined;

  /** The signal ends every wait. */
  constructor(parts: ClientContext, group: string, signal: AbortSignal) {
    this.#parts = parts;
    this.#group = group;
    this.#signal = signal;
  }

  /** The channel to the coordinator; one search at a time. */
  coordinator(timeoutMs = findMs): Promise<RpcChannel> {
    if (this.#channel !== undefined) return Promise.resolve(this.#channel);
    this.#finding ??= this.#find(Math.min(findMs, timeoutMs)).finally(() => {
      this.#finding = undefined;
    });
    return this.#finding;
  }

  /** The broker behind the channel is not, or no longer, the coordinator, or does not answer; `error` may know better. */
  lost(channel: RpcChannel, error?: HighwaterError): void {
    if (this.#channel !== channel || (error !== undefined && busy.has(error.code))) return;
    this.#channel = undefined;
    this.#parts.channels.drop(channel);
    this.#parts.metadata.requestUpdate();
  }

  /** The answer of the coordinator, whoever that is by then. */
  async call<Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    timeoutMs: number,
  ): Promise<Response> {
    return (await this.#attempts(method, request, timeoutMs, 0)).response;
  }

  /** For each offset why it was refused, if it was. An earlier attempt, whose answer was lost, may have committed it. */
  async commit(
    request: CommitOffsetsRequest,
    timeoutMs: number,
  ): Promise<(HighwaterError | undefined)[]> {
    const { response, isUnsure } = await this.#attempts(
      groupService.commitOffsets,
      request,
      timeoutMs,
      request.offsets.length,
    );
    return response.results.map(
      ({ failure }) => failure && finalError(isUnsure, failureToError(failure)),
    );
  }

  close(): void {
    if (this.#channel !== undefined) this.#parts.channels.drop(this.#channel);
    this.#channel = undefined;
  }

  /**
   * Asks the coordinator, whoever that is by then, until it answers or time is up. One that is busy keeps nothing of
   * what it refuses and has to read it all again: the more partitions a request names, the longer it is left alone.
   */
  async #attempts<Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    timeoutMs: number,
    partitions: number,
  ): Promise<{ readonly response: Response; readonly isUnsure: boolean }> {
    const { clock, random } = this.#parts.runtime;
    const deadlineMs = clock.now() + timeoutMs;
    const leftMs = (): number => Math.max(1, deadlineMs - clock.now());
    let isUnsure = false;
    let last: HighwaterError | undefined;
    try {
      for (let failures = 1; ; failures++) {
        this.#parts.channels.checkOpen();
        let channel: RpcChannel | undefined;
        let bounds = backoff;
        try {
          channel = await this.coordinator(leftMs());
          const response = await channel.unary(method, request, {
            deadlineMs: Math.min(attemptMs, leftMs()),
            headers: this.#parts.channels.headers,
            signal: this.#signal,
          });
          return { response, isUnsure };
        } catch (caught) {
          const error = HighwaterError.from(caught);
          // What was asked of nobody yet is not done.
          if (channel !== undefined && error.mayHaveBeenApplied) isUnsure = true;
          const isPassing = error.retriable || error.code === 'CLOSED';
          if (!isPassing || this.#signal.aborted) throw error;
          last = moreInformativeError(
            last,
            this.#parts.channels.toCallerError('the coordinator', error),
          );
          if (clock.now() >= deadlineMs) throw last;
          if (channel !== undefined) this.lost(channel, error);
          if (busy.has(error.code)) bounds = busyBackoff(partitions);
        }
        await sleep(
          clock,
          Math.min(backoffDelayMs(random, failures, bounds), leftMs()),
          this.#signal,
        );
        // An attempt without time would tell nothing, and leave in doubt what had certainly been refused.
        if (clock.now() >= deadlineMs) throw last;
      }
    } catch (caught) {
      throw finalError(isUnsure, caught);
    }
  }

  async #find(timeoutMs: number): Promise<RpcChannel> {
    const { calls, channels } = this.#parts;
    const found = await calls.call(
      groupService.findCoordinator,
      { group: this.#group },
      { timeoutMs, signal: this.#signal },
    );
    this.#channel = channels.openDedicated(addressOf(found), 'control');
    return this.#channel;
  }
}

function busyBackoff(partitions: number): BackoffPolicy {
  const ms = Math.min(partitions * busyPause.msPerPartition, busyPause.msMax);
  return { ...backoff, maxMs: Math.max(backoff.maxMs, ms) };
}
