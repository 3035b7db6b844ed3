import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls, TLSSocket } from 'node:tls';
import { type Address, isIpAddress } from '../../model/network/host-port.ts';
import { totalLength } from '../../model/primitives/buffer-retention.ts';
import type { ByteSocket, SocketHandlers } from '../socket.ts';
import { formatRemoteAddress, formatSubject } from './tls.ts';

/** The size limit of a write without a callback. Reaching the high-water mark would cost an event-loop turn. */
const maxQuickBytes = 16_000;
const noBytes = new Uint8Array();

/** Wraps a connected TCP or TLS socket, and starts reading into the handlers that `open` returns. */
export function attachSocket<Handlers extends SocketHandlers>(
  socket: Socket,
  open: (socket: ByteSocket) => Handlers,
): Handlers {
  const isVerified = socket instanceof TLSSocket && socket.authorized;
  let isPaused = false;
  const handlers = open({
    remote: formatRemoteAddress(socket),
    certificateSubject: isVerified ? formatSubject(socket.getPeerCertificate()) : undefined,
    write: (chunks, onWritten) => writeChunks(socket, chunks, onWritten),
    setPaused(shouldPause) {
      if (shouldPause === isPaused) return;
      isPaused = shouldPause;
      if (isPaused) socket.pause();
      else socket.resume();
    },
    close: () => void socket.destroy(),
  });
  socket.on('data', (chunk: Buffer) => handlers.onBytes(chunk));
  socket.on('error', () => socket.destroy());
  socket.once('close', () => handlers.onClose());
  if (!isPaused) socket.resume();
  return handlers;
}

/** Writes the chunks with one system call. The result and `onWritten` are as in `ByteSocket.write`. */
export function writeChunks(
  socket: Socket,
  chunks: readonly Uint8Array[],
  onWritten: () => void,
): boolean {
  // The kernel nearly always takes such a write at once, and a callback would cost a turn of its own.
  const isQuick =
    totalLength(chunks) <= maxQuickBytes &&
    socket.writableLength === 0 &&
    !(socket instanceof TLSSocket);
  const onDone = (error?: Error | null): void => {
    if (!error) onWritten();
  };
  const last = chunks.length - 1;
  if (last > 0) socket.cork();
  for (let index = 0; index <= last; index++)
    socket.write(chunks[index] as Uint8Array, index === last && !isQuick ? onDone : undefined);
  if (last > 0) socket.uncork();
  if (!isQuick || !socket.writable) return false;
  if (socket.writableLength === 0) return true;
  socket.write(noBytes, onDone);
  return false;
}

interface DialOptions extends Address {
  readonly tls?: ConnectionOptions | undefined;
  /** Abandons the attempt. It has no effect on an established connection. */
  readonly signal?: AbortSignal;
}

/** Connects like `attachSocket`. Rejects with the error of the operating system or of TLS. */
export async function dialSocket<Handlers extends SocketHandlers>(
  { host, port, tls, signal }: DialOptions,
  open: (socket: ByteSocket) => Handlers,
): Promise<Handlers> {
  const name = isIpAddress(host) ? {} : { servername: host };
  const socket = tls ? connectTls({ host, port, ...name, ...tls }) : connect({ host, port });
  try {
    await once(socket.setNoDelay(), tls ? 'secureConnect' : 'connect', signal && { signal });
  } catch (caught) {
    socket.destroy();
    throw caught;
  }
  return attachSocket(socket, open);
}
