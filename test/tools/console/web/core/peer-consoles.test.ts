import { describe, expect, it } from 'vitest';
import type { NodeRow } from '../../../../../tools/console/messages.ts';
import { emptyState } from '../../../../../tools/console/web/core/cluster-state.ts';
import { findPeerConsoles } from '../../../../../tools/console/web/core/peer-consoles.ts';

/** Finds the other consoles for a page that node 1 served at `host`. */
function find(host: string, listenAddress: (id: number) => string) {
  const nodes = [1, 2, 3].map(
    (id): NodeRow => ({
      id,
      address: `10.0.0.${id}:9092`,
      rack: '',
      state: 'active',
      intent: 'serve',
      voter: 'voter',
      leaders: 0,
      replicas: 0,
      statsAgeMs: 100,
      http: listenAddress(id),
      stats: null,
    }),
  );
  const { links, areReachable } = findPeerConsoles({ ...emptyState(), node: 1, nodes }, host);
  return { areReachable, urls: links.map(({ url }) => url) };
}

describe('links to the web consoles of other nodes', () => {
  it('count as reachable if the page was loaded from the address its own node reports', () => {
    const urls = ['http://10.0.0.2:9094', 'http://10.0.0.3:9094'];
    expect(find('10.0.0.1:9094', (id) => `10.0.0.${id}:9094`)).toEqual({
      areReachable: true,
      urls,
    });
    expect(find('10.0.0.1:9094', () => '0.0.0.0:9094')).toEqual({ areReachable: true, urls });
    const local = (id: number): string => `127.0.0.1:909${id}`;
    expect(find('localhost:9091', local)).toMatchObject({ areReachable: true });
  });

  it('omit loopback addresses of other machines', () => {
    expect(find('127.0.0.1:9094', () => '127.0.0.1:9094').urls).toEqual([]);
  });

  it('do not count as reachable behind a tunnel, port mapping or proxy', () => {
    for (const host of ['localhost:8080', '127.0.0.1:9094', 'console.example.org'])
      expect(find(host, () => '0.0.0.0:9094').areReachable, host).toBe(false);
  });

  it('use https:// for consoles with TLS', () => {
    const urls = ['https://10.0.0.2:9094', 'https://10.0.0.3:9094'];
    expect(find('10.0.0.1:9094', () => 'https://0.0.0.0:9094')).toEqual({
      areReachable: true,
      urls,
    });
  });
});
