/**
 * One request and its answer as the handler sees them, bounded by a deadline that the server keeps.
 */
import { HighwaterError } from '../../model/errors.ts';
import { invariant } from '../../model/invariant.ts';
import { limits } from '../../model/limits.ts';
import type { Clock, Timer } from '../../runtime/clock.ts';
import type { RpcCallContext, UnaryHandler, UnaryMethod } from '../../runtime/rpc.ts';
import type { LoadShare } from '../connection-load.ts';
import { estimateDecodedBytes } from '../decoded-size.ts';
import { errorToStatus, okStatus } from '../status.ts';
import { type DefectSink, isAnswer, reportDefect } from './defects.ts';
import { malformed } from './incoming-messages.ts';
import { measured } from './outgoing-messages.ts';
import type { ServerTransport, ServerTransportListener } from './transport.ts';

export interface ServerUnaryOptions {
  readonly context: RpcCallContext;
  readonly clock: Clock;
  /** Bytes of the requests that are worked on. */
  readonly load: LoadShare;
  readonly defects: DefectSink;
  /** Called once the call is over, with its error if it did not end in order. */
  readonly onClosed: (call: object, error: HighwaterError | undefined) => void;
}

/**
 * The server's side of one request and its answer. The deadline runs from the first header, so that a
 * request that is never finished ends as well (rule F6).
 */
export class ServerUnary<Request, Response> implements ServerTransportListener {
  readonly #method: UnaryMethod<Request, Response>;
  readonly #handler: UnaryHandler<Request, Response>;
  readonly #transport: ServerTransport;
  readonly #options: ServerUnaryOptions;
  readonly #timer: Timer;
  #request: Buffer | undefined;
  /** Undefined until the handler has begun. */
  #awaiting: Awaiting<Response> | undefined;
  #isClosed = false;

  constructor(
    method: UnaryMethod<Request, Response>,
    handler: UnaryHandler<Request, Response>,
    transport: ServerTransport,
    options: ServerUnaryOptions,
  ) {
    this.#method = method;
    this.#handler = handler;
    this.#transport = transport;
    this.#options = options;
    this.#timer = options.clock.after(options.context.deadlineMs, () => this.#expire());
    transport.read();
  }

  cancel(error: HighwaterError): void {
    if (this.#isClosed) return;
    this.#transport.close(errorToStatus(error));
    this.#close(error);
  }

  onMessage(bytes: Buffer): void {
    if (this.#isClosed) return;
    if (this.#request === undefined) {
      this.#request = bytes;
      this.#transport.read();
    } else this.cancel(new HighwaterError('INVALID_REQUEST', 'a unary call with two requests'));
  }

  onHalfClose(): void {
    if (this.#isClosed) return;
    const { load, defects } = this.#options;
    const call: OpenCall<Response> = {
      start: () => this.#start(),
      answer: (response) => this.#answer(response),
      cancel: (error) => this.cancel(error),
    };
    this.#awaiting = { call, path: this.#method.path, load, defects };
    void serve(this.#awaiting);
  }

  onClose(): void {
    this.#close(new HighwaterError('CANCELLED', 'the caller has gone'));
  }

  #answer(response: Response): void {
    const parts = this.#method.response.encode(response);
    // The handler has done its work, whatever becomes of the answer.
    measured(parts, 'maybe-written');
    this.#transport.write([parts], () => {});
    this.#transport.close(okStatus);
    this.#close(undefined);
  }

  /** Apart from what awaits the answer, which would keep the request for longer than its handler does. */
  #start(): Promise<Response> {
    const bytes = this.#request;
    this.#request = undefined;
    if (bytes === undefined)
      throw new HighwaterError('INVALID_REQUEST', 'a unary call without a request');
    return this.#handler(this.#admit(bytes), this.#options.context);
  }

  /** Decodes the request, unless its connection has too much under way (row F30). */
  #admit(bytes: Buffer): Request {
    if (bytes.length <= limits.maxRpcSmallRequestBytes) return this.#decode(bytes);
    const { load } = this.#options;
    const most = limits.maxRpcConnectionRequestBytes;
    if (load.total() >= most) {
      throw new HighwaterError(
        'OVERLOADED',
        `the unanswered requests of this connection take ${load.total()} bytes; expected less than ${most}`,
        { outcome: 'not-written' },
      );
    }
    const request = this.#decode(bytes);
    load.set(bytes.length + estimateDecodedBytes(request));
    return request;
  }

  #decode(bytes: Buffer): Request {
    try {
      return this.#method.request.decode(bytes);
    } catch (caught) {
      throw malformed(caught);
    }
  }

  #expire(): void {
    const hasStarted = this.#awaiting !== undefined;
    const what = hasStarted ? 'the answer was not ready' : 'the request was not complete';
    this.cancel(
      new HighwaterError('DEADLINE_EXCEEDED', `${what} within the deadline`, {
        outcome: hasStarted ? 'maybe-written' : 'not-written',
      }),
    );
  }

  #close(error: HighwaterError | undefined): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#timer.cancel();
    if (this.#awaiting !== undefined) this.#awaiting.call = undefined;
    this.#options.onClosed(this, error);
  }
}

/**
 * What waits for a handler. It lets go of a call that is over: a write may wait for minutes after its caller has
 * gone, and the call keeps its stream and its connection (row F34).
 */
interface Awaiting<Response> {
  call: OpenCall<Response> | undefined;
  readonly path: string;
  readonly load: LoadShare;
  readonly defects: DefectSink;
}

interface OpenCall<Response> {
  start(): Promise<Response>;
  answer(response: Response): void;
  cancel(error: HighwaterError): void;
}

/** Never rejects: whatever the handler does ends as a status. */
async function serve<Response>(awaiting: Awaiting<Response>): Promise<void> {
  try {
    const response = await started(awaiting);
    awaiting.call?.answer(response);
  } catch (thrown) {
    if (!isAnswer(thrown)) reportDefect(awaiting.defects, awaiting.path, thrown);
    const error = isAnswer(thrown) ? thrown : new HighwaterError('INTERNAL', 'internal error');
    awaiting.call?.cancel(error);
  } finally {
    // Not when the caller goes: the handler has the request until it is done.
    awaiting.load.set(0);
  }
}

/** Apart from what waits, whose frame would keep the call. */
function started<Response>({ call }: Awaiting<Response>): Promise<Response> {
  invariant(call !== undefined, 'a call that is over is not begun');
  return call.start();
}
