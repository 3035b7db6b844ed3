/**
 * Routes calls from this broker to a partition's leader, which may be this broker itself.
 *
 * A call carries one item, such as one partition's marker, and completes independently, so a
 * stalled partition delays no other. Batching happens around it: the link sends the calls of one
 * event-loop tick in one write, and a coordinator commits them in one record batch.
 */

import { PeerClient, type PeerClientOptions, serveMethod } from '../../proto/link/calls.ts';
import type { PeerMethod } from '../../proto/link/methods.ts';
import { acceptRequests, type LinkCallHandler, noResponse } from '../../proto/link/requests.ts';
import { topicNamed } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId, TopicIdPartition } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import type { PeerAddress } from '../../proto/runtime/link.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { retry, timeoutUntil } from '../../proto/runtime/retry.ts';
import {
  brokerShuttingDown,
  coordinatorPartition,
  type MetadataSource,
  waitToRetry,
} from './metadata-source.ts';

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

/** How this broker reaches the others. */
export interface BrokerPeers extends PeerClientOptions {
  addressOf(node: NodeId): PeerAddress | undefined;
}

export interface BrokerCallsOptions extends BrokerPeers {
  readonly nodeId: NodeId;
  readonly random: Random;
  readonly metadata: Pick<MetadataSource, 'image' | 'isClosed' | 'watch'>;
}

interface Attempt<Response> {
  readonly node: NodeId;
  readonly method: PeerMethod<unknown, Response>;
  readonly parts: readonly Uint8Array[];
  readonly timeoutMs: number;
}

type EncodedHandler = (request: Buffer, caller: BrokerCaller) => Promise<readonly Uint8Array[]>;

const backoff = { minMs: 10, maxMs: 500 };

export class BrokerCalls {
  readonly #options: BrokerCallsOptions;
  readonly #peers: PeerClient;
  readonly #local = new Map<number, EncodedHandler>();
  readonly #remote = new Map<number, LinkCallHandler>();

  constructor(options: BrokerCallsOptions) {
    this.#options = options;
    this.#peers = new PeerClient(options);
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
    method: PeerMethod<Request, Response>,
    handler: (request: Request, caller: BrokerCaller) => Promise<Response>,
  ): void {
    invariant(!this.#local.has(method.number), 'a broker method must have only one handler');
    const encode = (response: Response) => method.response.encode(response);
    this.#local.set(method.number, (bytes, caller) =>
      handler(method.request.decode(bytes), caller).then(encode),
    );
    const served = serveMethod(method, (request, { peer, timeoutMs }) =>
      handler(request, { nodeId: peer.nodeId, deadlineMs: this.#options.clock.now() + timeoutMs }),
    );
    this.#remote.set(...served);
  }

  /**
   * Calls the leader of a partition, retrying retriable errors until the timeout. A partition that is
   * missing from this broker's metadata counts as leaderless, because the metadata may be behind.
   */
  toLeader<Request, Response>(
    { topicId, partition }: TopicIdPartition,
    method: PeerMethod<Request, Response>,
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
    method: PeerMethod<Request, Response>,
    request: Request,
    options: BrokerCallOptions,
  ): Promise<Response> {
    const leader = (): NodeId | undefined => {
      const topic = topicNamed(this.#options.metadata.image, topicName);
      return topic?.partitions.get(coordinatorPartition(key, topic))?.leader;
    };
    return this.#call(leader, method, request, options);
  }

  /** Like `toLeader`, for a role that the metadata gives to one broker. */
  toBroker<Request, Response>(
    find: () => NodeId | undefined,
    method: PeerMethod<Request, Response>,
    request: Request,
    options: BrokerCallOptions,
  ): Promise<Response> {
    return this.#call(find, method, request, options);
  }

  async #call<Request, Response>(
    leader: () => NodeId | undefined,
    method: PeerMethod<Request, Response>,
    request: Request,
    { timeoutMs, signal }: BrokerCallOptions,
  ): Promise<Response> {
    const { clock, random, metadata } = this.#options;
    const deadlineMs = clock.now() + timeoutMs;
    const parts = method.request.encode(request);
    let node: NodeId | undefined;
    const hasMoved = (): boolean => metadata.isClosed || leader() !== node;
    const attempt = (): Promise<Response> => {
      node = leader();
      if (metadata.isClosed) throw brokerShuttingDown();
      if (node === undefined)
        throw new HighwaterError(
          'LEADER_NOT_AVAILABLE',
          `cannot send ${method.name}: its partition has no leader`,
        );
      const call = { node, method, parts, timeoutMs: timeoutUntil(clock, deadlineMs) };
      return this.#sendUnlessMoved(call, hasMoved);
    };
    const wait = (delayMs: number) => waitToRetry(this.#options, hasMoved, delayMs, signal);
    return retry(attempt, { clock, random, deadlineMs, backoff, wait });
  }

  async #send<Response>({ node, method, parts, timeoutMs }: Attempt<Response>): Promise<Response> {
    const { nodeId, clock, metadata } = this.#options;
    // The caller may be inside a replica's step, such as in a commit callback. Let that finish first.
    await Promise.resolve();
    if (metadata.isClosed) throw brokerShuttingDown();
    if (node !== nodeId)
      return this.#peers.callEncoded(leaderAddress(this.#options, node), method, parts, timeoutMs);
    const handler = this.#local.get(method.number);
    invariant(handler !== undefined, 'a broker method must have a handler');
    const caller = { nodeId, deadlineMs: clock.now() + timeoutMs };
    return method.response.decode(Buffer.concat(await handler(Buffer.concat(parts), caller)));
  }

  /**
   * Makes one attempt. Gives up on a replaced leader at once, because a frozen one would use up the
   * whole timeout.
   */
  #sendUnlessMoved<Response>(
    attempt: Attempt<Response>,
    hasMoved: () => boolean,
  ): Promise<Response> {
    const { clock, metadata } = this.#options;
    const { node, method, timeoutMs } = attempt;
    let cleanUp = (): void => {};
    return new Promise<Response>((resolve, reject) => {
      // A call to this broker has no link to time it out.
      const timer = clock.after(timeoutMs, () =>
        reject(noResponse(`broker ${node}`, method.name, timeoutMs)),
      );
      const unwatch = metadata.watch(() => {
        if (!hasMoved()) return;
        const message = `broker ${node} lost its leadership before it responded to ${method.name}`;
        reject(new HighwaterError('LEADERSHIP_LOST', message));
      });
      cleanUp = () => {
        timer.cancel();
        unwatch();
      };
      this.#send(attempt).then(resolve, reject);
    }).finally(cleanUp);
  }
}

/** Returns the address of a broker that the metadata names as a leader. */
export function leaderAddress(peers: BrokerPeers, leader: NodeId): PeerAddress {
  const address = peers.addressOf(leader);
  if (address !== undefined) return address;
  throw new HighwaterError('LEADER_NOT_AVAILABLE', `broker ${leader} is not registered`);
}
