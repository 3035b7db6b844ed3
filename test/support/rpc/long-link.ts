/** A TCP relay that adds a round trip, and counts how many bytes one round trip carries. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { onTestFinished } from 'vitest';
import { Queue } from '../../../proto/model/primitives/queue.ts';

export interface LongLink {
  readonly port: number;
  /**
   * The most bytes that one connection sent within one round trip. A sender cannot exceed its
   * window in that time, however fast or slow the machine is.
   */
  readonly peakBytes: { up: number; down: number };
}

const roundTripMs = 200;

/** Listens on `port`, or any, until the test finishes. */
export async function longLink(target: number, port = 0): Promise<LongLink> {
  const peakBytes = { up: 0, down: 0 };
  const sockets: Socket[] = [];
  const forward = (from: Socket, to: Socket, direction: keyof typeof peakBytes): void => {
    const recent = new Queue<{ readonly atMs: number; readonly bytes: number }>();
    let bytes = 0;
    sockets.push(from);
    from.on('error', () => undefined).on('close', () => to.destroy());
    from.on('data', (chunk: Buffer) => {
      const atMs = performance.now();
      while ((recent.at(0)?.atMs ?? atMs) < atMs - roundTripMs) bytes -= recent.shift()?.bytes ?? 0;
      recent.push({ atMs, bytes: chunk.length });
      bytes += chunk.length;
      peakBytes[direction] = Math.max(peakBytes[direction], bytes);
      // Timers of one duration fire in order.
      setTimeout(() => to.write(chunk), roundTripMs / 2);
    });
  };
  const server = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ host: '127.0.0.1', port: target, noDelay: true });
    forward(client, upstream, 'up');
    forward(upstream, client, 'down');
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
  onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return { port: (server.address() as AddressInfo).port, peakBytes };
}
