/**
 * Turns one request frame into its response frame: decodes it, passes it through admission, and runs
 * its handler. Errors that the client can be told about become responses. Any other error is thrown,
 * and the connection must then be closed.
 */

import { MessageReader } from '../../../proto/kafka/bytes.ts';
import {
  encodeResponse,
  maxRequestElements,
  type RequestHeader,
  readRequest,
  readRequestHeader,
} from '../../../proto/kafka/envelope.ts';
import { apiVersionsApi } from '../../../proto/kafka/messages/connection.ts';
import type { KafkaApi, RequestOf, ResponseOf } from '../../../proto/kafka/schema.ts';
import { errorTable, HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { isOperationalError, reportUnexpectedError } from '../../../proto/rpc/handler-errors.ts';
import { listenForAbort } from '../../../proto/runtime/abort.ts';
import { beginActivity } from '../../../proto/runtime/activity.ts';
import { DeadlineTimer } from '../../../proto/runtime/clock.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import type { IncomingRequest } from '../../api/admission.ts';
import { itemsPerStep, nextTurn, type RequestContext } from '../../api/request.ts';
import type { Credentials, Principal } from '../../security/authenticator.ts';
import { encodeVersionFallback } from './api-versions.ts';
import type { KafkaContext, KafkaPeer, KafkaRouter, Route } from './router.ts';
import type { SaslOptions, SaslSession } from './sasl-session.ts';

export interface DispatcherOptions extends SaslOptions {
  readonly router: KafkaRouter;
  readonly logger: Logger;
  /** The number of partitions in the cluster. */
  readonly partitionCount: () => number;
  /** Whether a connection's next produce request must wait for its earlier ones. */
  readonly isBacklogged: (connection: string) => boolean;
}

interface DispatchedRequest {
  /** The approximate heap size of the decoded request. */
  readonly decodedBytes: number;
  /** Resolves to the response frame, which is empty if the request gets no response. */
  readonly response: Promise<Uint8Array[]>;
}

interface Call {
  readonly route: Route;
  readonly header: RequestHeader;
  readonly request: RequestOf<KafkaApi>;
  /** Set if the request exceeds a limit, in which case its handler does not run. */
  readonly refusal: HighwaterError | undefined;
}

/** A request that is not pipelined, from its start to its response. */
interface RunningRequest {
  readonly route: Route;
  readonly deadlineMs: number;
  readonly abort: AbortController;
  reject(error: HighwaterError): void;
}

type Response = ResponseOf<KafkaApi> | undefined;
type Origin = Pick<IncomingRequest, 'connection' | 'listener' | 'lane'>;

const defaultTimeoutMs = 30_000;
/** A longer timer would overflow and fire at once. */
const maxTimeoutMs = 2 ** 31 - 1;
/** As in Kafka. A client that pauses longer would not notice that its quota was raised. */
const maxThrottleTimeMs = 1_000;
const bytesPerElement = 96;
const unauthenticated: Principal = { name: 'unauthenticated', roles: [], host: '' };

/** Dispatches the requests of one connection. */
export class Dispatcher {
  readonly #options: DispatcherOptions;
  readonly #peer: KafkaPeer;
  readonly #origin: Origin;
  readonly #deadlineTimer: DeadlineTimer;
  #running: RunningRequest | undefined;
  /** Serves one request after another, for handlers with `releasesSignal`, until it aborts. */
  #sharedAbort: AbortController | undefined;
  /** The credentials of the latest request. One watch serves all the requests of a session. */
  #watched: { credentials: Credentials; unwatch: (() => void) | undefined } | undefined;

  constructor(options: DispatcherOptions, peer: KafkaPeer, origin: Origin) {
    this.#options = options;
    this.#peer = peer;
    this.#origin = origin;
    this.#deadlineTimer = new DeadlineTimer(options.clock, () => this.#checkDeadline());
    listenForAbort(peer.closed, () => {
      this.#deadlineTimer.cancel();
      this.#watch(undefined);
      this.#abortRunning(HighwaterError.from(peer.closed.reason));
    });
  }

  isPipelined(frame: Buffer): boolean {
    if (this.#peer.sasl.expectsBareFrame) return false;
    return this.#routeOf(frame)?.handler.isPipelined === true;
  }

  dispatch(frame: Buffer): DispatchedRequest {
    const { sasl } = this.#peer;
    if (sasl.expectsBareFrame)
      return { decodedBytes: 0, response: sasl.respond(frame).then(bareFrame) };
    const route = this.#routeOf(frame);
    const reader = new MessageReader(
      frame,
      maxRequestElements(route?.api, this.#options.partitionCount()),
    );
    const header = readRequestHeader(reader);
    const { apiKey, version, correlationId } = header;
    if (route === undefined || version < route.minVersion || version > route.maxVersion) {
      if (apiKey !== apiVersionsApi.key) throw unsupported(header, route);
      return { decodedBytes: 0, response: Promise.resolve(encodeVersionFallback(correlationId)) };
    }
    if (frame.length > limits.maxRpcMessageBytes && !route.handler.isPipelined)
      throw new HighwaterError(
        'MESSAGE_TOO_LARGE',
        `a ${route.api.name} request has ${frame.length} bytes, but the limit is ${limits.maxRpcMessageBytes}; split the request`,
      );
    beginActivity(route.label);
    const request = readRequest(route.api, version, reader);
    const call = { route, header, request, refusal: reader.refusal };
    const response = route.handler.isPipelined
      ? this.#runPipelined(call)
      : reader.elementCount > itemsPerStep
        ? this.#runInTurns(call)
        : this.#runAlone(call, handle);
    return {
      decodedBytes: bytesPerElement * reader.elementCount,
      response: response.then(responseEncoder(route.api, header, sasl)),
    };
  }

  #routeOf(frame: Buffer): Route | undefined {
    return frame.length < 2 ? undefined : this.#options.router.find(frame.readInt16BE(0));
  }

  /** The produce path. It creates no timer or signal, and nothing that retains the request. */
  #runPipelined(call: Call): Promise<Response> {
    return this.#admit(call, this.#peer.closed, (context) => {
      try {
        return Promise.resolve(handle(call, context));
      } catch (thrown) {
        return Promise.resolve(this.#fail(call, context, thrown));
      }
    });
  }

  /** Keeps the handler of a large request out of the ticks that decode it and encode its response. */
  async #runInTurns(call: Call): Promise<Response> {
    const response = await this.#runAlone(call, async (_, context) => {
      await nextTurn(context);
      return handle(call, context);
    });
    await this.#origin.lane.yield();
    return response;
  }

  /** Responds by the deadline even if the handler does not, since it blocks the connection. */
  #runAlone(call: Call, serve: typeof handle): Promise<Response> {
    const reusesSignal = call.route.handler.releasesSignal === true;
    const abort = reusesSignal
      ? (this.#sharedAbort ??= new AbortController())
      : new AbortController();
    return this.#admit(call, abort.signal, async (context, credentials) => {
      this.#deadlineTimer.arm(context.deadlineMs);
      this.#watch(credentials);
      try {
        return await new Promise<Response>((resolve, reject) => {
          this.#running = { route: call.route, deadlineMs: context.deadlineMs, abort, reject };
          Promise.resolve(serve(call, context)).then(resolve, reject);
        });
      } catch (thrown) {
        return this.#peer.closed.aborted ? undefined : this.#fail(call, context, thrown);
      } finally {
        this.#running = undefined;
      }
    });
  }

  #checkDeadline(): void {
    if (this.#running === undefined) return;
    const { route, deadlineMs } = this.#running;
    const { name } = route.api;
    if (this.#options.clock.now() < deadlineMs) this.#deadlineTimer.arm(deadlineMs);
    else
      this.#abortRunning(new HighwaterError('DEADLINE_EXCEEDED', `the ${name} request timed out`));
  }

  /**
   * Fails the request that is running when these credentials end. The connection stays open, so that a
   * client whose session has only expired can authenticate again. Any other request then closes it.
   */
  #watch(credentials: Credentials | undefined): void {
    if (credentials === this.#watched?.credentials) return;
    this.#watched?.unwatch?.();
    this.#watched = credentials && {
      credentials,
      unwatch: this.#options.admission.watchCredentials(credentials, (error) => {
        this.#watched = undefined;
        const handler = this.#running?.route.handler;
        if (!handler?.isPublic && !handler?.outlivesCredentials) this.#abortRunning(error);
      }),
    };
  }

  #abortRunning(error: HighwaterError): void {
    this.#sharedAbort = undefined;
    this.#running?.reject(error);
    this.#running?.abort.abort(error);
  }

  #admit(
    { route: { api, handler, label }, header, request }: Call,
    signal: AbortSignal,
    run: (context: KafkaContext, credentials: Credentials | undefined) => Promise<Response>,
  ): Promise<Response> {
    const { admission, clock } = this.#options;
    const { connection, listener, lane } = this.#origin;
    const peer = this.#peer;
    const { credentials, hasAuthenticated } = peer.sasl;
    const timeoutMs = Math.min(handler.timeoutMs?.(request) ?? defaultTimeoutMs, maxTimeoutMs);
    const start = ({
      principal,
      deadlineMs,
    }: Pick<RequestContext, 'principal' | 'deadlineMs'>): Promise<Response> =>
      run(
        {
          principal,
          connection,
          listener,
          deadlineMs,
          signal,
          lane,
          peer,
          version: header.version,
          clientId: header.clientId ?? '',
        },
        credentials,
      );
    if (!handler.isPublic) peer.sasl.requireSlot();
    if (credentials !== undefined)
      return admission.serve(
        label,
        {
          credentials,
          connection,
          listener,
          connectionClosed: peer.closed,
          timeoutMs,
          signal,
          lane,
        },
        start,
      );
    if (handler.isPublic)
      return start({ principal: unauthenticated, deadlineMs: clock.now() + timeoutMs });
    throw new HighwaterError(
      'UNAUTHENTICATED',
      hasAuthenticated
        ? 'the SASL session has expired, and the client did not authenticate again'
        : `${api.name} requires authentication; use SASL, or a client certificate that is listed in the tokens file`,
    );
  }

  /** An unexpected exception is logged, and its text is kept from the client (rule errors-leak-nothing). */
  #fail({ route, request }: Call, context: KafkaContext, thrown: unknown): Response {
    if (isOperationalError(thrown)) return route.handler.fail(thrown, request, context);
    reportUnexpectedError(this.#options, route.label, thrown);
    return route.handler.fail(
      new HighwaterError('INTERNAL', errorTable.INTERNAL.description),
      request,
      context,
    );
  }
}

