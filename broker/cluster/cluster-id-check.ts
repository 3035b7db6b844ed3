/**
 * Detects a data directory that belongs to a different cluster than the nodes in `--quorum`. The
 * directory alone cannot reveal this: the sole voter of another cluster elects itself and serves.
 *
 * Invariants:
 * 1. Only outgoing connections count, so a peer cannot make this node unready by connecting to it.
 * 2. A majority must disagree, so one node with the wrong directory does not affect the others.
 * 3. A peer once seen in this cluster never counts against it, because the address of a removed
 *    voter may be reused by another cluster.
 */
import { noCluster } from '../../proto/link/hello.ts';
import type { ClusterId, NodeId } from '../../proto/model/ids.ts';
import type { LinkEndpoint, PeerAddress, PeerIdentity } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';

export interface ClusterIdCheckOptions {
  readonly nodeId: NodeId;
  readonly endpoint: LinkEndpoint;
  readonly quorum: readonly PeerAddress[];
  readonly logger: Logger;
}

/** Probes the voters until the endpoint closes or the unconfirmed ones are a minority. */
export class ClusterIdCheck {
  readonly #options: ClusterIdCheckOptions;
  /** Voters not yet seen in this cluster, with the foreign cluster ID they reported, if any. */
  readonly #unconfirmed = new Map<NodeId, ClusterId | undefined>();

  constructor(options: ClusterIdCheckOptions) {
    this.#options = options;
    const { nodeId, endpoint, quorum } = options;
    endpoint.watch({
      onUp() {},
      onDown() {},
      onOtherCluster: (peer) => this.#onOtherCluster(peer),
    });
    const others = quorum.filter((voter) => voter.nodeId !== nodeId);
    for (const peer of others) this.#unconfirmed.set(peer.nodeId, undefined);
    for (const peer of others) this.#probe(peer);
  }

  /** Describes the mismatch, if there is one. The node must then report itself as not ready. */
  get mismatch(): string | undefined {
    const others = [...this.#unconfirmed].filter(([, cluster]) => cluster !== undefined);
    if (!this.#isMajority(others.length)) return undefined;
    const details = others
      .map(([node, cluster]) => `node ${node} is in cluster ${cluster}`)
      .join(', ');
    return `the data directory belongs to a different cluster than most configured voters: ${details}`;
  }

  #isMajority(count: number): boolean {
    return 2 * count > this.#options.quorum.length;
  }

  /**
   * Opens a stream just for its handshake, which carries the cluster ID. The link layer backs off
   * between dials. An unformatted peer closes the link once it has a cluster, and is probed again.
   */
  #probe(to: PeerAddress): void {
    // Without this, a permanently removed voter would be dialled and warned about forever.
    if (!this.#isMajority(this.#unconfirmed.size)) return;
    const stream = this.#options.endpoint.open(to, 'control', {
      onOpen: ({ clusterId }) => {
        if (clusterId === noCluster) return;
        this.#unconfirmed.delete(to.nodeId);
        stream.close();
      },
      onFrame: (_header, payload) => stream.consumed(payload.length),
      onClose: (reason) => {
        if (reason !== 'local' && this.#unconfirmed.has(to.nodeId)) this.#probe(to);
      },
    });
  }

  #onOtherCluster({ nodeId, clusterId }: PeerIdentity): void {
    if (!this.#unconfirmed.has(nodeId)) return;
    const before = this.mismatch;
    this.#unconfirmed.set(nodeId, clusterId);
    const reason = this.mismatch;
    if (before !== undefined || reason === undefined) return;
    this.#options.logger.error(
      'directory-of-other-cluster',
      'The data directory belongs to a different cluster than the configured voters. Stop the node and check --data and --quorum.',
      { reason },
    );
  }
}
