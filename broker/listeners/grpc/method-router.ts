import type { NodeId } from '../../../proto/model/ids.ts';
import { withRequestLimits } from '../../../proto/protobuf/codec-runtime.ts';
import { isAdministrative, mayHoldReserve } from '../../../proto/rpc/administration.ts';
import { checkCallTarget } from '../../../proto/rpc/call-target.ts';
import { listenForAbort } from '../../../proto/runtime/abort.ts';
import { attributeActivity } from '../../../proto/runtime/activity.ts';
import {
  methodLabel,
  type RpcCallContext,
  type RpcRegistry,
  type StreamMethod,
  type UnaryMethod,
} from '../../../proto/runtime/rpc.ts';
import type { Admission, IncomingRequest } from '../../api/admission.ts';
import type { ClientStream, RequestContext, StreamSession } from '../../api/request.ts';

/** This broker's identity, from its data directory. Clients can arrive before any metadata. */
export interface BrokerIdentity {
  readonly clusterId: string;
  readonly nodeId: NodeId;
}

export interface UnaryOptions {
  /** Lets a call finish that may itself end its caller's session, such as the change of a password. */
  readonly outlivesCredentials?: boolean;
}

/** How a streaming method maps to an API session. */
interface StreamBinding<WireRequest, WireResponse, Request, Response> {
  open(context: RequestContext, stream: ClientStream<Response>): StreamSession<Request>;
  /** Returns undefined to ignore a message, such as one of a kind added in a newer version. */
  decode(message: WireRequest): NoInfer<Request> | undefined;
  encode(response: Response): WireResponse;
}

/** Registers gRPC methods so that every call is checked for misrouting and passes admission. */
export class MethodRouter {
  readonly #registry: RpcRegistry;
  readonly #admission: Admission;
  readonly #identity: BrokerIdentity;

  constructor(registry: RpcRegistry, admission: Admission, identity: BrokerIdentity) {
    this.#registry = registry;
    this.#admission = admission;
    this.#identity = identity;
  }

  unary<Request, Response>(
    method: UnaryMethod<Request, Response>,
    handle: (context: RequestContext, request: Request) => Promise<NoInfer<Response>>,
    { outlivesCredentials = false }: UnaryOptions = {},
  ): void {
    const name = methodLabel(method);
    const { path } = method;
    const limited = { ...method, request: withRequestLimits(method.request) };
    this.#registry.unary(limited, (request, call) => {
      const response = this.#admission.serve(name, this.#accept(call, path), (context) =>
        handle(context, request),
      );
      if (!outlivesCredentials) this.#cancelIfRevoked(call, response);
      return response;
    });
  }

  stream<WireRequest, WireResponse, Request, Response>(
    method: StreamMethod<WireRequest, WireResponse>,
    binding: StreamBinding<WireRequest, NoInfer<WireResponse>, Request, Response>,
  ): void {
    const { path } = method;
    const limited = { ...method, request: withRequestLimits(method.request) };
    this.#registry.stream(limited, (stream, call) => {
      const context = this.#admission.admit(this.#accept(call, path));
      const account = this.#admission.statePools.openStream(
        context.principal,
        mayHoldReserve(path),
      );
      let session: StreamSession<Request>;
      try {
        session = binding.open(context, {
          send: (response, onSent) => stream.send(binding.encode(response), onSent),
          pause: () => stream.pause(),
          resume: () => stream.resume(),
          end: () => stream.end(),
          cancel: (error) => stream.cancel(error),
        });
      } catch (caught) {
        // A stream that is refused here, such as for lack of a permission, never gets `onClose`.
        account.close();
        throw caught;
      }
      const unwatch = this.#admission.watchPermissions(context, call, (error) =>
        stream.cancel(error),
      );
      return {
        onMessage(message) {
          attributeActivity(context.principal.name);
          const request = binding.decode(message);
          if (request !== undefined) session.onRequest(request);
        },
        onEnd: () => session.onEnd(),
        onStopping: () => session.onStopping?.(),
        onDrain: () => session.onDrain(),
        onClose() {
          unwatch();
          account.close();
          session.onClose();
        },
      };
    });
  }

  #cancelIfRevoked(call: RpcCallContext, response: Promise<unknown>): void {
    let unwatch = this.#admission.watchCredentials(call, call.cancel);
    if (unwatch === undefined) return;
    // A write can wait long after its client has left, and must not retain the call (rule waiting-writes).
    const stop = (): void => {
      unwatch?.();
      unwatch = undefined;
    };
    listenForAbort(call.signal, stop);
    response.then(stop, stop);
  }

  /** Throws if the client meant to reach another cluster or node at this address. */
  #accept(call: RpcCallContext, path: string): IncomingRequest {
    const { headers, remote, connectionClosed, timeoutMs, signal, lane } = call;
    checkCallTarget(headers, this.#identity.clusterId, this.#identity.nodeId);
    return {
      credentials: call,
      connection: remote,
      listener: call.listener,
      connectionClosed,
      isAdministrative: isAdministrative(path),
      timeoutMs,
      signal,
      lane,
    };
  }
}
