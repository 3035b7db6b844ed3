/**
 * Carries messages from local replicas to the controllers: ISR proposals, resignations, leadership
 * transfers and election reports. Messages from one event-loop tick are batched, so a broker with
 * thousands of partitions sends a few requests, not thousands.
 *
 * An election report is repeated until the election is decided, because it may have reached a
 * controller that is no longer active (rule elections-compare-logs). Repeats skip a controller that has not yet
 * acknowledged earlier reports; with many elections, they alone could keep it from deciding any.
 */
import type {
  PartitionElectionReport,
  PartitionProposal,
} from '../../proto/generated/highwater/peer/v1/control.ts';
import { controlMethods } from '../../proto/link/methods.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import {
  type BrokerEpoch,
  type LeaderEpoch,
  leaderEpoch,
  offset,
} from '../../proto/model/offset.ts';
import { oncePerTick } from '../../proto/runtime/tick.ts';
import { epochAt } from '../storage/core/epoch-history.ts';
import type { IsrProposal, SendElectionReport } from './core/effects.ts';
import { proposalReason } from './core/proposals.ts';
import { LagMeter } from './lag-measurement.ts';
import {
  type ControllerChannelOptions,
  ProposalQueue,
  requestTimeoutMs,
} from './leader/proposal-queue.ts';
import type { Replica } from './replica.ts';

/** How long a proposal waits for the lag in bytes, which only goes into the event journal. */
const lagTimeoutMs = 50;
/** May be shorter than a round trip, because a repeat skips a controller that has yet to respond. */
const repeatIntervalMs = 250;
/** Also the most that are repeated at once. Thousands of elections take turns. */
const maxReportsPerRequest = 1_000;

export class ControllerChannel {
  readonly #options: ControllerChannelOptions;
  readonly #proposals: ProposalQueue;
  #newReports: PartitionElectionReport[] = [];
  #repeatedReports: PartitionElectionReport[] = [];
  /** The number of unacknowledged report requests for each controller. */
  readonly #inFlight = new Map<NodeId, number>();
  /** In the order in which their reports are repeated. */
  readonly #openElections = new Map<Replica, LeaderEpoch>();
  readonly #lagMeter: LagMeter;
  readonly #schedule: () => void;
  #isRepeatScheduled = false;
  /** How many reports a new active controller has yet to be sent. They do not wait for the interval. */
  #owedReports = 0;
  #isClosed = false;

  constructor(options: ControllerChannelOptions) {
    this.#options = options;
    this.#proposals = new ProposalQueue(options);
    this.#lagMeter = new LagMeter(options.clock, lagTimeoutMs);
    this.#schedule = oncePerTick(options.clock, () => this.#flush());
  }

