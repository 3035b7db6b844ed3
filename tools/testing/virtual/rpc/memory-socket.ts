/** Byte sockets on a simulated TCP connection. */

import { copyUnpooled } from '../../../../proto/model/primitives/buffer-retention.ts';
import type { ByteSocket, SocketHandlers } from '../../../../proto/runtime/socket.ts';
import type { ConnectionEnd } from './connection-end.ts';

/** One end. A write completes once the other end has read it, so pausing blocks the writer. */
export class MemorySocket implements ByteSocket {
  readonly remote: string;
  readonly certificateSubject = undefined;
  readonly #end: ConnectionEnd;
  readonly #unread: { readonly bytes: Buffer; readonly onRead: () => void }[] = [];
  #peer: MemorySocket = this;
  #handlers: SocketHandlers | undefined;
  #isPaused = false;

  constructor(end: ConnectionEnd, remote: string) {
    this.#end = end;
    this.remote = remote;
  }

  static join(a: MemorySocket, b: MemorySocket): void {
    a.#peer = b;
    b.#peer = a;
  }

  attach<Handlers extends SocketHandlers>(handlers: Handlers): Handlers {
    this.#handlers = handlers;
    this.#end.add({ lost: () => this.#end.clock.soon(() => handlers.onClose()) });
    return handlers;
  }

  write(chunks: readonly Uint8Array[], onWritten: () => void): boolean {
    const peer = this.#peer;
    const bytes = copyUnpooled(Buffer.concat(chunks));
    this.#end.send(() => {
      peer.#unread.push({ bytes, onRead: onWritten });
      peer.#deliver();
    }, bytes.length);
    return false;
  }

  setPaused(isPaused: boolean): void {
    if (this.#isPaused && !isPaused) this.#end.clock.soon(() => this.#deliver());
    this.#isPaused = isPaused;
  }

  close(): void {
    this.#end.close();
  }

  #deliver(): void {
    while (!this.#isPaused && this.#end.isOpen) {
      const packet = this.#unread.shift();
      if (packet === undefined) return;
      this.#end.send(packet.onRead);
      this.#handlers?.onBytes(packet.bytes);
    }
  }
}
