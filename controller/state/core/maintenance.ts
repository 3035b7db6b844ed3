/**
 * The active controller's background decisions, in priority order: fence expired brokers, complete
 * elections, time out transfers, degrade and drain brokers, remove brokers and rebalance leaders.
 *
 * The cluster monitor calls {@link decideMaintenance} periodically and after each commit, until
 * nothing is left to do. Standbys only keep the state up to date, so that they can take over.
 */
import type { ImageDelta } from '../../../proto/metadata/delta.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import {
  createDegradationTracker,
  type DegradationOptions,
  type DegradationTracker,
  decideDegradations,
} from './brokers/degradation.ts';
import { createFences, type FencesState, fence } from './brokers/fencing.ts';
import { decideRemovals } from './brokers/intents.ts';
import { createSessions, expiredSessions, type SessionsState } from './brokers/sessions.ts';
import { type Decided, decided } from './decision.ts';
import {
  createElectionTracker,
  decideElections,
  dueElections,
  type ElectionTracker,
  isFullEvaluationDue,
  trackElections,
} from './elections/election-tracker.ts';
import {
  createTransferTracker,
  nextBackoffEndMs,
  type TransferTracker,
  trackTransfers,
} from './elections/transfer-tracker.ts';
import {
  decideDrains,
  decideLeaderRebalance,
  decideTransferTimeouts,
  shedsLeadership,
} from './elections/transfers.ts';
import { decideInternalReplicas } from './reassignment.ts';

export interface MaintenanceOptions {
  readonly sessionMs: number;
  /**
   * How long a broker has to make contact again after its connection breaks, besides round trips.
   * It is short because a proxy in front of a dead broker accepts connections instead of refusing them.
   */
  readonly reconnectGraceMs: number;
  /** How long an election with enough reports waits for better ones, besides round trips. */
  readonly graceMs: number;
  readonly roundTripMs: (node: NodeId) => number;
  /** The maximum number of partitions per change when fencing a broker. */
  readonly fenceBatchSize: number;
  readonly degradation: DegradationOptions;
  /** Limits the partitions that refuse writes at once. Distant nodes may need a longer `shutdown-ms`. */
  readonly maxTransfers: number;
  /** Has room for six round trips of 300 ms. Four suffice once the two brokers have a link. */
  readonly transferTimeoutMs: number;
  readonly maxReassignments: number;
  /** How often to restore preferred leaders and grow internal topics. */
  readonly rebalanceIntervalMs: number;
}

/** A controller's in-memory state. It is rebuilt after a restart. */
export interface MaintenanceState {
  readonly options: MaintenanceOptions;
  readonly sessions: SessionsState;
  readonly fences: FencesState;
  readonly degradation: DegradationTracker;
  readonly elections: ElectionTracker;
  readonly transfers: TransferTracker;
  lastRebalanceMs: number;
  /** The last image for which drains and removals had nothing to do. */
  idleImage: MetadataImage | undefined;
  /** When a transfer backoff expires, which can create work without a new image. */
  idleUntilMs: number;
}

export const defaultMaintenanceOptions: MaintenanceOptions = {
  sessionMs: 2000,
  reconnectGraceMs: 200,
  graceMs: 20,
  roundTripMs: () => 0,
  fenceBatchSize: 1_000,
  degradation: { isEnabled: true, slowFlushMs: 200, afterMs: 10_000, probationMs: 30_000 },
  maxTransfers: 100,
  transferTimeoutMs: 2000,
  maxReassignments: 10,
  rebalanceIntervalMs: 30_000,
};

export function createMaintenanceState(options: MaintenanceOptions): MaintenanceState {
  const { sessionMs, reconnectGraceMs, graceMs, maxTransfers, transferTimeoutMs } = options;
  const transfers = createTransferTracker({ limit: maxTransfers, timeoutMs: transferTimeoutMs });
  return {
    options,
    sessions: createSessions({ sessionMs, reconnectGraceMs }),
    fences: createFences(options.fenceBatchSize),
    degradation: createDegradationTracker(options.degradation),
    elections: createElectionTracker(graceMs, transfers, options.roundTripMs),
    transfers,
    lastRebalanceMs: 0,
    idleImage: undefined,
    idleUntilMs: Infinity,
  };
}

