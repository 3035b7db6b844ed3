/** Dials of a peer that has a host name. */
import dns from 'node:dns';
import { afterEach, expect, it, vi } from 'vitest';
import { createTcpNetwork } from '../../../../proto/link/node/tcp-network.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';

afterEach(() => vi.restoreAllMocks());

const four = (address: string) => ({ address, family: 4 });

/** Dials port 1, where nobody listens, and tells how that ended. */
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
  return vi.spyOn(dns.promises, 'lookup').mockResolvedValue(addresses.map(four) as never);
}

it('dials that come while the name is looked up wait for that lookup', async () => {
  const resolver = resolveTo('127.0.0.1');
  const network = createTcpNetwork({ clock: nodeClock, logger: silentLogger });
  const ends = await Promise.all([dial(network), dial(network)]);
  expect(ends).toMatchObject([{ reason: 'refused' }, { reason: 'refused' }]);
  expect(resolver).toHaveBeenCalledOnce();
});

// Elsewhere loopback may be one address.
it.runIf(process.platform === 'linux')('a name is refused if all its addresses are', async () => {
  resolveTo('127.0.0.1', '127.0.0.2');
  expect(await dial()).toEqual({
    reason: 'refused',
    detail: 'connect ECONNREFUSED 127.0.0.1:1; connect ECONNREFUSED 127.0.0.2:1',
  });
});

it('a peer is not taken for gone while one of its addresses cannot be reached', async () => {
  // TCP reaches no multicast address.
  resolveTo('127.0.0.1', '224.0.0.1');
  expect(await dial()).toMatchObject({ reason: 'unreachable' });
});

it('a resolver that fails in any way is no mismatch', async () => {
  const failure = Object.assign(new Error('getaddrinfo EAI_FAIL peer.test'), {
    code: 'EAI_FAIL',
    syscall: 'getaddrinfo',
  });
  vi.spyOn(dns.promises, 'lookup').mockRejectedValue(failure);
  expect(await dial()).toEqual({ reason: 'unreachable', detail: failure.message });
});
