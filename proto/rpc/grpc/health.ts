/**
 * `grpc.health.v1`: tells load balancers, probes of readiness and people whether the node is ready, as `/readyz`
 * does. The whole server has one state; asking for a service that it does not have is told apart.
 *
 * | message | field |
 * |---|---|
 * | HealthCheckRequest | 1 service (string) |
 * | HealthCheckResponse | 1 status (1 SERVING, 2 NOT_SERVING, 3 SERVICE_UNKNOWN) |
 */
import protobuf from 'protobufjs/minimal.js';
import { counted, guarded } from '../../codegen/runtime.ts';
import { HighwaterError } from '../../model/errors.ts';
import type { Clock, Timer } from '../../runtime/clock.ts';
import type { RpcStream, StreamMethod, UnaryMethod } from '../../runtime/rpc.ts';
import type { HandlerTable } from '../handler-table.ts';

const { Reader, Writer } = protobuf;

const serving = 1;
const notServing = 2;
const serviceUnknown = 3;

/** Readiness has many causes and no event: while somebody watches, it is looked at so often. */
const lookMs = 250;

interface HealthRequest {
  readonly service: string;
}

interface HealthResponse {
  readonly status: number;
}

const requestCodec = {
  encode: (message: HealthRequest) => [
    message.service === ''
      ? Buffer.alloc(0)
      : Writer.create().uint32(10).string(message.service).finish(),
  ],
  decode: (bytes: Buffer): HealthRequest =>
    guarded('HealthCheckRequest', bytes, (reader) => {
      let service = '';
      while (reader.pos < reader.len) {
        const tag = reader.uint32();
        if (tag === 10) service = counted(reader.string());
        else reader.skipType(tag & 7);
      }
      return { service };
    }),
};

const responseCodec = {
  encode: (message: HealthResponse) => [Writer.create().uint32(8).int32(message.status).finish()],
  decode(bytes: Buffer): HealthResponse {
    const reader = Reader.create(bytes);
    let status = 0;
    while (reader.pos < reader.len) {
      const tag = reader.uint32();
      if (tag === 8) status = reader.int32();
      else reader.skipType(tag & 7);
    }
    return { status };
  },
};

export const healthCheck: UnaryMethod<HealthRequest, HealthResponse> = {
  kind: 'unary',
  path: '/grpc.health.v1.Health/Check',
  request: requestCodec,
  response: responseCodec,
};

export const healthWatch: StreamMethod<HealthRequest, HealthResponse> = {
  kind: 'stream',
  path: '/grpc.health.v1.Health/Watch',
  request: requestCodec,
  response: responseCodec,
};

/** The health of one server. */
export class HealthService {
  readonly #handlers: HandlerTable;
  readonly #clock: Clock;
  readonly #isReady: () => boolean;
  /** What each was told last. */
  readonly #watchers = new Map<RpcStream<HealthResponse>, number>();
  #look: Timer | undefined;
  #isStopped = false;

  constructor(handlers: HandlerTable, clock: Clock, isReady: () => boolean) {
    this.#handlers = handlers;
    this.#clock = clock;
    this.#isReady = isReady;
    // Both messages are read by the codec, so the handlers only see what is well-formed.
    handlers.unary(healthCheck, (request) => Promise.resolve(this.#check(request.service)));
    handlers.stream(healthWatch, (stream) => ({
      onMessage: (request) => this.#watch(stream, request.service),
      onEnd() {},
      onClose: () => {
        this.#watchers.delete(stream);
      },
    }));
  }

  /** Tells all watchers NOT_SERVING and ends their streams: a watcher must not hold up a stop. */
  stop(): void {
    this.#isStopped = true;
    this.#look?.cancel();
    for (const [stream, told] of this.#watchers) {
      if (told !== notServing) stream.send({ status: notServing });
      stream.end();
    }
  }

  #check(service: string): HealthResponse {
    if (!this.#knows(service)) {
      throw new HighwaterError('UNKNOWN_SERVICE', `this server has no service ${service}`);
    }
    return { status: this.#status() };
  }

  #watch(stream: RpcStream<HealthResponse>, service: string): void {
    if (this.#watchers.has(stream)) {
      throw new HighwaterError('INVALID_REQUEST', 'a watch of health asks once');
    }
    this.#tell(stream, this.#knows(service) ? this.#status() : serviceUnknown);
    this.#lookLater();
  }

  #lookLater(): void {
    if (this.#isStopped || this.#watchers.size === 0) return;
    this.#look ??= this.#clock.after(lookMs, () => {
      this.#look = undefined;
      const status = this.#status();
      for (const [stream, told] of this.#watchers)
        if (told !== status && told !== serviceUnknown) this.#tell(stream, status);
      this.#lookLater();
    });
  }

  #tell(stream: RpcStream<HealthResponse>, status: number): void {
    this.#watchers.set(stream, status);
    stream.send({ status });
  }

  #status(): number {
    return !this.#isStopped && this.#isReady() ? serving : notServing;
  }

  #knows(service: string): boolean {
    return service === '' || this.#handlers.services().includes(service);
  }
}
