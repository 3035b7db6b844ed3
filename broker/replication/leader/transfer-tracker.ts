/**
 * Turns the successor named in the metadata into one leadership transfer in the core. The same
 * metadata is applied repeatedly, and must not restart a transfer that has timed out.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import type { LeaderEpoch } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { waitsToLead } from '../core/roles.ts';
import type { Replica } from '../replica.ts';
import type { Assignment } from '../replica-status.ts';
import type { ReplicationStreams } from '../replication-streams.ts';

/**
 * How long a leader blocks appends for its successor. It is shorter than the controller's timeout,
 * so that a transfer that cannot finish costs clients little. It has room for the three round trips of
 * 300 ms that reporting to the controller and two commits take. A distant successor extends it (see
 * `slowSuccessorMs`).
 */
const transferTimeoutMs = 1_000;

type Node = { readonly clock: Clock; readonly streams: ReplicationStreams };

export class TransferTracker {
  #stopWaiting: (() => void) | undefined;
  #current: { readonly successor: NodeId; readonly leaderEpoch: LeaderEpoch } | undefined;

  /**
   * Starts or cancels a transfer to match the metadata.
   *
   * The transfer starts only once the successor is reachable from this node, since it might
   * otherwise lead without followers. Until then appends continue, and the controller eventually
   * withdraws the transfer. The check is skipped if the successor will be the only replica.
   */
  update(replica: Replica, assignment: Assignment, node: Node): void {
    const { role } = replica.state;
    const { successor, replicas, removing } = assignment;
    this.#stopWaiting?.();
    // A replica elected during a truncation starts to lead later, without any new metadata.
    this.#stopWaiting = waitsToLead(replica.state)
      ? replica.reader.onceChanged(() => this.update(replica, assignment, node))
      : undefined;
    const current = this.#current;
    if (role.kind !== 'leader' || successor === undefined) {
      this.#current = undefined;
      if (current !== undefined) replica.step({ kind: 'transfer-cancelled' });
      return;
    }
    const leaderEpoch = role.epoch;
    if (current?.successor === successor && current.leaderEpoch === leaderEpoch) return;
    const transfer = { successor, leaderEpoch };
    this.#current = transfer;
    const begin = (): void => {
      if (this.#current !== transfer) return;
      replica.step({
        kind: 'transfer',
        successor,
        deadlineMs: node.clock.now() + transferTimeoutMs,
      });
    };
    const needsFollowers = replicas.some((id) => id !== successor && !removing.includes(id));
    if (needsFollowers) node.streams.whenReachable(successor, begin);
    else begin();
  }
}
