/**
 * Executes the admin requests that brokers forward from clients. Each request ID is applied at most
 * once, and a retry gets the original response (rule metadata-through-brokers).
 */
import type {
  ForwardRequest,
  ForwardResponse,
} from '../../proto/generated/highwater/peer/v1/control.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { type Revision, revision } from '../../proto/model/offset.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { estimateDecodedBytes } from '../../proto/rpc/decoded-size.ts';
import { MemoryBudget } from '../../proto/runtime/memory-budget.ts';
import type { UnaryMethod } from '../../proto/runtime/rpc.ts';
import {
  decided,
  findAppliedRequest,
  type Outcome,
  validateRequestId,
  withRequestRecord,
} from '../state/core/decision.ts';
import type { Committed, Decision, DecisionQueue } from '../state/decision-queue.ts';

/** Decodes and decides one admin RPC. */
export interface AdminHandler {
  decode(request: Buffer): {
    readonly requestId: string;
    /** The estimated memory use of the request, in bytes. */
    readonly weight: number;
    readonly decide: Decision<EncodedResponse>;
  };
  /** Encodes the final response, including the revision at which the change committed. */
  encode(toResponse: EncodedResponse, committed: Revision): Buffer;
}

/** `revision` is set if an earlier attempt already applied the change. */
interface EncodedResponse {
  readonly bytes: Uint8Array;
  readonly revision: Revision | undefined;
}

/** Handlers by RPC path. */
export type AdminHandlers = ReadonlyMap<string, AdminHandler>;

/** Builds an {@link AdminHandlers} entry. `toResponse` supplies every field but the revision. */
export function adminHandler<
  Request extends { readonly requestId: string; readonly validateOnly?: boolean | undefined },
  Response extends { readonly revision: Revision },
  Decided,
>(
  method: UnaryMethod<Request, Response>,
  decide: (image: MetadataImage, request: Request) => Outcome<Decided>,
  toResponse: (decided: Decided) => Omit<Response, 'revision'>,
): readonly [string, AdminHandler] {
  const encode = (response: Decided): Buffer =>
    Buffer.concat(
      method.response.encode({ ...toResponse(response), revision: revision(0) } as Response),
    );
  const decideOnce = (image: MetadataImage, request: Request): Outcome<EncodedResponse> => {
    const before = findAppliedRequest(image, request.requestId);
    if (before !== undefined) return decided({ bytes: before.response, revision: before.revision });
    const outcome = decide(image, request);
    if (outcome.kind === 'rejected') return outcome;
    const encoded = encode(outcome.response);
    if (request.validateOnly === true) return decided({ bytes: encoded, revision: undefined });
    return withRequestRecord(
      { ...outcome, response: { bytes: encoded, revision: undefined } },
      request.requestId,
      encoded,
    );
  };
  return [
    method.path,
    {
      decode(bytes) {
        const request = method.request.decode(bytes);
        const weight = bytes.length + estimateDecodedBytes(request);
        return {
          requestId: request.requestId,
          weight,
          decide: (image) => decideOnce(image, request),
        };
      },
      encode(result, committed) {
        const response = method.response.decode(Buffer.from(result.bytes));
        // A retry in the same batch as its first attempt sees a provisional revision, so cap it.
        const at = revision(Math.min(result.revision ?? committed, committed));
        return Buffer.concat(method.response.encode({ ...response, revision: at }));
      },
    },
  ];
}

/** Handlers by RPC path for requests that change the Raft quorum instead of the metadata. */
export type QuorumHandlers = ReadonlyMap<string, (request: Buffer) => Promise<Buffer>>;

/**
 * Requests up to this size are admitted even when the budget is full, so that a flood of large ones
 * cannot lock out an operator. The queue length still limits them.
 */
const maxSmallRequestBytes = 4 * 1024;