  propose(replica: Replica, proposal: IsrProposal): void {
    const { leaderEpoch, partitionEpoch, isr, semiSync, semiSyncReplicas, offeredTo } = proposal;
    const { reason, details, removedAt } = proposalReason(replica.state, proposal);
    const base = baseProposal(replica, leaderEpoch);
    this.#lagMeter.measure(replica.log, removedAt, (measured) => {
      const bytes = Array.from(
        measured,
        ([node, sum]) => [`behindBytes.${node}`, `${sum}`] as const,
      );
      const wire: PartitionProposal = {
        ...base,
        reason,
        details: new Map([...details, ...bytes]),
        partitionEpoch,
        isr,
        semiSync: semiSync === 'keep' ? 'unspecified' : semiSync,
        semiSyncReplicas,
        offeredTo,
      };
      this.#proposals.add({ replica, wire, proposal: proposal.proposal });
    });
  }

  resign(replica: Replica, leaderEpoch: LeaderEpoch): void {
    this.#proposals.add({
      replica,
      wire: { ...baseProposal(replica, leaderEpoch), resigns: true },
    });
  }

  transferReady(replica: Replica, transferredTo: NodeId, leaderEpoch: LeaderEpoch): void {
    this.#proposals.add({
      replica,
      wire: { ...baseProposal(replica, leaderEpoch), transferredTo },
    });
  }

  /** Tells the controller that a leader's log is intact. The caller repeats it until it takes effect. */
  reportVerified(replica: Replica, leaderEpoch: LeaderEpoch): void {
    this.#proposals.add({
      replica,
      wire: { ...baseProposal(replica, leaderEpoch), isVerified: true },
    });
  }

  sendElectionReport(replica: Replica, report: SendElectionReport): void {
    const { leaderEpoch } = report;
    const { topicId, partition, log } = replica;
    // A proposal from before a repair may have put this replica in the ISR, which clears
    // `isSuspect` in the core. The damage marker stays until the log is really refilled.
    const suspect = report.isSuspect || log.integrity.isDamaged;
    const { verifiedEpoch, storedEnd } = log.integrity.isDamaged
      ? intactPosition(replica, report)
      : report;
    // Only unclean elections compare the epoch of the last record.
    const last = log.epochs.findLast(({ startOffset }) => startOffset < storedEnd);
    const isRepeated = this.#openElections.get(replica) === leaderEpoch;
    (isRepeated ? this.#repeatedReports : this.#newReports).push({
      topicId,
      partition,
      leaderEpoch,
      verifiedEpoch,
      storedEnd,
      lastEpoch: last?.epoch,
      lastEpochStart: last?.startOffset,
      logStart: log.logStartOffset,
      suspect,
      repairing: log.integrity.isRepairing || undefined,
    });
    this.#openElections.set(replica, leaderEpoch);
    this.#schedule();
    this.#scheduleRepeat();
  }

  /** Resends what only the previous active controller may have known. */
  activeChanged(): void {
    this.#owedReports = this.#openElections.size;
    this.#repeatReports();
    this.#proposals.activeChanged();
  }

  close(): void {
    this.#proposals.close();
    this.#isClosed = true;
  }

  #flush(): void {
    const [reports, repeated] = [this.#newReports, this.#repeatedReports];
    this.#newReports = [];
    this.#repeatedReports = [];
    const epoch = this.#options.brokerEpoch();
    if (this.#isClosed || epoch === undefined) return;
    // Standbys get the reports too, so that one taking over mid-election already has them.
    for (const controller of this.#options.links.nodeIds) {
      const isIdle = !this.#inFlight.has(controller);
      this.#sendReports(controller, epoch, isIdle ? [...reports, ...repeated] : reports);
    }
  }

  #sendReports(
    controller: NodeId,
    brokerEpoch: BrokerEpoch,
    all: readonly PartitionElectionReport[],
  ): void {
    const { nodeId, links } = this.#options;
    for (let i = 0; i < all.length; i += maxReportsPerRequest) {
      const reports = all.slice(i, i + maxReportsPerRequest);
      const message = { nodeId, brokerEpoch, reports };
      this.#inFlight.set(controller, (this.#inFlight.get(controller) ?? 0) + 1);
      // Failures are ignored because the reports are repeated anyway.
      links
        .call(controller, controlMethods.electionReports, message, requestTimeoutMs)
        .catch(() => undefined)
        .finally(() => this.#onReportsDone(controller));
    }
  }

  #onReportsDone(controller: NodeId): void {
    const remaining = (this.#inFlight.get(controller) ?? 0) - 1;
    if (remaining > 0) this.#inFlight.set(controller, remaining);
    else this.#inFlight.delete(controller);
    if (remaining <= 0 && this.#owedReports > 0 && controller === this.#options.activeController())
      this.#repeatReports();
  }

  #scheduleRepeat(): void {
    if (this.#isRepeatScheduled) return;
    this.#isRepeatScheduled = true;
    this.#options.clock.after(repeatIntervalMs, () => {
      this.#isRepeatScheduled = false;
      this.#repeatReports();
    });
  }

  #repeatReports(): void {
    let left = maxReportsPerRequest;
    for (const [replica, epoch] of [...this.#openElections]) {
      if (left === 0) break;
      this.#owedReports--;
      this.#openElections.delete(replica);
      const { metadata, role } = replica.state;
      const isOpen =
        metadata?.leader === undefined &&
        metadata?.leaderEpoch === epoch &&
        role.kind !== 'stopped';
      if (!isOpen || this.#isClosed) continue;
      left--;
      this.#openElections.set(replica, epoch);
      replica.step({ kind: 'repeat-election-report', leaderEpoch: epoch });
    }
    if (left === 0) this.#scheduleRepeat();
  }
}

function baseProposal(
  { topicId, partition, state }: Replica,
  leaderEpoch: LeaderEpoch,
): PartitionProposal {
  return {
    topicId,
    partition,
    leaderEpoch,
    partitionEpoch: state.metadata?.partitionEpoch ?? (0 as PartitionProposal['partitionEpoch']),
    isr: [],
    semiSync: 'unspecified',
    reason: '',
    details: new Map(),
    semiSyncReplicas: 0,
    resigns: false,
  };
}

type LogPosition = Pick<SendElectionReport, 'verifiedEpoch' | 'storedEnd'>;

/**
 * Limits a damaged replica's election report to the intact part of its log (rules elections-compare-logs
 * and replica-eligibility).
 */
function intactPosition(
  { log, intactEnd }: Replica,
  { verifiedEpoch, storedEnd }: LogPosition,
): LogPosition {
  const end = offset(Math.min(storedEnd, intactEnd));
  // An epoch whose start is lost is no longer verified, or this remnant would beat a longer log.
  const reached = epochAt(log.epochs, end) ?? leaderEpoch(0);
  return { verifiedEpoch: reached < verifiedEpoch ? reached : verifiedEpoch, storedEnd: end };
}
