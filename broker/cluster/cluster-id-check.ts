/**
 * Whether the data directory is of the cluster that the setting `quorum` means. The directory cannot say: the sole
 * voter of another cluster elects itself, and serves. So the nodes that the setting names are asked.
 *
 * Invariants: (1) only answers to this node's own dials count, so nobody makes it unready by dialling it; (2) it
 * takes a majority, so that one node with a wrong directory casts no doubt on the others; (3) who was found to be
 * of this cluster is never counted against it: the address of a removed voter may go to another cluster.
 */
import { noCluster } from '../../proto/link/hello.ts';
import type { ClusterId, NodeId } from '../../proto/model/ids.ts';
import type { LinkEndpoint, PeerAddress, PeerIdentity } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';

export interface NamedPeersOptions {
  readonly nodeId: NodeId;
  readonly endpoint: LinkEndpoint;
  readonly quorum: readonly PeerAddress[];
  readonly logger: Logger;
}

/** Asks from its beginning on, until the endpoint is closed or too few are in doubt to be a majority. */
export class NamedPeers {
  readonly #options: NamedPeersOptions;
  /** Those not found to be of this cluster, with the other one that they have answered with. */
  readonly #doubted = new Map<NodeId, ClusterId | undefined>();

  constructor(options: NamedPeersOptions) {
    this.#options = options;
    const { nodeId, endpoint, quorum } = options;
    endpoint.watch({ onUp() {}, onDown() {}, onOtherCluster: (peer) => this.#heard(peer) });
    const others = quorum.filter((one) => one.nodeId !== nodeId);
    for (const peer of others) this.#doubted.set(peer.nodeId, undefined);
    for (const peer of others) this.#ask(peer);
  }

  /** Why this node is not to be taken for ready, whatever its roles say. */
  get fault(): string | undefined {
    const others = [...this.#doubted].filter(([, cluster]) => cluster !== undefined);
    if (!this.#isMajority(others.length)) return undefined;
    const told = others.map(([node, cluster]) => `node ${node} is of ${cluster}`).join(', ');
    return `the data directory is of another cluster than most nodes of the setting quorum: ${told}`;
  }

  #isMajority(count: number): boolean {
    return 2 * count > this.#options.quorum.length;
  }

  /** The hello says it all. The link paces the dials; a peer without a cluster closes it when it has found one. */
  #ask(to: PeerAddress): void {
    // A voter that was removed and is gone would be dialled, and warned of, for ever.
    if (!this.#isMajority(this.#doubted.size)) return;
    const stream = this.#options.endpoint.open(to, 'control', {
      onOpen: ({ clusterId }) => {
        if (clusterId === noCluster) return;
        this.#doubted.delete(to.nodeId);
        stream.close();
      },
      onFrame: (_header, payload) => stream.consumed(payload.length),
      onClose: (reason) => {
        if (reason !== 'local' && this.#doubted.has(to.nodeId)) this.#ask(to);
      },
    });
  }

  #heard({ nodeId, clusterId }: PeerIdentity): void {
    if (!this.#doubted.has(nodeId)) return;
    const before = this.fault;
    this.#doubted.set(nodeId, clusterId);
    const reason = this.fault;
    if (before !== undefined || reason === undefined) return;
    this.#options.logger.error(
      'directory-of-other-cluster',
      'This node is not ready: stop it, and see to the settings data and quorum.',
      { reason },
    );
  }
}
