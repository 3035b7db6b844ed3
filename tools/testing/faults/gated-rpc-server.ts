/**
 * Wraps an RPC server so that every request and stream event passes through the node's `InputGate`.
 * A handler that was held runs outside the server's error handling, so its exceptions are forwarded here.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type {
  RpcServer,
  RpcStream,
  RpcStreamHandlers,
  StreamHandler,
  UnaryHandler,
} from '../../../proto/runtime/rpc.ts';
import type { SocketProtocol } from '../../../proto/runtime/socket.ts';
import type { InputGate } from './input-gate.ts';

export function gatedRpcServer(server: RpcServer, gate: InputGate): RpcServer {
  return {
    unary: (method, handler) => server.unary(method, gatedCall(handler, gate)),
    stream: (method, handler) => server.stream(method, gatedHandler(handler, gate)),
    sharePort: (protocol) => server.sharePort(gatedProtocol(protocol, gate)),
    listen: (host, port, listener) => server.listen(host, port, listener),
    stop: (graceMs) => server.stop(graceMs),
  };
}

function gatedProtocol(protocol: SocketProtocol, gate: InputGate): SocketProtocol {
  return {
    stop: (graceMs) => protocol.stop(graceMs),
    accept(socket, resources) {
      const handlers = protocol.accept(socket, resources);
      return {
        onBytes(chunk) {
          // Keeps the gate's queue short. The protocol resumes reading once it has handled the chunk.
          if (gate.isHeld) socket.setPaused(true);
          gate.pass(() => handlers.onBytes(chunk));
        },
        onClose: () => gate.pass(() => handlers.onClose()),
      };
    },
  };
}

function gatedCall<Request, Response>(
  handler: UnaryHandler<Request, Response>,
  gate: InputGate,
): UnaryHandler<Request, Response> {
  return (request, context) =>
    new Promise((resolve) => {
      gate.pass(() => {
        resolve(new Promise<Response>((settle) => settle(handler(request, context))));
      });
    });
}

function gatedHandler<Request, Response>(
  handler: StreamHandler<Request, Response>,
  gate: InputGate,
): StreamHandler<Request, Response> {
  return (stream, context) => {
    const held = new HeldStream(stream, gate);
    let inner: RpcStreamHandlers<Request> | undefined;
    const pass = (run: () => void): void =>
      gate.pass(() => {
        try {
          run();
        } catch (caught) {
          held.cancel(HighwaterError.from(caught));
        }
      });
    pass(() => {
      inner = handler(held, context);
    });
    return {
      onMessage: (message) => pass(() => inner?.onMessage(message)),
      // As in the real server, a handler without `onEnd` ends its side too.
      onEnd: () => pass(() => (inner?.onEnd === undefined ? held.end() : inner.onEnd())),
      onStopping: () => pass(() => inner?.onStopping?.()),
      onDrain: () => pass(() => inner?.onDrain?.()),
      onClose: (error) => {
        held.unwatch();
        pass(() => inner?.onClose(error));
      },
    };
  };
}

/** A stream that stops reading while the gate is held, even if its handler has not paused it. */
class HeldStream<Outgoing> implements RpcStream<Outgoing> {
  readonly #stream: RpcStream<Outgoing>;
  readonly unwatch: () => void;
  #isPaused = false;
  #isHeld: boolean;

  constructor(stream: RpcStream<Outgoing>, gate: InputGate) {
    this.#stream = stream;
    this.#isHeld = gate.isHeld;
    if (this.#isHeld) stream.pause();
    this.unwatch = gate.watch((isHeld) => {
      this.#isHeld = isHeld;
      this.#apply();
    });
  }

  send(message: Outgoing, sent?: () => void): boolean {
    return this.#stream.send(message, sent);
  }

  pause(): void {
    this.#isPaused = true;
    this.#apply();
  }

  resume(): void {
    this.#isPaused = false;
    this.#apply();
  }

  end(): void {
    this.#stream.end();
  }

  cancel(error?: Parameters<RpcStream<Outgoing>['cancel']>[0]): void {
    this.#stream.cancel(error);
  }

  #apply(): void {
    if (this.#isPaused || this.#isHeld) this.#stream.pause();
    else this.#stream.resume();
  }
}
