/**
 * The proposals of a node's leaders on their way to the active controller, in the order in which they were made.
 *
 * Invariant: a controller has a bounded number of them before it. Thousands at once, as when brokers return to a lone
 * leader, become one change behind which heartbeats wait until leases end; and what is answered too late comes again.
 */
import type {
  PartitionProposal,
  ProposalAnswer as WireAnswer,
} from '../../proto/generated/highwater/peer/v1/control.ts';
import { controlMethods } from '../../proto/link/control-methods.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { BrokerEpoch } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { oncePerTick } from '../../proto/runtime/time-slicing.ts';
import type { ControllerLinks } from '../cluster/controller-links.ts';
import type { ProposalAnswer } from './core/inputs.ts';
import { takeNamedOnce } from './named-once.ts';
import type { PartitionDriver } from './partition-driver.ts';

export interface ConversationOptions {
  readonly nodeId: NodeId;
  readonly links: ControllerLinks;
  readonly clock: Clock;
  readonly activeController: () => NodeId | undefined;
  readonly brokerEpoch: () => BrokerEpoch | undefined;
}

export const answerTimeoutMs = 2_000;
/** Before a proposal whose call has failed counts as unanswered. */
const retryMs = 50;
/** Proposals in one message, which has to fit into 1 MiB: one that tells why 31 members go takes 2 KiB. */
const proposalsMax = 400;
/** One message is decided while the other is committed. */
export const underWayMax = 2 * proposalsMax;

interface PendingProposal {
  readonly driver: PartitionDriver;
  readonly wire: PartitionProposal;
  /** Absent for resignations and hand-overs, whose outcome arrives as metadata. */
  readonly proposal: number | undefined;
}

export class ProposalLine {
  readonly #options: ConversationOptions;
  readonly #waiting: PendingProposal[] = [];
  /** For each controller, since one that hangs is not to keep anything from the next. */
  readonly #underWay = new Map<NodeId, number>();
  readonly #schedule: () => void;
  #isClosed = false;

  constructor(options: ConversationOptions) {
    this.#options = options;
    this.#schedule = oncePerTick(options.clock, () => this.#flush());
  }

  add(pending: PendingProposal): void {
    this.#waiting.push(pending);
    this.#schedule();
  }

  /** What waits may have waited for hours: each replica says again what still holds. */
  activeChanged(): void {
    this.#settle(this.#waiting.splice(0), undefined);
  }

  close(): void {
    this.#isClosed = true;
  }

  #flush(): void {
    const at = this.#options.activeController();
    const epoch = this.#options.brokerEpoch();
    // Told that nobody has heard them, all replicas would ask again several times a second.
    if (this.#isClosed || at === undefined || epoch === undefined) return;
    const room = Math.min(proposalsMax, underWayMax - (this.#underWay.get(at) ?? 0));
    const { taken, left } = takeNamedOnce(this.#waiting.splice(0, room));
    if (taken.length === 0) return;
    this.#waiting.unshift(...left);
    this.#send(at, epoch, taken);
  }

  #send(at: NodeId, brokerEpoch: BrokerEpoch, proposals: readonly PendingProposal[]): void {
    const { nodeId, links, clock } = this.#options;
    const message = { nodeId, brokerEpoch, partitions: proposals.map(({ wire }) => wire) };
    const end = (answers: readonly WireAnswer[] | undefined): void => {
      this.#count(at, -proposals.length);
      this.#settle(proposals, answers);
    };
    this.#count(at, proposals.length);
    links.call(at, controlMethods.alterPartitions, message, answerTimeoutMs).then(
      (response) => end(response.partitions),
      () => clock.after(retryMs, () => end(undefined)),
    );
  }

  #count(at: NodeId, change: number): void {
    this.#underWay.set(at, (this.#underWay.get(at) ?? 0) + change);
    if (this.#waiting.length > 0) this.#schedule();
  }

  /** Tells each replica what became of its proposal; without an answer that is not known. */
  #settle(proposals: readonly PendingProposal[], answers: readonly WireAnswer[] | undefined): void {
    proposals.forEach((pending, index) => {
      const { driver, proposal } = pending;
      const answer = answerOf(pending.wire, answers?.[index]);
      const { leaderEpoch } = pending.wire;
      if (proposal !== undefined)
        driver.step({ kind: 'proposal-answered', leaderEpoch, proposal, answer });
      else if (answer.kind === 'unknown') this.#askAgain(pending);
    });
  }

  /** A resignation or a hand-over that is lost would leave the partition without a leader for ever. */
  #askAgain(pending: PendingProposal): void {
    const { driver, wire } = pending;
    const { metadata, role } = driver.state;
    if (metadata?.leaderEpoch !== wire.leaderEpoch || metadata.leader !== this.#options.nodeId)
      return;
    const isMoving = role.kind === 'leader' && role.handOver?.successor === wire.handedOverTo;
    if (wire.resigns ? role.kind === 'leader' : !isMoving) return;
    this.add(pending);
  }
}

/** Answers come in the order of the questions; one that names another partition is nobody's. */
function answerOf(asked: PartitionProposal, wire: WireAnswer | undefined): ProposalAnswer {
  if (wire?.topicId !== asked.topicId || wire.partition !== asked.partition)
    return { kind: 'unknown' };
  if (wire.code === 'OUTCOME_UNKNOWN' || wire.code === 'NOT_CONTROLLER') return { kind: 'unknown' };
  const { partitionEpoch, isr, semiSyncMembers, semiSyncReplicas } = wire;
  if (wire.code !== '') return { kind: 'rejected', partitionEpoch };
  return { kind: 'accepted', partitionEpoch, isr, semiSyncMembers, semiSyncReplicas };
}
