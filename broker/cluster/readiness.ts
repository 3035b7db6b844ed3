/**
 * Whether a node is ready to serve, and if not, why. `/readyz`, the gRPC health service, the
 * metrics and the web console all read it from here, so that they always agree.
 */

import type { DataDirectory } from '../storage/data-directory.ts';
import type { ClusterIdCheck } from './cluster-id-check.ts';

export class NodeReadiness {
  #reasons: () => readonly string[];

  /** Until the roles have started, the data directory shows how far start-up has got. */
  constructor(directory: Pick<DataDirectory, 'identity'>) {
    this.#reasons = () => [
      directory.identity === undefined ? 'waiting to join a cluster' : 'opening the logs',
    ];
  }

  /** Why the node is not ready. Empty if it is. */
  get reasons(): readonly string[] {
    return this.#reasons();
  }

  get isReady(): boolean {
    return this.reasons.length === 0;
  }

  /** Reports the role's readiness from now on, unless the node is in the wrong cluster. */
  delegateTo(role: { readiness(): readonly string[] } | undefined, check: ClusterIdCheck): void {
    this.#reasons = () => {
      const { mismatch } = check;
      return mismatch === undefined ? (role?.readiness() ?? []) : [mismatch];
    };
  }
}
