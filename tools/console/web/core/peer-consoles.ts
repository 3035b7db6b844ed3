/**
 * Finds the consoles of the other nodes. A node reports its listen address, which the browser may
 * be unable to reach if it is on loopback, in a container or behind a proxy.
 */
import type { NodeRow } from '../../messages.ts';
import type { ClusterState } from './cluster-state.ts';

export interface PeerConsoles {
  readonly links: readonly { readonly id: number; readonly url: string }[];
  /** Assumed if the browser reached the current node at the address that it reports. */
  readonly areReachable: boolean;
}

/** Lists the nodes that were live at the last update. `host` is the page's own `location.host`. */
export function findPeerConsoles({ nodes, node }: ClusterState, host: string): PeerConsoles {
  const current = nodes.find(({ id }) => id === node);
  const currentHost = current === undefined ? '' : consoleHost(current);
  const others = nodes.filter(
    (peer) =>
      peer.id !== node &&
      peer.http !== '' &&
      (peer.statsAgeMs ?? 1e9) < 2_000 &&
      // The same address as this node's must be another machine's loopback.
      consoleHost(peer) !== currentHost,
  );
  return {
    links: others.map((peer) => ({
      id: peer.id,
      url: `${consoleScheme(peer)}${consoleHost(peer)}`,
    })),
    areReachable: host.replace(/^localhost:/, '127.0.0.1:') === currentHost,
  };
}

/** Only HTTPS addresses are reported with a scheme. */
function consoleScheme({ http }: NodeRow): string {
  return http.startsWith('https://') ? 'https://' : 'http://';
}

/** Replaces a wildcard listen address with the host advertised to clients. */
function consoleHost({ http: reported, address }: NodeRow): string {
  const http = reported.replace('https://', '');
  const port = http.slice(http.lastIndexOf(':'));
  const isWildcard = http.startsWith('0.0.0.0:') || http.startsWith('[::]:');
  return isWildcard ? address.slice(0, address.lastIndexOf(':')) + port : http;
}
