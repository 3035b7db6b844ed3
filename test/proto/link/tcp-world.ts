/** Links over real sockets on the loopback interface. */
import { createLinkEndpoint } from '../../../proto/link/link-endpoint.ts';
import { createTcpNetwork, type LinkCredentials } from '../../../proto/link/node/tcp-network.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { type LinkWorld, type LogLine, recordingLogger, testIdentity } from './link-world.ts';

/** Shorter than the test runner's timeout, so that the failure points at the condition. */
const timeoutMs = 15_000;

export function createTcpWorld(credentials?: (node: number) => LinkCredentials): LinkWorld {
  const closing: (() => Promise<void>)[] = [];
  return {
    node: async (number, options = {}) => {
      const lines: LogLine[] = [];
      const identity = testIdentity(number, options.identity);
      const logger = recordingLogger(lines);
      const tls = credentials === undefined ? {} : { credentials: credentials(number) };
      const endpoint = createLinkEndpoint({
        identity,
        network: createTcpNetwork({ clock: nodeClock, logger, ...tls }),
        clock: nodeClock,
        random: new SeededRandom(number),
        logger,
        timings: options.timings ?? {},
        configuredPeers: options.configuredPeers ?? [],
      });
      closing.push(() => endpoint.close());
      const host = '127.0.0.1';
      const port = await endpoint.listen(host, 0);
      return { endpoint, identity, lines, address: { nodeId: identity.nodeId, host, port } };
    },
    unusedAddress: (number) => ({ nodeId: nodeId(number), host: '127.0.0.1', port: 1 }),
    until,
    settle: async () => {
      for (let tick = 0; tick < 200; tick++) await nextTick();
    },
    close: async () => {
      await Promise.all(closing.map((close) => close()));
    },
  };
}

/** Runs the event loop until the predicate holds. */
export async function until(predicate: () => boolean): Promise<void> {
  const start = performance.now();
  while (!predicate()) {
    if (performance.now() - start > timeoutMs)
      throw new Error(`condition not met within ${timeoutMs} ms`);
    await nextTick();
  }
}

function nextTick(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}
