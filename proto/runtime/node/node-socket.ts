import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import type { ByteSocket, SocketHandlers } from '../socket.ts';
import { formatRemoteAddress, formatSubject } from './tls.ts';

/** Wraps a connected TCP or TLS socket, and starts reading into the handlers that `open` returns. */
export function attachSocket<Handlers extends SocketHandlers>(
  socket: Socket,
  open: (socket: ByteSocket) => Handlers,
): Handlers {
  const isVerified = socket instanceof TLSSocket && socket.authorized;
  const uncork = (): void => socket.uncork();
  const handlers = open({
    remote: formatRemoteAddress(socket),
    certificateSubject: isVerified ? formatSubject(socket.getPeerCertificate()) : undefined,
    write(chunks, onWritten) {
      // Responses that complete together, as after a flush, share one system call.
      if (socket.writableCorked === 0) {
        socket.cork();
        process.nextTick(uncork);
      }
      const onDone = (error?: Error | null): void => {
        if (!error) onWritten();
      };
      chunks.forEach((chunk, index) => {
        socket.write(chunk, index === chunks.length - 1 ? onDone : undefined);
      });
    },
    setPaused: (isPaused) => void (isPaused ? socket.pause() : socket.resume()),
    close: () => void socket.destroy(),
  });
  socket.on('data', (chunk: Buffer) => handlers.onBytes(chunk));
  socket.on('error', () => socket.destroy());
  socket.once('close', () => handlers.onClose());
  socket.resume();
  return handlers;
}
