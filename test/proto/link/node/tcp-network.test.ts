import dns from 'node:dns';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { createTcpNetwork } from '../../../../proto/link/node/tcp-network.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { describeLifecycle } from '../lifecycle-conformance.ts';
import { describeStreams } from '../stream-conformance.ts';
import { createTcpWorld } from '../tcp-world.ts';

describeStreams('TCP', () => createTcpWorld());
describeLifecycle('TCP', () => createTcpWorld());

afterEach(() => vi.restoreAllMocks());

const ipv4 = (address: string) => ({ address, family: 4 });

/** Dials an unused port and resolves with the close reason. */
function dial(network = createTcpNetwork({ clock: nodeClock, logger: silentLogger })) {
  return new Promise((resolve) => {
    network.dial(
      { nodeId: nodeId(2), host: 'peer.test', port: 1 },
      {
        onOpen() {},
        onBytes() {},
        onFilled() {},
        space: () => undefined,
        onClose: (reason, detail) => resolve({ reason, detail }),
      },
    );
  });
}

function resolveTo(...addresses: readonly string[]) {
  return vi.spyOn(dns.promises, 'lookup').mockResolvedValue(addresses.map(ipv4) as never);
}

describe('dialling a peer by host name', () => {
  it('shares one DNS lookup between concurrent dials', async () => {
    const resolver = resolveTo('127.0.0.1');
    const network = createTcpNetwork({ clock: nodeClock, logger: silentLogger });
    const results = await Promise.all([dial(network), dial(network)]);
    expect(results).toMatchObject([{ reason: 'refused' }, { reason: 'refused' }]);
    expect(resolver).toHaveBeenCalledOnce();
  });

  // Other platforms may not have 127.0.0.2.
  it.runIf(process.platform === 'linux')('reports refused if all addresses refuse', async () => {
    resolveTo('127.0.0.1', '127.0.0.2');
    expect(await dial()).toEqual({
      reason: 'refused',
      detail: 'connect ECONNREFUSED 127.0.0.1:1; connect ECONNREFUSED 127.0.0.2:1',
    });
  });

  it('reports unreachable, not refused, if any address is unreachable', async () => {
    // TCP cannot connect to a multicast address.
    resolveTo('127.0.0.1', '224.0.0.1');
    expect(await dial()).toMatchObject({ reason: 'unreachable' });
  });

  it('reports a DNS failure as unreachable', async () => {
    const failure = Object.assign(new Error('getaddrinfo EAI_FAIL peer.test'), {
      code: 'EAI_FAIL',
      syscall: 'getaddrinfo',
    });
    vi.spyOn(dns.promises, 'lookup').mockRejectedValue(failure);
    expect(await dial()).toEqual({ reason: 'unreachable', detail: failure.message });
  });
});
