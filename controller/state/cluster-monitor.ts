/**
 * Drives the decisions that need no request: fencing brokers whose sessions expire, completing
 * partition elections, and moving leadership off departing brokers and back to preferred replicas.
 *
 * Brokers report to every controller, so standbys also track sessions and election reports. Only
 * the active controller acts on them. Time during which this process was stalled does not count
 * against a broker's session (rule failure-detection).
 */
import type { PartitionElectionReport } from '../../proto/generated/highwater/peer/v1/control.ts';
import { deltaBetween } from '../../proto/metadata/delta.ts';
import type { BrokerImage, MetadataImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { IncarnationId, NodeId } from '../../proto/model/ids.ts';
import type { BrokerEpoch } from '../../proto/model/offset.ts';
import { type Clock, DeadlineTimer } from '../../proto/runtime/clock.ts';
import type {
  LinkEndpoint,
  PeerAddress,
  PeerIdentity,
  RoundTrips,
} from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { type DegradationOptions, observeBrokers } from './core/brokers/degradation.ts';
import { hasEnded } from './core/brokers/registration.ts';
import {
  advanceSessionClock,
  type DiskReport,
  msUntilNextExpiry,
  recordDisconnect,
  recordDisk,
  recordFailedProbe,
  recordRefusal,
  renewSession,
} from './core/brokers/sessions.ts';
import {
  decideElections,
  dueElections,
  recordReports,
  scheduleEvaluation,
} from './core/elections/election-tracker.ts';
import { setDiskFull } from './core/elections/transfer-tracker.ts';
import {
  createMaintenanceState,
  decideMaintenance,
  defaultMaintenanceOptions,
  isMaintenanceDue,
  type MaintenanceState,
  trackImage,
} from './core/maintenance.ts';
import type { Decision, DecisionQueue } from './decision-queue.ts';
import type {
  AppliedChange,
  MetadataStateMachine,
  MetadataWatcher,
} from './metadata-state-machine.ts';

export interface ClusterMonitorOptions {
  readonly stateMachine: MetadataStateMachine;
  readonly queue: DecisionQueue;
  readonly isActive: () => boolean;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly sessionMs: number;
  readonly degradation?: DegradationOptions;
  /**
   * Overrides the number of partitions that one metadata change releases from a broker being
   * fenced.
   */
  readonly fenceBatchSize?: number | undefined;
  /** Called periodically while this controller is active. */
  readonly onActiveTimer?: () => void;
  readonly roundTrips: Pick<RoundTrips, 'to'>;
  /** Dials a broker whose connection broke. */
  readonly probe: (broker: BrokerImage) => Promise<ProbeResult>;
}

type PeerProcess = Pick<PeerIdentity, 'nodeId' | 'incarnationId'>;

/**
 * The timer interval as a fraction of the session timeout. Broken connections do not wait for it.
 */
const timerFraction = 0.1;
const maxTimerMs = 200;

export class ClusterMonitor implements MetadataWatcher {
  readonly maintenance: MaintenanceState;
  readonly #options: ClusterMonitorOptions;
  readonly #timerMs: number;
  #image: MetadataImage;
  #sessionClockAdvancedAtMs: number;
  /** Prevents concurrent maintenance runs. */
  #isDeciding = false;
  #queuedElections: Decision<undefined> | undefined;
  readonly #timer: DeadlineTimer;
  #isClosed = false;

  constructor(options: ClusterMonitorOptions) {
    this.#options = options;
    this.#image = options.stateMachine.image;
    this.#sessionClockAdvancedAtMs = options.clock.now();
    this.#timer = new DeadlineTimer(options.clock, () => this.#onTimer());
    const { sessionMs, fenceBatchSize = defaultMaintenanceOptions.fenceBatchSize } = options;
    this.#timerMs = Math.min(maxTimerMs, timerFraction * sessionMs);
    this.maintenance = createMaintenanceState({
      ...defaultMaintenanceOptions,
      sessionMs,
      fenceBatchSize,
      roundTripMs: (node) => options.roundTrips.to(node) ?? 0,
      degradation: options.degradation ?? defaultMaintenanceOptions.degradation,
    });
    options.stateMachine.watch(this);
  }

  start(): void {
    this.#armTimer();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
  }

  /** Runs overdue work now: the previous controller may have died along with a partition leader. */
  onActive(): void {
    this.#runMaintenance();
  }

  /**
   * Renews a broker's session. Only the registered epoch counts: a bogus higher epoch would outrank
   * later registrations and make their sessions expire. Only heartbeats supply `disk`.
   */
  recordContact(nodeId: NodeId, brokerEpoch: BrokerEpoch, disk?: DiskReport): void {
    if (this.#image.brokers.get(nodeId)?.brokerEpoch !== brokerEpoch) return;
    // Advance the session clock first, or the session would be renewed as of the last check.
    this.#advanceSessionClock();
    renewSession(this.maintenance.sessions, nodeId, brokerEpoch);
    if (disk === undefined) return;
    recordDisk(this.maintenance.sessions, nodeId, disk);
    setDiskFull(this.maintenance.transfers, nodeId, disk.diskFull);
  }

  /**
   * Probes a registered broker whose connection closed. Other processes with the same node ID, such
   * as an earlier or rejected incarnation, are ignored.
   *
   * @param isSilent The link was closed for inactivity, which by itself does not shorten the
   * session.
   */
  onLinkDown({ nodeId, incarnationId }: PeerProcess, isSilent = false): void {
    const broker = this.#image.brokers.get(nodeId);
    if (broker?.incarnationId !== incarnationId || hasEnded(broker)) return;
    if (this.#isClosed) return;
    this.#advanceSessionClock();
    if (!isSilent)
      recordDisconnect(this.maintenance.sessions, nodeId, this.#options.roundTrips.to(nodeId));
    this.#armTimer();
    void this.#options.probe(broker).then((result) => this.#onProbeResult(broker, result));
  }

  #onProbeResult({ nodeId, brokerEpoch }: BrokerImage, result: ProbeResult): void {
    if (this.#image.brokers.get(nodeId)?.brokerEpoch !== brokerEpoch) return;
    if (result === 'alive') return this.recordContact(nodeId, brokerEpoch);
    const { sessions } = this.maintenance;
    if (result === 'unknown') {
      this.#advanceSessionClock();
      return recordFailedProbe(sessions, nodeId, this.#options.roundTrips.to(nodeId));
    }
    recordRefusal(sessions, nodeId);
    if (this.#options.isActive()) this.#runMaintenance();
  }

  /** Records a broker's election reports, and commits any elections that they decide. */
  onElectionReports(
    from: { readonly nodeId: NodeId; readonly brokerEpoch: BrokerEpoch },
    reports: readonly PartitionElectionReport[],
  ): void {
    const { elections } = this.maintenance;
    const touched = recordReports(elections, this.#image, from, reports);
    if (touched.length === 0 || !this.#options.isActive()) return;
    const { clock } = this.#options;
    for (const election of touched) scheduleEvaluation(elections, election, clock.now());
    // One decision serves all the reports that arrive while it is queued.
    if (this.#queuedElections !== undefined) return;
    const decision: Decision<undefined> = (image) => {
      this.#queuedElections = undefined;
      return decideElections(elections, image, dueElections(elections, clock.now()), clock.now());
    };
    this.#queuedElections = decision;
    void this.#decide(decision);
  }

  onChange({ image }: AppliedChange): void {
    this.#onImage(image);
  }

  onRestored(image: MetadataImage): void {
    this.#onImage(image);
  }

  #onImage(image: MetadataImage): void {
    trackImage(this.maintenance, deltaBetween(this.#image, image), this.#options.clock.now());
    this.#image = image;
    this.#observeBrokers();
    if (this.#options.isActive()) this.#runMaintenance();
  }

  #armTimer(): void {
    if (this.#isClosed) return;
    const expiresInMs = msUntilNextExpiry(this.maintenance.sessions, this.#image);
    const waitMs = expiresInMs >= 0 ? Math.min(this.#timerMs, expiresInMs + 1) : this.#timerMs;
    this.#timer.arm(this.#options.clock.now() + waitMs);
  }

  #observeBrokers(): void {
    this.#advanceSessionClock();
    observeBrokers(this.maintenance.degradation, this.maintenance.sessions, this.#image);
  }

  #onTimer(): void {
    this.#observeBrokers();
    if (this.#options.isActive()) {
      this.#options.onActiveTimer?.();
      this.#runMaintenance();
    }
    this.#armTimer();
  }

  /** Advances by at most two timer intervals, so that a stall of this process does not expire sessions. */
  #advanceSessionClock(): void {
    const nowMs = this.#options.clock.now();
    advanceSessionClock(
      this.maintenance.sessions,
      Math.min(nowMs - this.#sessionClockAdvancedAtMs, 2 * this.#timerMs),
    );
    this.#sessionClockAdvancedAtMs = nowMs;
  }

  /** Makes maintenance decisions until none is due. */
  #runMaintenance(): void {
    const { clock } = this.#options;
    if (this.#isDeciding || !isMaintenanceDue(this.maintenance, this.#image, clock.now())) return;
    this.#isDeciding = true;
    const run = async (): Promise<void> => {
      let isDue = true;
      while (isDue && !this.#isClosed) {
        isDue = await this.#decide((image) =>
          decideMaintenance(this.maintenance, image, clock.now()),
        );
      }
      this.#isDeciding = false;
    };
    void run();
  }

  /** Returns true if the decision committed a change. */
  async #decide(decision: Decision<unknown>): Promise<boolean> {
    let hasFailed = false;
    try {
      const { isChange } = await this.#options.queue.decide(decision);
      return isChange;
    } catch (caught) {
      hasFailed = true;
      if (this.#queuedElections === decision) this.#queuedElections = undefined;
      const { code, message } = HighwaterError.from(caught);
      this.#options.logger.warn(
        'decision-not-committed',
        'Failed to commit a controller decision; it will be retried.',
        { code, message },
      );
      return false;
    } finally {
      // Wake up when an election is due, which may be before the next periodic check.
      const { nextDueMs } = this.maintenance.elections;
      // After a failure, an immediate retry would spin while the quorum rejects proposals.
      const wouldSpin = hasFailed && nextDueMs <= this.#options.clock.now();
      if (!this.#isClosed && !wouldSpin && nextDueMs < Infinity) this.#timer.arm(nextDueMs);
    }
  }
}

type ProbeResult = 'alive' | 'gone' | 'unknown';

/**
 * Dials a broker whose connection broke, to find out whether its process is still running. A
 * refused connection or a different incarnation proves that it is gone, well before its session
 * expires (rule failure-detection). A hung process yields `unknown` and is left to the session timeout.
 */
export function probeBroker(
  endpoint: LinkEndpoint,
  address: PeerAddress,
  incarnation: IncarnationId,
): Promise<ProbeResult> {
  return new Promise((resolve) => {
    const stream = endpoint.open(address, 'control', {
      onOpen: (peer) => {
        resolve(peer.incarnationId === incarnation ? 'alive' : 'gone');
        stream.close();
      },
      onFrame: () => undefined,
      onClose: (reason) => resolve(reason === 'refused' ? 'gone' : 'unknown'),
    });
  });
}
