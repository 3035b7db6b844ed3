/**
 * The server resets one stream while the connection has data to write, and the client reacts by
 * cancelling another. Prints both error codes. Runs as a child process because it may hang.
 */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { GrpcConnector } from '../../../../proto/rpc/grpc/connector.ts';
import { chat } from '../raw-methods.ts';
import { text } from '../rpc-fixture.ts';
import { StreamProbe } from '../stream-probe.ts';
import { realClock } from './grpc-fixture.ts';
import { frameTypes, h2Frame } from './raw-frames.ts';

const server = createServer({ noDelay: true }).listen(0, '127.0.0.1');
await once(server, 'listening');
const { port } = server.address() as AddressInfo;
const channel = new GrpcConnector({ clock: realClock }).connect(`127.0.0.1:${port}`, 'test');
const [resetProbe, otherProbe] = [new StreamProbe(), new StreamProbe()];
const reset = channel.stream(chat, resetProbe);
const other = channel.stream(chat, otherProbe);
const sent = [reset, other].map(
  (stream) => new Promise<void>((resolve) => stream.send(text('first'), resolve)),
);
void resetProbe.closed.then(() => other.cancel());

const [socket] = (await once(server, 'connection')) as [Socket];
socket.on('error', () => {}).resume();
socket.write(h2Frame({ type: frameTypes.settings }, Buffer.alloc(0)));
await Promise.all(sent);

// From an immediate, so that the reset is read before the message is written.
setImmediate(() => {
  socket.write(h2Frame({ type: frameTypes.rstStream, stream: 1 }, Buffer.alloc(4)));
  other.send(text('second'));
});
const errors = await Promise.all([resetProbe.closed, otherProbe.closed]);
console.log(errors.map((error) => error?.code).join(' '));
await channel.close();
socket.destroy();
server.close();
