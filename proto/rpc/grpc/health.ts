/**
 * The `grpc.health.v1` service, which reports the same readiness as `/readyz`. All services of a
 * server share one status.
 */
import { HighwaterError } from '../../model/errors.ts';
import type { Clock, Timer } from '../../runtime/clock.ts';
import type { RpcStream, StreamMethod, UnaryMethod } from '../../runtime/rpc.ts';
import type { HandlerTable } from '../call-acceptor.ts';
import { standardMethod } from './standard-methods.ts';

export const healthProtoFile = 'grpc/health/v1/health.proto';

// Values of HealthCheckResponse.ServingStatus.
const serving = 1;
const notServing = 2;
const serviceUnknown = 3;

/** Readiness has no change event, so it is polled while there are watchers. */
const pollIntervalMs = 250;

interface HealthRequest {
  readonly service: string;
}

interface HealthResponse {
  readonly status: number;
}

export const healthCheck: UnaryMethod<HealthRequest, HealthResponse> = {
  kind: 'unary',
  ...standardMethod(healthProtoFile, 'grpc.health.v1.Health', 'Check'),
};

export const healthWatch: StreamMethod<HealthRequest, HealthResponse> = {
  kind: 'stream',
  ...standardMethod(healthProtoFile, 'grpc.health.v1.Health', 'Watch'),
};

export class HealthService {
  readonly #handlers: HandlerTable;
  readonly #clock: Clock;
  readonly #isReady: () => boolean;
  /** The last status sent to each watcher. */
  readonly #watchers = new Map<RpcStream<HealthResponse>, number>();
  #pollTimer: Timer | undefined;
  #isStopped = false;

  constructor(handlers: HandlerTable, clock: Clock, isReady: () => boolean) {
    this.#handlers = handlers;
    this.#clock = clock;
    this.#isReady = isReady;
    handlers.unary(healthCheck, (request) => Promise.resolve(this.#check(request.service)));
    handlers.stream(healthWatch, (stream) => ({
      onMessage: (request) => this.#watch(stream, request.service),
      onEnd() {},
      onClose: () => {
        this.#watchers.delete(stream);
      },
    }));
  }

  /** Sends NOT_SERVING to all watchers and ends their streams, so they cannot delay shutdown. */
  stop(): void {
    this.#isStopped = true;
    this.#pollTimer?.cancel();
    for (const [stream, lastStatus] of this.#watchers) {
      if (lastStatus !== notServing) stream.send({ status: notServing });
      stream.end();
    }
  }

  #check(service: string): HealthResponse {
    if (!this.#hasService(service)) {
      throw new HighwaterError('UNKNOWN_SERVICE', `this server has no service named "${service}"`);
    }
    return { status: this.#status() };
  }

  #watch(stream: RpcStream<HealthResponse>, service: string): void {
    if (this.#watchers.has(stream)) {
      throw new HighwaterError(
        'INVALID_REQUEST',
        'Health.Watch accepts only one request per stream',
      );
    }
    this.#send(stream, this.#hasService(service) ? this.#status() : serviceUnknown);
    this.#schedulePoll();
  }

  #schedulePoll(): void {
    if (this.#isStopped || this.#watchers.size === 0) return;
    this.#pollTimer ??= this.#clock.after(pollIntervalMs, () => {
      this.#pollTimer = undefined;
      const status = this.#status();
      for (const [stream, lastStatus] of this.#watchers)
        if (lastStatus !== status && lastStatus !== serviceUnknown) this.#send(stream, status);
      this.#schedulePoll();
    });
  }

  #send(stream: RpcStream<HealthResponse>, status: number): void {
    this.#watchers.set(stream, status);
    stream.send({ status });
  }

  #status(): number {
    return !this.#isStopped && this.#isReady() ? serving : notServing;
  }

  #hasService(service: string): boolean {
    return service === '' || this.#handlers.services().includes(service);
  }
}