function handle(
  { route, request, refusal }: Call,
  context: KafkaContext,
): Response | Promise<Response> {
  if (refusal !== undefined) throw refusal;
  return route.handler.handle(context, request);
}

function bareFrame(message: Buffer): Uint8Array[] {
  const frame = Buffer.concat([Buffer.alloc(4), message]);
  frame.writeInt32BE(message.length);
  return [frame];
}

/** A separate function, so that the closure cannot retain the request. */
function responseEncoder(api: KafkaApi, header: RequestHeader, sasl: SaslSession) {
  return (response: Response): Uint8Array[] =>
    response === undefined ? [] : encodeResponse(api, header, withThrottleTime(response, sasl));
}

/** Tells a client how long its request-time quota will hold back its next request. */
function withThrottleTime(response: ResponseOf<KafkaApi>, sasl: SaslSession): ResponseOf<KafkaApi> {
  const throttleTimeMs = Math.floor(Math.min(sasl.requestDelayMs(), maxThrottleTimeMs));
  if (throttleTimeMs === 0 || throttleTimeMs < Number(response['throttleTimeMs'])) return response;
  return { ...response, throttleTimeMs };
}

function unsupported({ apiKey, version }: RequestHeader, route: Route | undefined): HighwaterError {
  const message =
    route === undefined
      ? `Kafka API ${apiKey} is not supported`
      : `${route.api.name} version ${version} is not supported; use ${route.minVersion} to ${route.maxVersion}`;
  return new HighwaterError('UNSUPPORTED_VERSION', message);
}
