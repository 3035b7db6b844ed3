/** The attack interface and a raw TCP sender. */
import { connect } from 'node:net';
import type { ClusterId } from '../../../../proto/model/ids.ts';
import type { FuzzRandom } from '../random.ts';

/** The node's ports, and the IDs that a well-informed attacker could know. */
export interface TargetNode {
  readonly grpcPort: number;
  readonly peerPort: number;
  readonly httpPort: number;
  readonly clusterId: ClusterId;
  readonly nodeId: number;
}

/** Runs one attack. All its connections are closed by the time it resolves. */
export type Attack = (target: TargetNode, random: FuzzRandom) => Promise<void>;

/** Long enough to get a response, but shorter than the node's idle timeouts. */
const connectionLifetimeMs = 300;

/** Sends `chunks` on a new connection and resolves when either side closes it. */
export function sendRaw(port: number, chunks: readonly Uint8Array[]): Promise<void> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1', () => {
      for (const piece of chunks) socket.write(piece);
    });
    const timer = setTimeout(() => socket.destroy(), connectionLifetimeMs);
    socket.on('error', () => {});
    socket.on('close', () => {
      clearTimeout(timer);
      resolve();
    });
    socket.resume();
  });
}
