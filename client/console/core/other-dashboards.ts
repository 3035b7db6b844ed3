/**
 * Where the other nodes serve the same page, as far as this browser can reach them. A node tells the address
 * on which it listens: on loopback, in a container or behind a proxy that is not where the browser finds it.
 */
import type { NodeRow } from '../../../proto/console/messages.ts';
import type { ClusterState } from './cluster-state.ts';

export interface OtherDashboards {
  readonly links: readonly { readonly id: number; readonly url: string }[];
  /** The browser reached the present node where that says it is, so it will reach the others. */
  readonly areSure: boolean;
}

/** Those that were heard when the page last heard anything; `host` is where the page itself came from. */
export function otherDashboards({ nodes, node }: ClusterState, host: string): OtherDashboards {
  const own = nodes.find(({ id }) => id === node);
  const ownHost = own === undefined ? '' : reachable(own);
  const others = nodes.filter(
    (one) =>
      one.id !== node &&
      one.http !== '' &&
      (one.heardMs ?? 1e9) < 2_000 &&
      // Loopback of another machine.
      reachable(one) !== ownHost,
  );
  return {
    links: others.map((one) => ({ id: one.id, url: `${schemeOf(one)}${reachable(one)}` })),
    areSure: host.replace(/^localhost:/, '127.0.0.1:') === ownHost,
  };
}

/** A node that speaks HTTPS says so before its address. */
function schemeOf({ http }: NodeRow): string {
  return http.startsWith('https://') ? 'https://' : 'http://';
}

/** A node that listens everywhere is found where its clients find it. */
function reachable({ http: told, address }: NodeRow): string {
  const http = told.replace('https://', '');
  const port = http.slice(http.lastIndexOf(':'));
  const isEverywhere = http.startsWith('0.0.0.0:') || http.startsWith('[::]:');
  return isEverywhere ? address.slice(0, address.lastIndexOf(':')) + port : http;
}
