/**
 * Those who speak to this controller. They are told that it has become the active one, so that they need not
 * find out by their next heartbeat. That grants nothing: leases come with answers to heartbeats alone.
 */
import { ActiveNotice } from '../proto/generated/highwater/peer/v1/control.ts';
import { controlNotices } from '../proto/link/control-methods.ts';
import type { LinkRequests, LinkService } from '../proto/link/requests.ts';
import type { NodeId } from '../proto/model/ids.ts';
import type { PeerIdentity } from '../proto/runtime/link.ts';
import type { Quorum } from './raft/driver.ts';
import { whenActive } from './when-active.ts';

export class ConnectedNodes {
  readonly #self: NodeId;
  readonly #quorum: Quorum;
  readonly #streams = new Map<LinkRequests, NodeId>();

  constructor(self: NodeId, quorum: Quorum) {
    this.#self = self;
    this.#quorum = quorum;
    whenActive(quorum, () => {
      for (const caller of this.#streams.keys()) this.#tell(caller);
    });
  }

  /** Who reaches this controller. Not by sessions: a broker that has restarted has none until it is registered. */
  get nodeIds(): readonly NodeId[] {
    return [...new Set([this.#self, ...this.#streams.values()])];
  }

  /** The service for each caller, who is told at once or from then on. */
  track(service: LinkService): (caller: LinkRequests, peer: PeerIdentity) => LinkService {
    return (caller, { nodeId }) => {
      this.#streams.set(caller, nodeId);
      if (this.#quorum.isActive) this.#tell(caller);
      return { ...service, onClose: () => this.#streams.delete(caller) };
    };
  }

  #tell(caller: LinkRequests): void {
    const { term } = this.#quorum.status;
    caller.notify(controlNotices.active, { header: Buffer.concat(ActiveNotice.encode({ term })) });
  }
}
