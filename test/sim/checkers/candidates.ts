/**
 * S2: whoever the controllers may elect without asking anybody else has stored everything that was ever
 * below a watermark: the members of the in-sync set and those that are eligible outside it.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import type { ReplicaChange, ReplicaChecker, SeenReplica } from '../cluster/replica-watch.ts';
import { Violation } from '../world.ts';
import { Losses } from './losses.ts';
import type { CommittedPartitions } from './maximal-isr.ts';

/** The latest process of a replica, and whether it is the one that the controllers trust. */
export interface KnownReplicas {
  latest(place: string, node: NodeId): SeenReplica | undefined;
  isRegistered(replica: SeenReplica): boolean;
}

export class Candidates implements ReplicaChecker {
  readonly #partitions: CommittedPartitions;
  readonly #replicas: KnownReplicas;
  readonly #losses: Losses;
  /** By place: the highest watermark so far. */
  readonly #watermarks = new Map<string, number>();

  constructor(partitions: CommittedPartitions, replicas: KnownReplicas, losses = new Losses()) {
    this.#partitions = partitions;
    this.#replicas = replicas;
    this.#losses = losses;
    losses.onLoss((place, from) => {
      this.#watermarks.set(place, Math.min(from, this.#watermarks.get(place) ?? 0));
    });
  }

  changed({ replica, earlier }: ReplicaChange): void {
    const { place } = replica;
    const known = this.#watermarks.get(place) ?? 0;
    // A process that makes a replica anew has deleted the log, and nobody suspects it for that.
    const isMadeAnew = earlier?.start === replica.start;
    const watermark = Math.max(known, this.#losses.kept(replica, replica.watermark));
    if (watermark === known && !isMadeAnew) return;
    this.#watermarks.set(place, watermark);
    const committed = this.#partitions(place);
    // The round that a recovered quorum begins with asks everybody: its sets are known to be outdated.
    if (committed === undefined || committed.roundPurpose === 'operator') return;
    if (this.#losses.isImpending(place, committed.uncleanEpoch)) return;
    for (const member of [...committed.isr, ...committed.elr]) {
      if (committed.unconfirmed?.includes(member) === true) continue;
      const candidate = this.#replicas.latest(place, member);
      if (candidate === undefined) continue;
      const { stored } = candidate.driver.state.log;
      if (stored >= watermark || !this.#replicas.isRegistered(candidate)) continue;
      throw new Violation(
        'candidates',
        `node ${member} may be elected for ${place} with ${stored} of ${watermark} committed records`,
      );
    }
  }
}
