/**
 * Drives automatic repair, whose decisions are in `core/repair/`. Every controller tracks how long
 * brokers have been down. While one is lost or a partition is displaced, the active controller runs
 * rounds: it asks the brokers for their replica sizes and free space, and then commits the repairs that fit.
 */
import type { MeasureDiskResponse } from '../../proto/generated/highwater/peer/v1/control.ts';
import { PeerClient, type PeerClientOptions } from '../../proto/link/calls.ts';
import { brokerMethods } from '../../proto/link/methods.ts';
import { deltaBetween } from '../../proto/metadata/delta.ts';
import { emptyImage, type MetadataImage } from '../../proto/metadata/image.ts';
import type { RepairStatus } from '../../proto/model/cluster/repair.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { beginActivity } from '../../proto/runtime/activity.ts';
import type { Timer } from '../../proto/runtime/clock.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { runSteps } from '../../proto/runtime/sliced-work.ts';
import type { EventJournal } from '../events/event-journal.ts';
import type { Quorum } from '../raft/quorum.ts';
import type { AvoidedBrokers } from './core/elections/successor.ts';
import { DiskBudget, type DiskReport } from './core/repair/disk-budget.ts';
import { decideRepairs, isRepairDue, surveyRepairs } from './core/repair/repair.ts';
import {
  announceRepairs,
  describeRepairs,
  type RepairProgress,
} from './core/repair/repair-status.ts';
import {
  advanceRepairClock,
  createRepairTracker,
  type RepairTracker,
  restartCounts,
  trackRepairs,
} from './core/repair/repair-tracker.ts';
import type { DecisionQueue } from './decision-queue.ts';
import type {
  AppliedChange,
  MetadataStateMachine,
  MetadataWatcher,
} from './metadata-state-machine.ts';

export interface RepairMonitorOptions extends PeerClientOptions {
  readonly afterMs: number;
  readonly quorum: Quorum;
  readonly stateMachine: MetadataStateMachine;
  readonly queue: DecisionQueue;
  readonly journal: EventJournal;
  readonly avoided: AvoidedBrokers;
}

const minTimerMs = 100;
const maxTimerMs = 1_000;
/** The timer intervals between rounds while everything is blocked, which can last for days. */
const blockedIntervals = 5;
/** One round trip, on the link that carries the broker's heartbeats or a new one. The next round retries. */
const measureTimeoutMs = 2_000;

export class RepairMonitor implements MetadataWatcher {
  readonly #options: RepairMonitorOptions;
  readonly #tracker: RepairTracker;
  readonly #peers: PeerClient;
  readonly #timerMs: number;
  readonly #announced = new Map<NodeId, Set<string>>();
  #image = emptyImage;
  #progress: RepairProgress = new Map();
  #clockAdvancedAtMs: number;
  /** Infinity while a round is running. */
  #nextRoundMs = 0;
  #timer: Timer | undefined;

  constructor(options: RepairMonitorOptions) {
    this.#options = options;
    this.#tracker = createRepairTracker(options.afterMs);
    this.#peers = new PeerClient(options);
    this.#timerMs = Math.min(maxTimerMs, Math.max(minTimerMs, options.afterMs / 4));
    this.#clockAdvancedAtMs = options.clock.now();
    this.#onImage(options.stateMachine.image);
    options.stateMachine.watch(this);
  }

  start(): void {
    const { afterMs, clock } = this.#options;
    if (afterMs > 0) this.#timer = clock.after(this.#timerMs, () => this.#onTimer());
  }

  close(): void {
    this.#timer?.cancel();
    this.#peers.disconnect();
  }

  /** The state of repair of the replicas of each broker that is down. Empty on a standby. */
  describe(): RepairStatus[] {
    const { isActive } = this.#options.quorum;
    return isActive ? describeRepairs(this.#tracker, this.#image, this.#progress) : [];
  }

  onChange({ image }: AppliedChange): void {
    this.#onImage(image);
  }

  onRestored(image: MetadataImage): void {
    this.#onImage(image);
    restartCounts(this.#tracker);
  }

  #onImage(image: MetadataImage): void {
    // Advance first, or a broker would count as fenced since the last check.
    if (image.brokers !== this.#image.brokers) this.#advanceClock();
    trackRepairs(this.#tracker, deltaBetween(this.#image, image), image);
    this.#image = image;
  }

  /** Leaves out stalls of this process and time without a quorum, when no broker can return. */
  #advanceClock(): void {
    const { clock, quorum } = this.#options;
    const elapsedMs = Math.min(clock.now() - this.#clockAdvancedAtMs, 2 * this.#timerMs);
    this.#clockAdvancedAtMs = clock.now();
    if (quorum.status.leader !== undefined)
      advanceRepairClock(this.#tracker, this.#image, elapsedMs);
  }

  #onTimer(): void {
    const { quorum, clock } = this.#options;
    this.#advanceClock();
    if (!quorum.isActive || !isRepairDue(this.#tracker, this.#image)) this.#report(new Map());
    else if (clock.now() >= this.#nextRoundMs) void this.#runRound();
    this.start();
  }

  async #runRound(): Promise<void> {
    const { queue, avoided, clock, logger } = this.#options;
    this.#nextRoundMs = Infinity;
    let isBlocked = false;
    try {
      const disks = await this.#measureDisks(this.#image);
      const survey = await runSteps(
        schedulerOf(clock).background,
        surveyRepairs(this.#tracker, this.#image, disks, avoided),
      );
      // Use the clients' queue, because repairs must not delay heartbeats.
      const { response, isChange } = await queue.decideForClient((image) =>
        decideRepairs(this.#tracker, image, survey, avoided),
      );
      this.#report(response);
      isBlocked = !isChange && !this.#tracker.mayBeRepairing;
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      const text = 'Failed to commit a repair decision; the active controller will retry it.';
      logger.warn('decision-not-committed', text, { code, message });
    }
    this.#nextRoundMs = isBlocked ? clock.now() + blockedIntervals * this.#timerMs : 0;
  }

  #report(progress: RepairProgress): void {
    const { quorum, journal } = this.#options;
    this.#progress = progress;
    if (!quorum.isActive) return this.#announced.clear();
    const events = announceRepairs(this.#announced, this.#tracker, this.#image, progress);
    if (events.length > 0) journal.add(events, this.#image.revision);
  }

  /** Asks the active brokers about their disks. One that does not respond receives no replicas. */
  async #measureDisks(image: MetadataImage): Promise<DiskBudget> {
    const reports = new Map<NodeId, DiskReport>();
    const calls = image.brokers
      .values()
      .filter(({ state }) => state === 'active')
      .map(async ({ nodeId, peerHost: host, peerPort: port }) => {
        const to = { nodeId, host, port };
        const response = await this.#peers.call(
          to,
          brokerMethods.measureDisk,
          {},
          measureTimeoutMs,
        );
        reports.set(nodeId, toDiskReport(response));
      });
    await Promise.allSettled(calls);
    beginActivity('automatic-repair');
    return runSteps(schedulerOf(this.#options.clock).background, DiskBudget.create(image, reports));
  }
}

function toDiskReport({ spareBytes, logBytes, topics }: MeasureDiskResponse): DiskReport {
  const sizes = topics.map(
    ({ topicId, logs }) =>
      [topicId, new Map(logs.map(({ partition, sizeBytes }) => [partition, sizeBytes]))] as const,
  );
  return { spareBytes, logBytes, sizes: new Map(sizes) };
}
