/**
 * Typed calls from this broker to a partition's leader, which may be this broker itself.
 *
 * A call carries one item, such as one partition's marker, and completes independently, so a
 * stalled partition delays no other. Batching happens around it: the link sends the calls of one
 * event-loop tick in one write, and a coordinator commits them in one record batch.
 */

import { maxSmallMessageBytes } from '../../proto/link/request-envelope.ts';
import {
  acceptRequests,
  type LinkCallHandler,
  type LinkMessage,
  type LinkRequests,
  type LinkRequestsOptions,
  type OutgoingLinkMessage,
  openRequests,
} from '../../proto/link/requests.ts';
import { topicNamed } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { formatHostPort } from '../../proto/model/host-port.ts';
import type { NodeId, PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { retry } from '../../proto/runtime/retry.ts';
import type { RpcCodec } from '../../proto/runtime/rpc.ts';
import {
  brokerShuttingDown,
  coordinatorPartition,
  type MetadataSource,
  waitToRetry,
} from './metadata-source.ts';

/**
 * A method on the `forward` link stream. Its number is part of the wire format: 1 and 2 forward
 * client requests, 3 to 9 are for locks, 10 to 19 for transactions and 20 to 29 for queues.
 */
export interface BrokerMethod<Request, Response> {
  readonly number: number;
  readonly request: RpcCodec<Request>;
  readonly response: RpcCodec<Response>;
}

export interface BrokerCaller {
  readonly nodeId: NodeId;
  /** When the caller stops waiting, on the scale of this broker's `clock.now()`. */
  readonly deadlineMs: number;
}

export interface BrokerCallOptions {
  /** The time limit for all attempts together. */
  readonly timeoutMs: number;
  /** Stops the retries. An attempt that is in flight still completes. */
  readonly signal?: AbortSignal | undefined;
}

export interface BrokerStreamsOptions extends LinkRequestsOptions {
  readonly endpoint: LinkEndpoint;
  addressOf(node: NodeId): PeerAddress | undefined;
}

export interface BrokerCallsOptions extends BrokerStreamsOptions {
  readonly nodeId: NodeId;
  readonly random: Random;
  readonly metadata: Pick<MetadataSource, 'image' | 'isClosed' | 'watch'>;
}

type EncodedHandler = (request: Buffer, caller: BrokerCaller) => Promise<readonly Uint8Array[]>;

const backoff = { minMs: 10, maxMs: 500 };

export class BrokerCalls {
  readonly #options: BrokerCallsOptions;
  readonly #streams: BrokerStreams;
  readonly #local = new Map<number, EncodedHandler>();
  readonly #remote = new Map<number, LinkCallHandler>();

  constructor(options: BrokerCallsOptions) {
    this.#options = options;
    this.#streams = new BrokerStreams(options);
  }

  /** Starts serving calls from other brokers. */
  listen(): void {
    const service = { calls: this.#remote };
    acceptRequests(this.#options.endpoint, 'forward', () => service, this.#options);
  }

  /**
   * Registers the handler of a method. Routed calls are retried, and an abandoned attempt can arrive
   * late, so their handlers must be idempotent and must check that this broker is the leader.
   */
  handle<Request, Response>(
    method: BrokerMethod<Request, Response>,
    handler: (request: Request, caller: BrokerCaller) => Promise<Response>,
  ): void {
    invariant(!this.#local.has(method.number), 'a broker method must have only one handler');
    const encode = (response: Response) => method.response.encode(response);
    const run: EncodedHandler = (bytes, caller) =>
      handler(method.request.decode(bytes), caller).then(encode);
    this.#local.set(method.number, run);
    this.#remote.set(method.number, (call) => {
      const deadlineMs = this.#options.clock.now() + call.timeoutMs;
      return run(messageBytes(call), { nodeId: call.peer.nodeId, deadlineMs }).then(toLinkMessage);
    });
  }

  /**
   * Calls the leader of a partition, retrying retriable errors until the timeout. A partition that is
   * missing from this broker's metadata counts as leaderless, because the metadata may be behind.
   */
  toLeader<Request, Response>(
    { topicId, partition }: { readonly topicId: TopicId; readonly partition: PartitionNumber },
    method: BrokerMethod<Request, Response>,
    request: Request,
    options: BrokerCallOptions,
  ): Promise<Response> {
    const { metadata } = this.#options;
    const leader = () => metadata.image.topics.get(topicId)?.partitions.get(partition)?.leader;
    return this.#call(leader, method, request, options);
  }

  /** Like `toLeader`, for the partition of an internal topic that owns `key`. */
  toCoordinator<Request, Response>(
    topicName: string,
    key: string,
    method: BrokerMethod<Request, Response>,
    request: Request,
    options: BrokerCallOptions,
  ): Promise<Response> {
    const leader = (): NodeId | undefined => {
      const topic = topicNamed(this.#options.metadata.image, topicName);
      return topic?.partitions.get(coordinatorPartition(key, topic))?.leader;
    };
    return this.#call(leader, method, request, options);
  }

  async #call<Request, Response>(
    leader: () => NodeId | undefined,
    method: BrokerMethod<Request, Response>,
    request: Request,
    { timeoutMs, signal }: BrokerCallOptions,
  ): Promise<Response> {
    const { clock, random, metadata } = this.#options;
    const deadlineMs = clock.now() + timeoutMs;
    const parts = method.request.encode(request);
    let node: NodeId | undefined;
    const hasMoved = (): boolean => metadata.isClosed || leader() !== node;
    const attempt = async (): Promise<Response> => {
      node = leader();
      const sent = this.#send(node, method.number, parts, deadlineMs);
      return method.response.decode(await this.#awaitResponse(sent, hasMoved, deadlineMs));
    };
    const wait = (delayMs: number) => waitToRetry(this.#options, hasMoved, delayMs, signal);
    return retry(attempt, { clock, random, deadlineMs, backoff, wait });
  }

  async #send(
    node: NodeId | undefined,
    method: number,
    parts: readonly Uint8Array[],
    deadlineMs: number,
  ): Promise<Buffer> {
    const { nodeId, clock, metadata } = this.#options;
    // The caller may be inside a replica's step, such as in a commit callback. Let that finish first.
    await Promise.resolve();
    if (metadata.isClosed) throw brokerShuttingDown();
    if (node === undefined)
      throw new HighwaterError(
        'LEADER_NOT_AVAILABLE',
        'the partition that serves this call has no leader',
      );
    if (node !== nodeId) return this.#streams.call(node, method, parts, deadlineMs - clock.now());
    const handler = this.#local.get(method);
    invariant(handler !== undefined, 'a broker method must have a handler');
    return Buffer.concat(await handler(Buffer.concat(parts), { nodeId, deadlineMs }));
  }

  /** Gives up on a replaced leader at once, because a frozen one would use up the whole timeout. */
  #awaitResponse(
    attempt: Promise<Buffer>,
    hasMoved: () => boolean,
    deadlineMs: number,
  ): Promise<Buffer> {
    const { clock, metadata } = this.#options;
    let cleanUp = (): void => {};
    return new Promise<Buffer>((resolve, reject) => {
      const timer = clock.after(Math.max(0, deadlineMs - clock.now()), () =>
        reject(new HighwaterError('DEADLINE_EXCEEDED', 'the leader did not respond in time')),
      );
      const unwatch = metadata.watch(() => {
        if (hasMoved())
          reject(new HighwaterError('LEADERSHIP_LOST', 'the leader changed before it responded'));
      });
      cleanUp = () => {
        timer.cancel();
        unwatch();
      };
      attempt.then(resolve, reject);
    }).finally(cleanUp);
  }
}

/**
 * One `forward` stream per broker, opened on first use. A stream limits its calls in flight, so
 * traffic that must not compete uses separate instances.
 */
export class BrokerStreams {
  readonly #options: BrokerStreamsOptions;
  readonly #streams = new Map<string, LinkRequests>();

  constructor(options: BrokerStreamsOptions) {
    this.#options = options;
  }

  /** Makes one attempt with an encoded request, and resolves to the encoded response. */
  call(
    node: NodeId,
    method: number,
    request: readonly Uint8Array[],
    timeoutMs: number,
  ): Promise<Buffer> {
    const to = this.#options.addressOf(node);
    if (to === undefined)
      return Promise.reject(
        new HighwaterError('LEADER_NOT_AVAILABLE', 'the node is not registered'),
      );
    const key = `${node}@${formatHostPort(to)}`;
    const stream =
      this.#streams.get(key) ??
      openRequests(
        this.#options.endpoint,
        { to, kind: 'forward' },
        { onClose: () => void this.#streams.delete(key) },
        this.#options,
      );
    this.#streams.set(key, stream);
    return stream.call(method, toLinkMessage(request), timeoutMs).then(messageBytes);
  }
}

/** Small messages such as receipts go in the frame header, which a congested link still accepts. */
function toLinkMessage(parts: readonly Uint8Array[]): OutgoingLinkMessage {
  return parts.reduce((sum, part) => sum + part.length, 0) <= maxSmallMessageBytes
    ? { header: Buffer.concat(parts) }
    : { header: new Uint8Array(), payload: parts };
}

function messageBytes({ header, payload }: LinkMessage): Buffer {
  return payload.length > 0 ? payload : header;
}
