/**
 * Typed calls between nodes: encodes the methods of `methods.ts` on the streams of `requests.ts`.
 * A call is one attempt. Choosing the node and retrying are up to the caller.
 */
import { HighwaterError } from '../model/errors.ts';
import { formatHostPort } from '../model/network/host-port.ts';
import type { LinkEndpoint, LinkStreamKind, PeerAddress } from '../runtime/link.ts';
import type { PeerMethod } from './methods.ts';
import { maxSmallMessageBytes } from './request-envelope.ts';
import {
  type LinkCall,
  type LinkCallHandler,
  type LinkMessage,
  type LinkRequests,
  type LinkRequestsOptions,
  type OutgoingLinkMessage,
  openRequests,
} from './requests.ts';

export interface PeerClientOptions extends LinkRequestsOptions {
  readonly endpoint: LinkEndpoint;
}

/**
 * Calls other nodes, on streams that it opens on first use and reopens after they close. A stream
 * limits its calls in flight, so traffic that must not compete uses separate instances.
 */
export class PeerClient {
  readonly #options: PeerClientOptions;
  readonly #streams = new Map<string, LinkRequests>();

  constructor(options: PeerClientOptions) {
    this.#options = options;
  }

  /** Rejects with the remote handler's error or with a link error. */
  call<Request, Response>(
    to: PeerAddress,
    method: PeerMethod<Request, Response>,
    request: Request,
    timeoutMs: number,
  ): Promise<Response> {
    return callOnStream(this.#streamTo(to, method.stream), method, request, timeoutMs);
  }

  /** Like `call`, for a request that was already encoded in order to measure or repeat it. */
  callEncoded<Response>(
    to: PeerAddress,
    method: PeerMethod<unknown, Response>,
    request: readonly Uint8Array[],
    timeoutMs: number,
  ): Promise<Response> {
    return exchange(this.#streamTo(to, method.stream), method, request, timeoutMs);
  }

  /** Closes the streams, which fails their pending calls. A later call opens a new one. */
  disconnect(): void {
    for (const stream of this.#streams.values()) stream.close();
    this.#streams.clear();
  }

  #streamTo(to: PeerAddress, kind: LinkStreamKind): LinkRequests {
    const key = `${kind} ${to.nodeId} ${formatHostPort(to)}`;
    const open = this.#streams.get(key);
    if (open !== undefined) return open;
    const onClose = (): void => {
      if (this.#streams.get(key) === stream) this.#streams.delete(key);
    };
    const stream = openRequests(this.#options.endpoint, { to, kind }, { onClose }, this.#options);
    this.#streams.set(key, stream);
    return stream;
  }
}

/** Like `PeerClient.call`, on a stream that the caller manages. */
export async function callOnStream<Request, Response>(
  stream: LinkRequests,
  method: PeerMethod<Request, Response>,
  request: Request,
  timeoutMs: number,
): Promise<Response> {
  return exchange(stream, method, method.request.encode(request), timeoutMs);
}

/** Creates the `LinkService.calls` entry that serves a method. */
export function serveMethod<Request, Response>(
  { stream, number, request, response }: PeerMethod<Request, Response>,
  handle: (request: Request, call: LinkCall) => Promise<Response>,
): readonly [number, LinkCallHandler] {
  const encode = (result: Response) => toMessage(stream, response.encode(result));
  // Not an async function, whose suspended frame would retain the decoded request.
  return [number, (call) => handle(request.decode(bytesOf(stream, call)), call).then(encode)];
}

/** The error for an unusable response. It is `maybe-written`, because the peer has handled the request. */
export function malformedResponse(
  peerName: string,
  methodName: string,
  cause?: unknown,
): HighwaterError {
  const message = `${peerName} sent a malformed response to ${methodName}`;
  return new HighwaterError('INTERNAL', message, { cause, outcome: 'maybe-written' });
}

function exchange<Response>(
  stream: LinkRequests,
  method: PeerMethod<unknown, Response>,
  request: readonly Uint8Array[],
  timeoutMs: number,
): Promise<Response> {
  return stream.call(method, toMessage(method.stream, request), timeoutMs).then((reply) => {
    try {
      return method.response.decode(bytesOf(method.stream, reply));
    } catch (caught) {
      throw malformedResponse(stream.peerName, method.name, caught);
    }
  });
}

/**
 * Puts a message in the frame's header or its payload. Small messages use the header, which a
 * congested link still accepts. So do all control messages, which limits their size.
 */
function toMessage(kind: LinkStreamKind, parts: readonly Uint8Array[]): OutgoingLinkMessage {
  const bytes = parts.reduce((sum, part) => sum + part.length, 0);
  return kind === 'control' || bytes <= maxSmallMessageBytes
    ? { header: Buffer.concat(parts) }
    : { header: new Uint8Array(), payload: parts };
}

function bytesOf(kind: LinkStreamKind, { header, payload }: LinkMessage): Buffer {
  return kind === 'control' || payload.length === 0 ? header : payload;
}
