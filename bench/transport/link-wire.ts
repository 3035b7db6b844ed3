/**
 * Code shared by both ends of the peer link benchmark. The receiver requests a burst of equally
 * sized messages, and the sender streams them.
 */

import { createLinkEndpoint } from '../../proto/link/link-endpoint.ts';
import { createTcpNetwork } from '../../proto/link/node/tcp-network.ts';
import { clusterId, incarnationId, nodeId, storageId } from '../../proto/model/ids.ts';
import type { LinkEndpoint } from '../../proto/runtime/link.ts';
import { silentLogger } from '../../proto/runtime/logger.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../proto/runtime/node/node-random.ts';
import { randomPayloads } from '../harness/payload.ts';

/** Bytes of the small encoded header of each message. */
export const messageHeaderBytes = 24;
/** Bytes per write, and the backlog at which the sender waits for the kernel. */
export const batchBytes = 1024 * 1024;

export interface Burst {
  readonly messageBytes: number;
  readonly count: number;
}

const burstRequestBytes = 8;

export function encodeBurst(burst: Burst): Buffer {
  const bytes = Buffer.alloc(burstRequestBytes);
  bytes.writeUInt32BE(burst.messageBytes, 0);
  bytes.writeUInt32BE(burst.count, 4);
  return bytes;
}

export function decodeBurst(bytes: Buffer): Burst {
  return { messageBytes: bytes.readUInt32BE(0), count: bytes.readUInt32BE(4) };
}

/** Returns a lookup that rotates through 16 MiB of random payloads per size. */
export function createPayloads(): (messageBytes: number, index: number) => Buffer {
  const bySize = new Map<number, readonly Buffer[]>();
  return (messageBytes, index) => {
    let payloads = bySize.get(messageBytes);
    if (payloads === undefined) {
      payloads = randomPayloads(Math.ceil((16 * 1024 * 1024) / messageBytes), messageBytes);
      bySize.set(messageBytes, payloads);
    }
    const payload = payloads[index % payloads.length];
    if (payload === undefined) throw new Error('payload index is out of range');
    return payload;
  };
}

export function createBenchEndpoint(node: number): LinkEndpoint {
  const id = `b0000000-0000-4000-8000-00000000000${node}`;
  return createLinkEndpoint({
    identity: {
      clusterId: clusterId('b0000000-0000-4000-8000-000000000000'),
      nodeId: nodeId(node),
      storageId: storageId(id),
      incarnationId: incarnationId(id),
      featureMin: 1,
      featureMax: 1,
    },
    network: createTcpNetwork({ clock: nodeClock, logger: silentLogger }),
    clock: nodeClock,
    random: nodeRandom,
    logger: silentLogger,
  });
}
