/**
 * Queues the proposals of this broker's leaders and sends them to the active controller in order.
 *
 * The number in flight is limited. Thousands at once, as when brokers return to a lone leader,
 * would form one metadata change that delays heartbeats until leases expire, and the proposals that
 * timed out would all be sent again.
 */
import type {
  PartitionProposal,
  PartitionProposalResult as WireResult,
} from '../../../proto/generated/highwater/peer/v1/control.ts';
import { controlMethods, type PeerMethod } from '../../../proto/link/methods.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type { BrokerEpoch } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { oncePerTick } from '../../../proto/runtime/tick.ts';
import type { ProposalOutcome } from '../core/inputs.ts';
import type { Replica } from '../replica.ts';

/** The controllers of the cluster, and single calls to them. */
interface Controllers {
  readonly nodeIds: readonly NodeId[];
  call<Request, Response>(
    controller: NodeId,
    method: PeerMethod<Request, Response>,
    request: Request,
    timeoutMs: number,
  ): Promise<Response>;
}

export interface ControllerChannelOptions {
  readonly nodeId: NodeId;
  readonly links: Controllers;
  readonly clock: Clock;
  readonly activeController: () => NodeId | undefined;
  readonly brokerEpoch: () => BrokerEpoch | undefined;
}

/** A proposal takes up to three round trips. One that times out is sent again, so this only paces retries. */
export const requestTimeoutMs = 2_000;
/** The delay between a failed request and reporting its proposals' outcome as unknown. */
const retryMs = 50;
/** A request must fit in 1 MiB, and a proposal that removes 31 members takes 2 KiB. */
const maxProposalsPerRequest = 400;
/** Two requests, so that the controller can decide one while it commits the other. */
export const maxInFlightProposals = 2 * maxProposalsPerRequest;

interface PendingProposal {
  readonly replica: Replica;
  readonly wire: PartitionProposal;
  /** Undefined for resignations, transfers and verifications, whose outcome arrives as metadata. */
  readonly proposal?: number;
}

export class ProposalQueue {
  readonly #options: ControllerChannelOptions;
  readonly #queue: PendingProposal[] = [];
  /** Counted per controller, so that a hung controller does not block its successor. */
  readonly #inFlight = new Map<NodeId, number>();
  readonly #schedule: () => void;
  #isClosed = false;

  constructor(options: ControllerChannelOptions) {
    this.#options = options;
    this.#schedule = oncePerTick(options.clock, () => this.#flush());
  }

  add(pending: PendingProposal): void {
    this.#queue.push(pending);
    this.#schedule();
  }

  /** Queued proposals may be hours old, so return them. Each replica resends what still applies. */
  activeChanged(): void {
    this.#settle(this.#queue.splice(0), undefined);
  }

  close(): void {
    this.#isClosed = true;
  }

  #flush(): void {
    const controller = this.#options.activeController();
    const epoch = this.#options.brokerEpoch();
    // Keep the queue. Failing it would make every replica retry several times a second.
    if (this.#isClosed || controller === undefined || epoch === undefined) return;
    const capacity = Math.min(
      maxProposalsPerRequest,
      maxInFlightProposals - (this.#inFlight.get(controller) ?? 0),
    );
    const { taken, left } = takeOnePerReplica(this.#queue.splice(0, capacity));
    if (taken.length === 0) return;
    this.#queue.unshift(...left);
    this.#send(controller, epoch, taken);
  }

  #send(controller: NodeId, brokerEpoch: BrokerEpoch, proposals: readonly PendingProposal[]): void {
    const { nodeId, links, clock } = this.#options;
    const message = { nodeId, brokerEpoch, partitions: proposals.map(({ wire }) => wire) };
    const finish = (results: readonly WireResult[] | undefined): void => {
      this.#addInFlight(controller, -proposals.length);
      this.#settle(proposals, results);
    };
    this.#addInFlight(controller, proposals.length);
    links.call(controller, controlMethods.alterPartitions, message, requestTimeoutMs).then(
      (response) => finish(response.partitions),
      () => clock.after(retryMs, () => finish(undefined)),
    );
  }

  #addInFlight(controller: NodeId, change: number): void {
    this.#inFlight.set(controller, (this.#inFlight.get(controller) ?? 0) + change);
    if (this.#queue.length > 0) this.#schedule();
  }

  /** Delivers each proposal's outcome to its replica. Without a response, it is `unknown`. */
  #settle(proposals: readonly PendingProposal[], results: readonly WireResult[] | undefined): void {
    proposals.forEach((pending, index) => {
      const { replica, proposal } = pending;
      const response = toOutcome(pending.wire, results?.[index]);
      const { leaderEpoch } = pending.wire;
      if (proposal !== undefined)
        replica.step({ kind: 'proposal-resolved', leaderEpoch, proposal, response });
      else if (response.kind === 'unknown' && !pending.wire.isVerified)
        this.#retryIfCurrent(pending);
    });
  }

  /** Retries a resignation or transfer that still applies. If lost, it would never take effect. */
  #retryIfCurrent(pending: PendingProposal): void {
    const { replica, wire } = pending;
    const { metadata, role } = replica.state;
    if (metadata?.leaderEpoch !== wire.leaderEpoch || metadata.leader !== this.#options.nodeId)
      return;
    const isTransferring =
      role.kind === 'leader' && role.transfer?.successor === wire.transferredTo;
    if (wire.resigns ? role.kind === 'leader' : !isTransferring) return;
    this.add(pending);
  }
}

/**
 * Takes the first entry of each replica and leaves the rest, both in order. The controller checks a
 * whole request against one metadata image, so a request must not name a partition twice.
 */
export function takeOnePerReplica<Entry extends { readonly replica: object }>(
  entries: readonly Entry[],
): { readonly taken: Entry[]; readonly left: Entry[] } {
  const seen = new Set<object>();
  const taken: Entry[] = [];
  const left: Entry[] = [];
  for (const entry of entries) {
    (seen.has(entry.replica) ? left : taken).push(entry);
    seen.add(entry.replica);
  }
  return { taken, left };
}

/** Responses match requests by position. One that names another partition counts as unknown. */
function toOutcome(sent: PartitionProposal, wire: WireResult | undefined): ProposalOutcome {
  if (wire?.topicId !== sent.topicId || wire.partition !== sent.partition)
    return { kind: 'unknown' };
  if (wire.code === 'OUTCOME_UNKNOWN' || wire.code === 'NOT_CONTROLLER') return { kind: 'unknown' };
  const { partitionEpoch, isr, semiSyncMembers, semiSyncReplicas } = wire;
  if (wire.code !== '') return { kind: 'rejected', partitionEpoch };
  return { kind: 'accepted', partitionEpoch, isr, semiSyncMembers, semiSyncReplicas };
}
