/**
 * What a node waits for, from its first moment on. `/readyz`, the health service, the metrics and the dashboard all
 * ask here, so that none of them says otherwise.
 */

import type { NamedPeers } from '../cluster/cluster-id-check.ts';
import type { Readiness } from '../listeners/http/health.ts';
import type { DataDirectory } from '../storage/data-directory.ts';

export class NodeReadiness {
  #reasons: Readiness;

  /** The directory says what the node waits for until it has its roles. */
  constructor(directory: Pick<DataDirectory, 'identity'>) {
    this.#reasons = () => [
      directory.identity === undefined ? 'no cluster is found yet' : 'the logs are being opened',
    ];
  }

  /** Empty when it is ready. */
  get reasons(): readonly string[] {
    return this.#reasons();
  }

  get isReady(): boolean {
    return this.reasons.length === 0;
  }

  /** From here on the role says it, unless the directory is of another cluster than its peers. */
  follow(role: { readonly readiness: Readiness } | undefined, peers: NamedPeers): void {
    this.#reasons = () => {
      const { fault } = peers;
      return fault === undefined ? (role?.readiness() ?? []) : [fault];
    };
  }
}
