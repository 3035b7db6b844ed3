/** Control streams to and from this controller. */
import { ActiveNotice } from '../../proto/generated/highwater/peer/v1/control.ts';
import { PeerClient, type PeerClientOptions } from '../../proto/link/calls.ts';
import { controlNotices, type PeerMethod } from '../../proto/link/methods.ts';
import type { LinkRequests, LinkService } from '../../proto/link/requests.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { PeerAddress, PeerIdentity } from '../../proto/runtime/link.ts';
import { whenActive } from '../raft/leadership.ts';
import type { Quorum } from '../raft/quorum.ts';

/**
 * Tracks the nodes that have a control stream to this controller, and notifies them when it becomes
 * active, so that they need not wait for their next heartbeat. The notice does not grant a lease;
 * only heartbeat responses do.
 */
export class ConnectedNodes {
  readonly #self: NodeId;
  readonly #quorum: Quorum;
  readonly #streams = new Map<LinkRequests, NodeId>();

  constructor(self: NodeId, quorum: Quorum) {
    this.#self = self;
    this.#quorum = quorum;
    whenActive(quorum, () => {
      for (const caller of this.#streams.keys()) this.#notifyActive(caller);
    });
  }

  /**
   * Based on streams instead of sessions, since a restarted broker has no session until it
   * registers.
   */
  get nodeIds(): readonly NodeId[] {
    return [...new Set([this.#self, ...this.#streams.values()])];
  }

  /** Wraps `service` so that every accepted stream is tracked until it closes. */
  track(service: LinkService): (caller: LinkRequests, peer: PeerIdentity) => LinkService {
    return (caller, { nodeId }) => {
      this.#streams.set(caller, nodeId);
      if (this.#quorum.isActive) this.#notifyActive(caller);
      return { ...service, onClose: () => this.#streams.delete(caller) };
    };
  }

  #notifyActive(caller: LinkRequests): void {
    const { term } = this.#quorum.status;
    caller.notify(controlNotices.active, { header: Buffer.concat(ActiveNotice.encode({ term })) });
  }
}

/** Makes one call to another controller, on a stream that is closed afterwards. */
export function callController<Request, Response>(
  options: PeerClientOptions,
  { to, timeoutMs }: { readonly to: PeerAddress; readonly timeoutMs: number },
  method: PeerMethod<Request, Response>,
  message: Request,
): Promise<Response> {
  const peers = new PeerClient(options);
  return peers.call(to, method, message, timeoutMs).finally(() => peers.disconnect());
}