/**
 * Updates the trackers from committed changes. A decision may see an image that is ahead of them,
 * because it includes earlier decisions of the same batch.
 */
export function trackImage(maintenance: MaintenanceState, delta: ImageDelta, nowMs: number): void {
  trackElections(maintenance.elections, delta, nowMs);
  trackTransfers(maintenance.transfers, delta, nowMs);
}

/**
 * Returns false if {@link decideMaintenance} would do nothing. It runs several times a second on an
 * idle cluster, so it never scans partitions.
 */
export function isMaintenanceDue(
  maintenance: MaintenanceState,
  image: MetadataImage,
  nowMs: number,
): boolean {
  const { elections, transfers, sessions, options } = maintenance;
  if (
    elections.open.size > 0 ||
    transfers.inFlight.size > 0 ||
    isFullEvaluationDue(elections, nowMs)
  )
    return true;
  if (nowMs >= maintenance.lastRebalanceMs + options.rebalanceIntervalMs) return true;
  if (decideDegradations(maintenance.degradation, image).records.length > 0) return true;
  const hasDepartingBroker = image.brokers.values().some(shedsLeadership);
  if (hasDepartingBroker && (image !== maintenance.idleImage || nowMs >= maintenance.idleUntilMs))
    return true;
  return expiredSessions(sessions, image).length > 0;
}

/** Returns the most urgent change. It has no records or events if nothing is due. */
export function decideMaintenance(
  maintenance: MaintenanceState,
  image: MetadataImage,
  nowMs: number,
): Decided<undefined> {
  const due = [
    () => decideExpiries(maintenance, image),
    () =>
      decideElections(
        maintenance.elections,
        image,
        dueElections(maintenance.elections, nowMs),
        nowMs,
      ),
    () => decideTransferTimeouts(maintenance.transfers, image, nowMs),
    () => decideDegradations(maintenance.degradation, image),
    () => decideDrains(maintenance.transfers, image, nowMs),
    () => decideRemovals(image, maintenance.options.maxReassignments, maintenance.transfers),
    () => {
      maintenance.idleImage = image;
      maintenance.idleUntilMs = nextBackoffEndMs(maintenance.transfers, nowMs);
      return maybeRebalance(maintenance, image, nowMs);
    },
  ];
  for (const decide of due) {
    const decision = decide();
    if (decision.records.length > 0 || decision.events.length > 0) return decision;
  }
  return decided(undefined);
}

/** Fences one broker at a time, because the next fence must build on the resulting image. */
function decideExpiries(maintenance: MaintenanceState, image: MetadataImage): Decided<undefined> {
  const [first] = expiredSessions(maintenance.sessions, image);
  if (first === undefined) return decided(undefined);
  const { broker, reason, silentMs } = first;
  const { fences } = maintenance;
  const { records, events } = fence(image, broker, {
    reason,
    details: { silentMs },
    fences,
  });
  return decided(undefined, records, events);
}

/** The delay before continuing a rebalance that ran out of transfer slots. */
const rebalanceResumeMs = 1000;

function maybeRebalance(
  maintenance: MaintenanceState,
  image: MetadataImage,
  nowMs: number,
): Decided<undefined> {
  if (nowMs < maintenance.lastRebalanceMs + maintenance.options.rebalanceIntervalMs)
    return decided(undefined);
  const growth = decideInternalReplicas(image, maintenance.transfers);
  // Rebalance on the next call, with the updated image.
  if (growth.records.length > 0) return growth;
  const balance = decideLeaderRebalance(maintenance.transfers, image, nowMs);
  maintenance.lastRebalanceMs = balance.response
    ? nowMs
    : nowMs - maintenance.options.rebalanceIntervalMs + rebalanceResumeMs;
  return { ...balance, response: undefined };
}
