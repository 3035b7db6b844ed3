/** Wraps a node's gRPC server, so that its requests pass through the `Interceptor`. */

import type { WorkRequest } from '../../../proto/generated/highwater/v1/delivery.ts';
import type {
  FetchResponse,
  FetchStreamRequest,
} from '../../../proto/generated/highwater/v1/fetch.ts';
import type {
  ProduceRequest,
  ProduceResponse,
} from '../../../proto/generated/highwater/v1/produce.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type {
  RpcCallContext,
  RpcServer,
  RpcStream,
  RpcStreamHandlers,
  StreamHandler,
  UnaryHandler,
} from '../../../proto/runtime/rpc.ts';
import type { Caller } from './client-activity.ts';
import type { FaultHit } from './fault.ts';
import {
  type Classified,
  classifierFor,
  refuseRead,
  refuseWork,
  refuseWrite,
} from './grpc-methods.ts';
import { type InterceptedNode, type Refusal, RequestLine } from './interceptor.ts';
import { describeRequest, topicNameIn } from './request-fields.ts';

export function interceptGrpc(server: RpcServer, host: InterceptedNode): RpcServer {
  const connections = new Connections();
  const callOf = (path: string, context: RpcCallContext) =>
    new Call(host, connections, path.slice(path.lastIndexOf('/') + 1), context);
  return {
    unary: (method, handler) =>
      server.unary(method, (request, context) =>
        interceptUnary(callOf(method.path, context), handler, request),
      ),
    stream: (method, handler) =>
      server.stream(
        method,
        (stream, context) =>
          new InterceptedStream(
            callOf(method.path, context),
            stream,
            handler as StreamHandler<unknown, unknown>,
          ),
      ),
    sharePort: (protocol) => server.sharePort(protocol),
    listen: (address, port, listener) => server.listen(address, port, listener),
    stop: (graceMs) => server.stop(graceMs),
  };
}

/** A handler cannot reach its socket. Failing all calls of a connection looks the same to a client. */
class Connections {
  readonly #calls = new Set<RpcCallContext>();

  /** Returns the function that forgets the call. */
  add(call: RpcCallContext): () => void {
    this.#calls.add(call);
    return () => this.#calls.delete(call);
  }

