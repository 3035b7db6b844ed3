/**
 * The planned move that the metadata asks a leader for, told to its core once: metadata is applied
 * again and again while a move is under way, and a move that was given up is not begun anew by that.
 */
import type { PartitionState as CommittedState } from '../../proto/metadata/records.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { LeaderEpoch } from '../../proto/model/offset.ts';
import type { Input } from './core/inputs.ts';
import { waitsToLead } from './core/roles.ts';
import type { PartitionState } from './core/state.ts';
import type { ReplicaNode } from './replica-node.ts';

/**
 * How long a leader holds appends back for a successor. Shorter than the controller's patience, so that
 * a move that cannot be finished costs clients little.
 */
const handOverMs = 1_000;

/** The successor that is asked for, and who is to hold the partition. */
export type PlacedPartition = Pick<CommittedState, 'successor' | 'replicas' | 'removing'>;

/** The replica that is asked. */
interface Mover {
  readonly state: PartitionState;
  step(input: Input): void;
  onceChanged(callback: () => void): () => void;
}

export class AskedMove {
  #stopWaiting: (() => void) | undefined;
  #asked: { readonly successor: NodeId; readonly leaderEpoch: LeaderEpoch } | undefined;

  /**
   * Tells the core of the successor that the metadata names, or that it names none any more. This node will
   * follow the successor: one that does not answer it would lead without followers. Of such a one the core
   * hears nothing and goes on appending, until the controller takes the move back. Who is to hold the partition
   * alone needs no followers.
   */
  follow(
    replica: Mover,
    placed: PlacedPartition,
    host: Pick<ReplicaNode, 'clock' | 'streams'>,
  ): void {
    const { role } = replica.state;
    const { successor, replicas, removing } = placed;
    this.#stopWaiting?.();
    // It begins to lead when its cut ends, and no metadata comes with that.
    this.#stopWaiting = waitsToLead(replica.state)
      ? replica.onceChanged(() => this.follow(replica, placed, host))
      : undefined;
    const asked = this.#asked;
    if (role.kind !== 'leader' || successor === undefined) {
      this.#asked = undefined;
      if (asked !== undefined) replica.step({ kind: 'hand-over-cancelled' });
      return;
    }
    const leaderEpoch = role.epoch;
    if (asked?.successor === successor && asked.leaderEpoch === leaderEpoch) return;
    const move = { successor, leaderEpoch };
    this.#asked = move;
    const begin = (): void => {
      if (this.#asked !== move) return;
      replica.step({ kind: 'hand-over', successor, deadlineMs: host.clock.now() + handOverMs });
    };
    const isFollowed = replicas.some((node) => node !== successor && !removing.includes(node));
    if (isFollowed) host.streams.onceReached(successor, begin);
    else begin();
  }
}
