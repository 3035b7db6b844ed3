/**
 * Sends several frames in one write, so that the server ends a stream while Node is parsing them.
 * Prints the stream ID and code of the first reset. Runs as a child process because it may hang.
 */
import { connect } from 'node:net';
import { setImmediate as tick } from 'node:timers/promises';
import { GrpcServer } from '../../../../proto/rpc/grpc/server.ts';
import { chat, echo } from '../raw-methods.ts';
import { realClock } from './grpc-fixture.ts';
import { endHeaders, frameTypes, h2Frame, headerBlock, preface } from './raw-frames.ts';

const endStream = 0x1;
const emptyMessage = Buffer.alloc(5);
const shutWindows = h2Frame({ type: frameTypes.settings }, Buffer.of(0, 4, 0, 0, 0, 0));
const open = (stream: number, path: string, flags = 0) =>
  h2Frame({ type: frameTypes.headers, flags: endHeaders | flags, stream }, headerBlock(path));

// Closing the chat stream completes the echo call with a response over the memory limit.
const server = new GrpcServer({ clock: realClock, limits: { maxUnreadResponseBytes: 100 } });
const { promise: pendingResponse, resolve: respond } = Promise.withResolvers<Buffer>();
server.unary(echo, () => pendingResponse);
server.stream(chat, (stream) => ({
  onMessage: (message) => void stream.send(message),
  onClose: () => respond(Buffer.alloc(200)),
}));

const socket = connect(await server.listen('127.0.0.1', 0), '127.0.0.1');
socket.on('error', () => {});
let received = Buffer.alloc(0);
socket.on('data', (chunk: Buffer) => (received = Buffer.concat([received, chunk])));

/** The next frame of a type; those before it are dropped. */
async function next(type: number): Promise<Buffer> {
  for (;;) {
    const end = received.length < 9 ? Number.POSITIVE_INFINITY : 9 + received.readUIntBE(0, 3);
    if (end > received.length) await tick();
    else {
      const frame = received.subarray(0, end);
      received = received.subarray(end);
      if (frame[3] === type) return frame;
    }
  }
}

socket.write(
  Buffer.concat([
    preface,
    shutWindows,
    open(1, echo.path),
    h2Frame({ type: frameTypes.data, flags: endStream, stream: 1 }, emptyMessage),
    open(3, chat.path),
    h2Frame({ type: frameTypes.data, stream: 3 }, emptyMessage),
  ]),
);
await next(frameTypes.headers);

const crossing =
  process.argv[2] === 'reset'
    ? [
        h2Frame({ type: frameTypes.windowUpdate, stream: 3 }, Buffer.of(0, 0, 1, 0)),
        h2Frame({ type: frameTypes.rstStream, stream: 3 }, Buffer.of(0, 0, 0, 8)),
      ]
    : [h2Frame({ type: frameTypes.goaway }, Buffer.alloc(8)), open(5, chat.path, endStream)];
socket.write(Buffer.concat(crossing));
const reset = await next(frameTypes.rstStream);
console.log(reset.readUInt32BE(5), reset.readUInt32BE(9));
socket.destroy();
await server.stop(0);
