import type { ConnectionOptions } from 'node:tls';
import { parseAddress } from '../../proto/model/network/host-port.ts';
import { dialSocket } from '../../proto/runtime/node/node-socket.ts';
import { KafkaConnection } from '../../tools/lib/kafka-client/connection.ts';
import type { MemoryRpcHost } from '../../tools/testing/virtual/rpc/memory-rpc-network.ts';

/** A connection that sends Kafka requests exactly as given. Its `socket` takes malformed bytes. */
export class KafkaTestClient extends KafkaConnection {
  override clientId = 'test';
  #resolveClosed: (() => void) | undefined;
  readonly closed = new Promise<void>((resolve) => {
    this.#resolveClosed = resolve;
  });

  /** Connects to a real broker at `host:port`. */
  static connect(address: string, tls?: ConnectionOptions): Promise<KafkaTestClient> {
    return dialSocket({ ...parseAddress(address), tls }, (socket) => new KafkaTestClient(socket));
  }

  /** Connects to a simulated broker. */
  static dial(from: MemoryRpcHost, address: string): Promise<KafkaTestClient> {
    return from.dial(address, (socket) => new KafkaTestClient(socket));
  }

  override onClose(): void {
    super.onClose();
    this.#resolveClosed?.();
  }
}