  close(remote: string): HighwaterError {
    const error = new HighwaterError('CONNECTION_LOST', 'a test closed the connection');
    for (const call of [...this.#calls]) if (call.remote === remote) call.cancel(error);
    return error;
  }
}

class Call {
  readonly host: InterceptedNode;
  readonly method: string;
  readonly context: RpcCallContext;
  readonly caller: Caller;
  readonly forget: () => void;
  readonly disconnect: () => HighwaterError;
  readonly #classify: (message: unknown) => Classified | undefined;

  constructor(
    host: InterceptedNode,
    connections: Connections,
    method: string,
    context: RpcCallContext,
  ) {
    this.host = host;
    this.method = method;
    this.context = context;
    this.caller = {
      clientId: context.headers['highwater-client'] ?? '',
      closed: context.connectionClosed,
    };
    this.forget = connections.add(context);
    this.disconnect = () => connections.close(context.remote);
    this.#classify = classifierFor(method);
  }

  /** Undefined for a request that no fault can select. */
  describe(message: unknown): FaultHit | undefined {
    const { kind, fields } = this.#classify(message) ?? {};
    if (kind === undefined || fields === undefined) return undefined;
    const described = describeRequest(this.host, kind, this.caller.clientId, fields);
    this.host.interceptor.activity.noteMember(this.caller, described, fields.memberId);
    return described;
  }

  /** Undefined unless the response is that of a fetch which has found records. */
  describeRead(response: unknown): FaultHit | undefined {
    if (!['Fetch', 'FetchRecords', 'FetchStream'].includes(this.method)) return undefined;
    const partitions = (response as FetchResponse).partitions.filter(
      (result) =>
        result.batchBytes > 0 || ('records' in result && (result.records as unknown[]).length > 0),
    );
    if (partitions.length === 0) return undefined;
    return describeRequest(this.host, 'Fetch', this.caller.clientId, { partitions });
  }
}

async function interceptUnary<Request, Response>(
  call: Call,
  handler: UnaryHandler<Request, Response>,
  request: Request,
): Promise<Response> {
  const { host, context } = call;
  const serve = (message = request): Promise<Response> => {
    context.signal.throwIfAborted();
    return handler(message, context);
  };
  const exchange = {
    line: new RequestLine(),
    disconnect: () => Promise.reject(call.disconnect()),
    refuse: async (refusal: Refusal): Promise<Response> => {
      if (call.method !== 'Produce') throw refusal.error;
      const refused = refuseWrite(host, request as ProduceRequest, refusal);
      return refused.correct(
        (await serve(refused.request as Request)) as ProduceResponse,
      ) as Response;
    },
  };
  try {
    const described = call.describe(request);
    if (described !== undefined)
      return await host.interceptor.run(described, { ...exchange, serve });
    const response = await serve();
    const read = call.describeRead(response);
    return read
      ? await host.interceptor.run(read, { ...exchange, serve: () => response })
      : response;
  } finally {
    call.forget();
  }
}

/** What to send instead of a response. Undefined loses it. */
type Correction = (response: unknown) => unknown;

class InterceptedStream implements RpcStreamHandlers<unknown> {
  readonly #call: Call;
  readonly #stream: RpcStream<unknown>;
  readonly #inner: RpcStreamHandlers<unknown>;
  readonly #requests = new RequestLine();
  readonly #responses = new RequestLine();
  /** By request ID. On a stream without those, the next response is the one that is meant. */
  readonly #corrections = new Map<unknown, Correction>();
  #isClosed = false;

  constructor(call: Call, stream: RpcStream<unknown>, handler: StreamHandler<unknown, unknown>) {
    this.#call = call;
    this.#stream = stream;
    const wrapped: RpcStream<unknown> = {
      send: (response, sent) => this.#send(response, sent),
      pause: () => stream.pause(),
      resume: () => stream.resume(),
      end: () => this.#guard(this.#responses.run(undefined, () => this.#end())),
      cancel: (error) => stream.cancel(error),
    };
    try {
      this.#inner = handler(wrapped, call.context);
    } catch (caught) {
      call.forget();
      throw caught;
    }
  }

  onMessage(message: unknown): void {
    const { host, method } = this.#call;
    if (method === 'FetchStream') this.#noteFetches(message as FetchStreamRequest);
    const request = this.#call.describe(message);
    const serve = (): void => this.#deliver(message);
    if (request === undefined) return this.#guard(this.#requests.run(undefined, serve));
    const served = host.interceptor.run(request, {
      line: this.#requests,
      // A client that missed the new topics would address its next write to a deleted one.
      passesReset: method === 'WatchMetadata',
      serve,
      serveUnanswered: () => this.#serveUnanswered(message, request),
      refuse: (refusal) => this.#refuse(message, refusal),
      disconnect: () => void this.#call.disconnect(),
    });
    this.#guard(served);
  }

  onEnd(): void {
    const end = (): void => (this.#inner.onEnd ? this.#inner.onEnd() : this.#stream.end());
    this.#guard(this.#requests.run(undefined, () => (this.#isClosed ? undefined : end())));
  }

  onStopping(): void {
    this.#inner.onStopping?.();
  }

  onDrain(): void {
    this.#inner.onDrain?.();
  }

  onClose(error: HighwaterError | undefined): void {
    this.#isClosed = true;
    this.#call.forget();
    for (const correct of this.#corrections.values()) correct(undefined);
    this.#inner.onClose(error);
  }

  #deliver(message: unknown): void {
    if (!this.#isClosed) this.#inner.onMessage(message);
  }

  /** The end of a stream is the response to leaving a group. */
  #end(): void {
    const lose = this.#corrections.get(undefined);
    if (lose === undefined) this.#stream.end();
    else lose(undefined);
  }

  #serveUnanswered(message: unknown, { request }: FaultHit): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const isNeverAnswered = request === 'SyncGroup' || (message as ProduceRequest).acks === 'none';
    if (isNeverAnswered || this.#isClosed) resolve();
    else this.#corrections.set(requestIdOf(message), () => resolve());
    this.#deliver(message);
    return promise;
  }

  #refuse(message: unknown, refusal: Refusal): void {
    const { host, method } = this.#call;
    if (method === 'Work')
      return void this.#stream.send(refuseWork(message as WorkRequest, refusal));
    if (method !== 'ProduceStream') return this.#stream.cancel(refusal.error);
    const { request, correct } = refuseWrite(host, message as ProduceRequest, refusal);
    this.#corrections.set(
      request.requestId,
      (response) => response && correct(response as ProduceResponse),
    );
    this.#deliver(request);
  }

  #send(original: unknown, sent: (() => void) | undefined): boolean {
    const requestId = requestIdOf(original);
    const correct = this.#corrections.get(requestId);
    this.#corrections.delete(requestId);
    const response = correct === undefined ? original : correct(original);
    if (response === undefined) return true;
    const serve = (): boolean => this.#stream.send(response, sent);
    const read = this.#call.describeRead(response);
    const hasRoom =
      read === undefined
        ? this.#responses.run(undefined, serve)
        : this.#call.host.interceptor.run(read, {
            line: this.#responses,
            serve,
            refuse: (refusal) => this.#refuseRead(response as FetchResponse, refusal, sent),
            disconnect: () => this.#call.disconnect() === undefined,
          });
    this.#guard(hasRoom);
    return hasRoom !== false;
  }

  /** Tells the broker to stop reading those partitions, as after its own errors, and returns their credit. */
  #refuseRead(original: FetchResponse, refusal: Refusal, sent: (() => void) | undefined): boolean {
    const { response, removed } = refuseRead(this.#call.host, original, refusal);
    const stop: FetchStreamRequest = {
      start: [],
      stop: removed,
      creditBytes: removed.reduce((sum, { batchBytes }) => sum + batchBytes, 0),
      level: 'unspecified',
      maxMessageBytes: 0,
    };
    // The broker is in the middle of sending.
    this.#guard(Promise.resolve().then(() => this.#deliver(stop)));
    return this.#stream.send(response, sent);
  }

  #noteFetches({ start }: FetchStreamRequest): void {
    const { host, caller } = this.#call;
    for (const read of start) {
      const topicId = topicNamed(host.image(), topicNameIn(host, read))?.topicId;
      if (topicId)
        host.interceptor.activity.noteStart(caller, topicId, read.partition, read.offset);
    }
  }

  /** A step that was put off runs outside the server's error handling. */
  #guard(step: unknown): void {
    if (step instanceof Promise)
      step.catch((caught: unknown) => this.#stream.cancel(HighwaterError.from(caught)));
  }
}

function requestIdOf(message: unknown): unknown {
  return (message as { readonly requestId?: number }).requestId;
}
