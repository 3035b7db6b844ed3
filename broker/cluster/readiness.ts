/**
 * Whether a node is ready to serve, and if not, why. `/readyz`, the gRPC health service, the
 * metrics and the web console all read it from here, so that they always agree.
 */

import { emptyImage } from '../../proto/metadata/image.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import type { ClusterIdCheck } from './cluster-id-check.ts';
import {
  BrokerVote,
  type ControllerProgress,
  type MissingVote,
  missingControllerVote,
  type VotingNode,
} from './core/readiness.ts';
import type { MetadataSource } from './metadata-source.ts';

interface StartedNode extends VotingNode {
  readonly broker: { readonly metadata: MetadataSource; readiness(): string[] } | undefined;
  readonly controller:
    | {
        readonly progress: ControllerProgress;
        readonly forks: { readonly problem: string | undefined };
        readiness(): string[];
      }
    | undefined;
  readonly clusterIdCheck: ClusterIdCheck;
  readonly logger: Logger;
}

export class NodeReadiness {
  readonly #directory: Pick<DataDirectory, 'identity'>;
  #node: StartedNode | undefined;
  /** Set once the broker has caught up with the metadata. */
  #brokerVote: BrokerVote | undefined;

  /** Until the roles have started, the data directory shows how far start-up has got. */
  constructor(directory: Pick<DataDirectory, 'identity'>) {
    this.#directory = directory;
  }

  /** Why the node is not ready. Empty if it is. */
  get reasons(): readonly string[] {
    if (this.#node === undefined)
      return [
        this.#directory.identity === undefined ? 'waiting to join a cluster' : 'opening the logs',
      ];
    const { broker, controller, clusterIdCheck } = this.#node;
    const { mismatch } = clusterIdCheck;
    if (mismatch !== undefined) return [mismatch];
    const vote = broker && this.#missingVote();
    const reasons = [
      ...((broker ?? controller)?.readiness() ?? []),
      ...(vote ? [vote.reason] : []),
    ];
    // A node that is still starting would wait for the halted controllers for ever.
    const fork = controller?.forks.problem;
    return fork === undefined || reasons.length === 0 ? reasons : [fork];
  }

  get isReady(): boolean {
    return this.reasons.length === 0;
  }

  /** The reason that names a command, if the node needs one to get its vote. */
  get voteRepair(): string | undefined {
    const vote = this.#missingVote();
    return vote?.needsRepair === true ? vote.reason : undefined;
  }

  /** Reports the readiness of the node's roles from now on. */
  follow(node: StartedNode): void {
    this.#node = node;
    const { broker, controller } = node;
    let { voters } = emptyImage;
    broker?.metadata.watch(() => {
      if (broker.metadata.image.voters === voters) return;
      voters = broker.metadata.image.voters;
      const before = this.voteRepair;
      this.#brokerVote ??= new BrokerVote(node, controller?.progress);
      this.#brokerVote.onVoters(voters);
      if (before === undefined) this.#logVoteRepair();
    });
    this.#logVoteRepair();
  }

  #missingVote(): MissingVote | undefined {
    if (this.#node === undefined) return undefined;
    const { nodeId, broker, controller } = this.#node;
    if (broker !== undefined) return this.#brokerVote?.missing(controller?.progress);
    return controller && missingControllerVote(nodeId, controller.progress);
  }

  #logVoteRepair(): void {
    const reason = this.voteRepair;
    if (reason !== undefined)
      this.#node?.logger.warn('vote-missing', `The node is not ready, because it has ${reason}.`);
  }
}