export class AdminRequests {
  readonly #queue: DecisionQueue;
  readonly #handlers: AdminHandlers;
  readonly #quorumHandlers: QuorumHandlers;
  /**
   * Limits the memory of pending requests (rule bounded-queues). Each may take a megabyte, and they outlive
   * their callers while a commit is stalled.
   */
  readonly #budget = new MemoryBudget(limits.maxForwardedBytes);
  /**
   * Outcomes of requests that were rejected or had no effect, oldest first. An earlier attempt may
   * still be in flight through another broker, and must not be applied after the caller has moved
   * on. These are not committed, or failing requests could evict the IDs of applied ones.
   */
  readonly #unapplied = new Map<string, Outcome<EncodedResponse>>();

  constructor(queue: DecisionQueue, handlers: AdminHandlers, quorumHandlers: QuorumHandlers) {
    this.#queue = queue;
    this.#handlers = handlers;
    this.#quorumHandlers = quorumHandlers;
  }

  /** Executes one forwarded request and returns the encoded response for the client. */
  async handle(message: ForwardRequest): Promise<ForwardResponse> {
    const { path, request } = message;
    const changeQuorum = this.#quorumHandlers.get(path);
    if (changeQuorum !== undefined)
      return { response: await this.#withBudget(request.length, () => changeQuorum(request)) };
    const handler = this.#handlers.get(path);
    if (handler === undefined)
      throw new HighwaterError(
        'UNSUPPORTED_VERSION',
        `the active controller does not support the admin request ${path}`,
        { details: { path } },
      );
    const { requestId, weight, decide } = handler.decode(request);
    const committed = await this.#withBudget(weight, () =>
      this.#decide(requestId, message, decide),
    );
    return { response: handler.encode(committed.response, committed.revision) };
  }

  async #withBudget<Result>(bytes: number, run: () => Promise<Result>): Promise<Result> {
    const { isFull, used, limit } = this.#budget;
    if (isFull && bytes > maxSmallRequestBytes) {
      const message = `pending admin requests use ${used} bytes on the controller, and the limit is ${limit}; retry later`;
      throw new HighwaterError('OVERLOADED', message, { outcome: 'not-written' });
    }
    const account = this.#budget.open('forwarded');
    account.charge(bytes);
    try {
      return await run();
    } finally {
      account.close();
    }
  }

  /** Decides an attempt, or repeats the outcome of an earlier one. */
  async #decide(
    requestId: string,
    message: ForwardRequest,
    decide: Decision<EncodedResponse>,
  ): Promise<Committed<EncodedResponse>> {
    // A different request that reuses the ID, for example after a dry run, is not a retry.
    const key = `${message.path} ${crc32c(message.request)} ${requestId}`;
    const hasValidId = requestId !== '' && validateRequestId(requestId) === undefined;
    let isCached = false;
    try {
      const committed = await this.#queue.decideForClient((image) => {
        // Another controller may have applied the request since its outcome was cached.
        if (findAppliedRequest(image, requestId) !== undefined) return decide(image);
        const cached = this.#unapplied.get(key);
        if (cached !== undefined) return cached;
        const outcome = decide(image);
        isCached = hasValidId && this.#cacheIfUnapplied(key, outcome);
        return outcome;
      });
      // A deposed controller could report "already done" for something its successor has undone.
      if (!committed.isChange) await this.#queue.confirm();
      return committed;
    } catch (caught) {
      // A retriable error is not a final outcome, so the next attempt is decided afresh.
      if (isCached && HighwaterError.from(caught).retriable) this.#unapplied.delete(key);
      throw caught;
    }
  }

  #cacheIfUnapplied(key: string, outcome: Outcome<EncodedResponse>): boolean {
    const isRejected = outcome.kind === 'rejected';
    if (!isRejected && outcome.records.length > 0) return false;
    const { length } = isRejected ? JSON.stringify(outcome) : outcome.response.bytes;
    if (length > limits.maxRememberedResponseBytes) return false;
    this.#unapplied.set(key, isRejected ? outcome : decided(outcome.response));
    const [oldest = ''] = this.#unapplied.keys();
    if (this.#unapplied.size > limits.maxRememberedRequests) this.#unapplied.delete(oldest);
    return true;
  }
}
