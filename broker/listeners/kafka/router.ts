/** The contract between a Kafka connection and the handlers of the individual APIs. */
import type { KafkaApi, RequestOf, ResponseOf } from '../../../proto/kafka/schema.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { RequestContext } from '../../api/request.ts';
import type { SaslSession } from './sasl-session.ts';

export interface Releasable {
  release(): void;
}

/** A client's connection. To keep state per connection, use this object as a `WeakMap` key. */
export interface KafkaPeer {
  /** The client's IP address. */
  readonly host: string;
  /** On the scale of `clock.now()`. */
  readonly openedAtMs: number;
  /** Aborts when the connection closes. */
  readonly closed: AbortSignal;
  readonly sasl: SaslSession;
  /**
   * Releases pooled buffers once the socket has written the current request's response, and never
   * if the connection closes first. Not for pipelined requests.
   */
  releaseAfterResponse(buffers: readonly Releasable[]): void;
  /** Starts no more requests, and closes the connection once those in flight have responded. */
  end(): void;
  /** Closes the connection, drops its unsent responses and logs `reason`. */
  close(reason: string): void;
}

export interface KafkaContext extends RequestContext {
  readonly version: number;
  /** Empty if the client sent none. */
  readonly clientId: string;
  readonly peer: KafkaPeer;
}

export interface KafkaHandler<Api extends KafkaApi> {
  /** Serves a request. Returning undefined sends no response, as `acks=0` requires. */
  handle(
    context: KafkaContext,
    request: RequestOf<Api>,
  ): ResponseOf<Api> | undefined | Promise<ResponseOf<Api> | undefined>;
  /**
   * Builds the response for a request whose handler threw. Kafka has no generic error response, and
   * an omitted error code means success, so this must mark every item of the request as failed.
   */
  fail(
    error: HighwaterError,
    request: RequestOf<Api>,
    context: KafkaContext,
  ): ResponseOf<Api> | undefined;
  /** The time until the context's deadline. The default is 30 s. */
  timeoutMs?(request: RequestOf<Api>): number;
  /** Also serves unauthenticated clients. The handler must not call the broker API for them. */
  readonly isPublic?: boolean;
  /** Lets a request finish that may itself end its caller's session, such as the change of a password. */
  readonly outlivesCredentials?: boolean;
  /** Offers fewer versions than the API's table describes. */
  readonly maxVersion?: number;
  /**
   * Lets a request start while earlier pipelined requests are in flight. Other requests run alone
   * on their connection, as in Kafka. A pipelined request is not retained while it waits: `fail`
   * covers only synchronous exceptions, and a rejection closes the connection. Its handler must
   * enforce its own timeout, because its signal aborts only when the connection closes.
   */
  readonly isPipelined?: boolean;
  /**
   * Promises that nothing listens to the context's signal after the response. The connection's next
   * request can then reuse the signal, which is expensive to create.
   */
  readonly releasesSignal?: boolean;
}

export interface Route {
  readonly api: KafkaApi;
  /** Names the API in logs and metrics. */
  readonly label: string;
  readonly minVersion: number;
  readonly maxVersion: number;
  readonly handler: KafkaHandler<KafkaApi>;
}

/** The APIs that a broker serves. Only those registered here are advertised to clients. */
export class KafkaRouter {
  readonly #routes = new Map<number, Route>();

  register<Api extends KafkaApi>(api: Api, handler: KafkaHandler<NoInfer<Api>>): void {
    invariant(!this.#routes.has(api.key), `${api.name} has only one handler`);
    const [minVersion, latest] = api.versions;
    const maxVersion = handler.maxVersion ?? latest;
    this.#routes.set(api.key, { api, label: `Kafka/${api.name}`, minVersion, maxVersion, handler });
  }

  find(apiKey: number): Route | undefined {
    return this.#routes.get(apiKey);
  }

  get routes(): Route[] {
    return [...this.#routes.values()];
  }
}
