import type { HighwaterError } from '../../../proto/model/errors.ts';
import { RateLimitedLogger } from '../../../proto/runtime/rate-limited-logger.ts';
import type {
  ByteSocket,
  PortResources,
  SocketHandlers,
  SocketProtocol,
} from '../../../proto/runtime/socket.ts';
import { KafkaConnection } from './connection.ts';
import type { DispatcherOptions } from './dispatcher.ts';
import { LargeRequests } from './large-requests.ts';

/** Serves Kafka's protocol on the client port, and tracks its connections. */
export class KafkaListener implements SocketProtocol {
  readonly #options: DispatcherOptions;
  readonly #logger: RateLimitedLogger;
  readonly #connections = new Set<KafkaConnection>();
  readonly #largeRequests: LargeRequests;
  #onLastClosed: (() => void) | undefined;

  constructor(options: DispatcherOptions) {
    this.#options = options;
    this.#largeRequests = new LargeRequests(options.clock);
    options.admission.traffic.largeRequestBytes = () => this.#largeRequests.usage();
    this.#logger = new RateLimitedLogger(options.logger, options.clock, { windowMs: 10_000 });
  }

  accept(socket: ByteSocket, resources: PortResources): SocketHandlers {
    const { traffic } = this.#options.admission;
    const connection = new KafkaConnection(socket, {
      ...this.#options,
      ...resources,
      largeRequests: this.#largeRequests,
      onClosed: (error) => {
        this.#connections.delete(connection);
        traffic.kafkaConnections--;
        if (error !== undefined) this.#reportDisconnect(socket.remote, error);
        if (this.#connections.size === 0) this.#onLastClosed?.();
      },
    });
    this.#connections.add(connection);
    traffic.kafkaConnections++;
    return connection;
  }

  async stop(graceMs: number): Promise<void> {
    for (const connection of this.#connections) connection.end();
    if (this.#connections.size === 0) return;
    const timer = this.#options.clock.after(graceMs, () => {
      for (const connection of this.#connections) connection.close('the broker is shutting down');
    });
    await new Promise<void>((resolve) => {
      this.#onLastClosed = resolve;
    });
    timer.cancel();
  }

  /** Kafka's protocol cannot tell a client why it was disconnected, so the log must. */
  #reportDisconnect(remote: string, { code, message }: HighwaterError): void {
    const { kafkaDisconnects } = this.#options.admission.traffic;
    kafkaDisconnects.set(code, (kafkaDisconnects.get(code) ?? 0) + 1);
    const fields = { remote, reason: code, detail: message };
    this.#logger.warn(
      'kafka-connection-closed',
      "Closed a Kafka client's connection.",
      fields,
      code,
    );
  }
}
