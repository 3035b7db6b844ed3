/**
 * Decides which brokers are degraded: alive, but with a slow or full disk, or restarting or flapping
 * (losing their lease) again and again. Other code acts on the result. `decideDrains` moves their leaderships, and
 * leaders keep their replicas out of the ISR where `isSidelined` allows it.
 *
 * A broker is degraded once a symptom has lasted, goes on probation once the symptom has gone, and
 * is restored when the probation ends. Invariants:
 *
 * 1. A broker is compared with other machines. A symptom that most of them share degrades no one,
 *    except that a full broker gives way as long as any other machine has space.
 * 2. Only evidence counts. The probation of a broker that is fenced, or whose slow disk has not
 *    been measured, stands still.
 * 3. Each relapse doubles the probation, so a recurring fault moves partitions ever more rarely.
 *
 * Every controller keeps this state from heartbeats and committed images, so a failover loses
 * nothing. It outlives a broker's restarts. Times are on the session clock, which excludes the controller's own stalls.
 */
import type { BrokerImage, MetadataImage } from '../../../../proto/metadata/image.ts';
import { type Degradation, record } from '../../../../proto/metadata/records.ts';
import {
  degradationCauses,
  describeDegradation,
} from '../../../../proto/model/cluster/degradation.ts';
import type { NodeId, StorageId } from '../../../../proto/model/ids.ts';
import type { BrokerEpoch } from '../../../../proto/model/offset.ts';
import { type DiskSlack } from '../../../raft/core/inputs.ts';
import { type Decided, decided, type EventDraft } from '../decision.ts';
import { type DiskReport, reportedDisk, type SessionsState } from './sessions.ts';

export interface DegradationOptions {
  readonly isEnabled: boolean;
  /** A faster flush is never slow, however fast the other disks are. */
  readonly slowFlushMs: number;
  /** How long a disk must be slow. */
  readonly afterMs: number;
  /** The length of a first probation. */
  readonly probationMs: number;
}

export interface DegradationTracker {
  readonly options: DegradationOptions;
  readonly brokers: Map<NodeId, Observation>;
  /** Each broker's latest probation, and when it was last degraded. */
  readonly history: Map<NodeId, { readonly probationMs: number; readonly atMs: number }>;
  nowMs: number;
  /** When this controller last tried to give up quorum leadership. */
  resignedMs: number;
}

type Cause = (typeof degradationCauses)[number];

/** Why a broker was away: it was only fenced, or its process was killed or shut down. */
type Absence = 'lost-lease' | 'crash' | 'shutdown';

/** A broker's history, across its restarts. */
interface Observation {
  brokerEpoch: BrokerEpoch;
  storageId: StorageId;
  machine: string | NodeId;
  /** Evidence for each symptom. At 1 the broker is degraded, and back at 0 its probation starts. */
  readonly scores: Record<Cause, number>;
  /** Undefined without a session. */
  disk: DiskReport | undefined;
  /** As last committed. */
  degradation: Degradation | undefined;
  stalls: Stalls;
  /** `held`, or else why the broker has no lease. */
  lease: 'never-held' | 'held' | Absence;
  /** Whether its last heartbeat asked for a controlled shutdown. */
  isShuttingDown: boolean;
  /** When the broker recently came back from each kind of absence. */
  readonly returnsMs: Record<Absence, readonly number[]>;
  servedProbationMs: number;
}

/** The pattern of the delays that a disk has caused. */
interface Stalls {
  /** The recent share of the time in which a flush was overdue, whatever the other disks did. */
  share: number;
  /** For how long the disk has not been slow. */
  calmMs: number;
  /** The longest calm between the stalls that make up its score. */
  longestCalmMs: number;
}

/** A slow disk takes this many times as long as the others. */
const slowRatio = 5;
/**
 * How much a broker's score changes per `afterMs` in each condition. A full disk is certain, so it counts
 * faster. The score falls slowly between stalls, so stalls add up if they take over a tenth of the time.
 */
const rates = { slow: 1, betweenStalls: -1 / 9, full: 5, recovery: -2 } as const;
/** `Stalls.share` averages over this many times `afterMs`. */
const shareWindows = 6;
/** How often a broker must come back within the window to be degraded. */
const absenceLimits = {
  'lost-lease': { cause: 'flapping', count: 3, windowMs: 300_000 },
  crash: { cause: 'restarting', count: 4, windowMs: 3_600_000 },
  shutdown: { cause: 'restarting', count: 8, windowMs: 3_600_000 },
} as const;
/** A broker that is degraded again within this time has relapsed. */
const relapseWindowMs = 3_600_000;
const maxProbationFactor = 32;
const maxQuorumSlackMs = 20_000;

export function createDegradationTracker(options: DegradationOptions): DegradationTracker {
  return { options, brokers: new Map(), history: new Map(), nowMs: 0, resignedMs: -Infinity };
}

/** Updates the evidence. Call it periodically, and with every committed image. */
export function observeBrokers(
  tracker: DegradationTracker,
  sessions: SessionsState,
  image: Pick<MetadataImage, 'brokers'>,
): void {
  if (!tracker.options.isEnabled) return;
  const elapsedMs = sessions.clockMs - tracker.nowMs;
  tracker.nowMs = sessions.clockMs;
  for (const nodeId of tracker.brokers.keys()) {
    if (image.brokers.has(nodeId)) continue;
    tracker.brokers.delete(nodeId);
    tracker.history.delete(nodeId);
  }
  const brokers = image.brokers.values();
  for (const broker of brokers)
    observationOf(tracker, broker).disk = reportedDisk(sessions, broker);
  for (const broker of brokers) {
    const seen = observationOf(tracker, broker);
    if (broker.state === 'active') weighEvidence(tracker, seen, elapsedMs);
    adoptCommitted(tracker, seen, broker);
    const absence = observeLease(seen, broker);
    if (absence !== undefined) weighReturn(tracker, seen, absence);
  }
}

function observationOf({ brokers }: DegradationTracker, broker: BrokerImage): Observation {
  const { nodeId, brokerEpoch, storageId } = broker;
  const machine = broker.machine ?? nodeId;
  const seen = brokers.getOrInsert(nodeId, {
    brokerEpoch,
    storageId,
    machine,
    scores: { 'full-disk': 0, 'slow-disk': 0, restarting: 0, flapping: 0 },
    disk: undefined,
    degradation: undefined,
    stalls: { share: 0, calmMs: 0, longestCalmMs: 0 },
    lease: 'never-held',
    isShuttingDown: false,
    returnsMs: { 'lost-lease': [], crash: [], shutdown: [] },
    servedProbationMs: 0,
  });
  if (seen.brokerEpoch === brokerEpoch) return seen;
  if (seen.lease !== 'never-held') seen.lease = seen.isShuttingDown ? 'shutdown' : 'crash';
  seen.scores['full-disk'] = 0;
  if (seen.storageId !== storageId) {
    seen.scores['slow-disk'] = 0;
    seen.stalls = { share: 0, calmMs: 0, longestCalmMs: 0 };
  }
  return Object.assign(seen, { brokerEpoch, storageId, machine });
}

/**
 * Whether a new incarnation inherits the degradation. A disk that is still full shows that at once,
 * and a planned restart lets an operator end a long probation after fixing a crash.
 */
export function outlastsRestart(
  { cause }: Degradation,
  { cleanStop, hasNewDisk }: { readonly cleanStop: boolean; readonly hasNewDisk: boolean },
): boolean {
  return cause === 'slow-disk' ? !hasNewDisk : cause !== 'full-disk' && !cleanStop;
}

/** Aligns the evidence with a committed decision, which another controller may have made. */
function adoptCommitted(
  { history, nowMs }: DegradationTracker,
  seen: Observation,
  { nodeId, degradation }: BrokerImage,
): void {
  if (degradation !== undefined)
    history.set(nodeId, { probationMs: degradation.probationMs, atMs: nowMs });
  if (degradation === seen.degradation) return;
  seen.degradation = degradation;
  seen.servedProbationMs = 0;
  for (const cause of degradationCauses) {
    if (cause === degradation?.cause) seen.scores[cause] = degradation.isOnProbation ? 0 : 1;
    else if (degradation === undefined || seen.disk === undefined) seen.scores[cause] = 0;
  }
}

function weighEvidence(tracker: DegradationTracker, seen: Observation, elapsedMs: number): void {
  const { scores, disk, degradation } = seen;
  if (disk === undefined) return;
  const weigh = (cause: Cause, rate: number): void => {
    const score = scores[cause] + (rate * elapsedMs) / tracker.options.afterMs;
    scores[cause] = Math.min(1, Math.max(0, score));
    if (degradation?.cause === cause && degradation.isOnProbation && scores[cause] === 0)
      seen.servedProbationMs += elapsedMs;
  };
  const isFull =
    disk.diskFull &&
    (degradation?.cause === 'full-disk' ||
      shareOfMachines(tracker, (other) => other.disk?.diskFull === false) > 0);
  weigh('full-disk', isFull ? rates.full : rates.recovery);
  weigh('restarting', rates.recovery);
  weigh('flapping', rates.recovery);
  if (disk.flushMs === undefined) return;
  weigh('slow-disk', trackStalls(tracker, seen, disk.flushMs, elapsedMs));
}

/** Adds a sample of the disk's latency, and returns the rate at which its score moves. */
function trackStalls(
  tracker: DegradationTracker,
  { stalls, scores, degradation }: Observation,
  flushMs: number,
  elapsedMs: number,
): number {
  const { slowFlushMs, afterMs } = tracker.options;
  const weight = Math.min(1, elapsedMs / (shareWindows * afterMs));
  stalls.share += weight * (Number(flushMs >= slowFlushMs) - stalls.share);
  const isDegraded = degradation?.cause === 'slow-disk';
  // Recovery takes twice the speed, so that a disk near the limit does not go back and forth.
  if (isSlow(tracker, isDegraded ? 2 * flushMs : flushMs, stalls)) {
    stalls.longestCalmMs =
      scores['slow-disk'] > 0 ? Math.max(stalls.longestCalmMs, stalls.calmMs) : 0;
    stalls.calmMs = 0;
    return rates.slow;
  }
  stalls.calmMs += elapsedMs;
  // The stalls are probably over once the disk has been fast for much longer than any gap between them.
  const isOver =
    isDegraded && !degradation.isOnProbation && stalls.calmMs > 2 * stalls.longestCalmMs;
  return isOver ? rates.recovery : rates.betweenStalls;
}

/** Disks that take turns at stalling, as busy ones do, are no better than each other. */
function isSlow(tracker: DegradationTracker, flushMs: number, { share }: Stalls): boolean {
  const { slowFlushMs } = tracker.options;
  if (flushMs < slowFlushMs) return false;
  const fastMs = Math.min(slowFlushMs, flushMs / slowRatio);
  const isFast = ({ disk, stalls }: Observation): boolean =>
    (disk?.flushMs ?? Infinity) < fastMs && stalls.share <= share / 2;
  return shareOfMachines(tracker, isFast) >= 0.5;
}

/** Returns the absence from which the broker has just come back, if any. */
function observeLease(seen: Observation, { state }: BrokerImage): Absence | undefined {
  const { lease, disk } = seen;
  if (disk !== undefined) seen.isShuttingDown = disk.wantsShutdown === true;
  if (state === 'active') seen.lease = 'held';
  else if (lease === 'held') seen.lease = 'lost-lease';
  // A controller that is replaying its log has no sessions yet, and must not count old absences.
  const hasReturned = state === 'active' && disk !== undefined;
  return hasReturned && lease !== 'held' && lease !== 'never-held' ? lease : undefined;
}

/** A rolling restart or a failure of the network affects most machines alike, and degrades none. */
function weighReturn(tracker: DegradationTracker, seen: Observation, absence: Absence): void {
  const { cause, count, windowMs } = absenceLimits[absence];
  const recent = ({ returnsMs }: Observation) =>
    returnsMs[absence].filter((atMs) => tracker.nowMs - atMs < windowMs);
  seen.returnsMs[absence] = [...recent(seen), tracker.nowMs];
  const losses = seen.returnsMs[absence].length;
  const standsOut =
    losses >= count &&
    shareOfMachines(tracker, (other) => recent(other).length < losses / 2) >= 0.5;
  const isRelapse = seen.degradation?.cause === cause && absence !== 'shutdown';
  if (standsOut || isRelapse) seen.scores[cause] = 1;
}

/** The fraction of live machines on which every broker is well. Shards usually share one disk. */
function shareOfMachines(
  { brokers }: DegradationTracker,
  isWell: (seen: Observation) => boolean,
): number {
  const live = [...brokers.values()].filter(({ disk }) => disk !== undefined);
  const machines = [...Map.groupBy(live, ({ machine }) => machine).values()];
  return machines.filter((shards) => shards.every(isWell)).length / machines.length;
}

/** Whether idle brokers should measure their disks, because one disk is slow or may be. */
export function needsDiskProbes({ brokers, options }: DegradationTracker): boolean {
  if (brokers.size < 2) return false;
  return brokers
    .values()
    .some(
      ({ disk, scores, degradation }) =>
        disk !== undefined &&
        ((disk.flushMs ?? 0) >= options.slowFlushMs ||
          scores['slow-disk'] > 0 ||
          degradation?.cause === 'slow-disk'),
    );
}

/**
 * Whether the node's disk is slow, or is halfway to being declared so. The metadata must stop
 * passing through that disk first, or the leadership transfers would time out.
 */
export function looksSlow({ brokers }: DegradationTracker, nodeId: NodeId): boolean {
  return (brokers.get(nodeId)?.scores['slow-disk'] ?? 0) >= 0.5;
}

/** How much longer the quorum should wait for its slowest voter. A response takes a few flushes. */
export function quorumSlack(
  tracker: DegradationTracker,
  { voters }: Pick<MetadataImage, 'voters'>,
  self: NodeId,
): DiskSlack | undefined {
  const { brokers, options } = tracker;
  const flushMs = Math.max(...voters.map(({ nodeId }) => brokers.get(nodeId)?.disk?.flushMs ?? 0));
  if (flushMs < options.slowFlushMs) return undefined;
  const responseMs = Math.min(4 * flushMs, maxQuorumSlackMs);
  return { responseMs, campaignMs: looksSlow(tracker, self) ? responseMs : 0 };
}

/**
 * Picks one of the responsive `voters` to replace an active controller with a slow disk, which every
 * metadata change waits for. Attempts are spaced out, because each blocks those changes.
 */
export function claimFasterController(
  tracker: DegradationTracker,
  self: NodeId,
  voters: () => readonly NodeId[],
): NodeId | undefined {
  const { nowMs, resignedMs, options } = tracker;
  if (!looksSlow(tracker, self) || nowMs < resignedMs + options.afterMs) return undefined;
  tracker.resignedMs = nowMs;
  return voters().find((node) => !looksSlow(tracker, node));
}

/** Degrades brokers, puts them on probation and restores them, as the evidence demands. */
export function decideDegradations(
  tracker: DegradationTracker,
  image: Pick<MetadataImage, 'brokers'>,
): Decided<undefined> {
  const changes = image.brokers.values().flatMap((broker) => {
    const degradation = nextDegradation(tracker, broker);
    return degradation === broker.degradation ? [] : [{ nodeId: broker.nodeId, degradation }];
  });
  return decided(
    undefined,
    changes.map((change) => record('brokerDegradationChanged', change)),
    changes.map(({ nodeId, degradation }) => degradationEvent(tracker, nodeId, degradation)),
  );
}

/** Returns the broker's current degradation if nothing should change. */
function nextDegradation(
  tracker: DegradationTracker,
  broker: BrokerImage,
): Degradation | undefined {
  if (!tracker.options.isEnabled) return undefined;
  const { nodeId, degradation: current } = broker;
  const seen = tracker.brokers.get(nodeId);
  if (seen?.brokerEpoch !== broker.brokerEpoch || broker.state !== 'active') return current;
  const ongoing = current?.isOnProbation === false ? current : undefined;
  const cause = degradationCauses.find((each) =>
    each === ongoing?.cause ? seen.scores[each] > 0 : seen.scores[each] === 1,
  );
  if (cause !== undefined) {
    if (cause === ongoing?.cause) return current;
    const probationMs = ongoing?.probationMs ?? nextProbationMs(tracker, nodeId);
    return { cause, isOnProbation: false, probationMs };
  }
  if (ongoing !== undefined) return { ...ongoing, isOnProbation: true };
  return seen.servedProbationMs < (current?.probationMs ?? 0) ? current : undefined;
}

function nextProbationMs({ history, options, nowMs }: DegradationTracker, nodeId: NodeId): number {
  const last = history.get(nodeId);
  if (last === undefined || nowMs - last.atMs > relapseWindowMs) return options.probationMs;
  return Math.min(2 * last.probationMs, maxProbationFactor * options.probationMs);
}

function degradationEvent(
  { brokers, options }: DegradationTracker,
  nodeId: NodeId,
  degradation: Degradation | undefined,
): EventDraft {
  const subject = `broker ${nodeId}`;
  if (degradation === undefined) {
    const reason = options.isEnabled ? 'its probation has ended' : 'auto-degrade is off';
    return { kind: 'broker-restored', subject, reason, details: {} };
  }
  const { cause, probationMs } = degradation;
  if (degradation.isOnProbation) {
    const reason = 'it no longer does worse than the other brokers';
    return { kind: 'broker-on-probation', subject, reason, details: { cause, probationMs } };
  }
  const seen = brokers.get(nodeId);
  const details = {
    cause,
    probationMs,
    flushMs: seen?.disk?.flushMs ?? 'unknown',
    freeBytes: seen?.disk?.diskFreeBytes ?? 'unknown',
    overduePercent: Math.round(100 * (seen?.stalls.share ?? 0)),
    leaseLosses: seen?.returnsMs['lost-lease'].length ?? 0,
    crashes: seen?.returnsMs.crash.length ?? 0,
    shutdowns: seen?.returnsMs.shutdown.length ?? 0,
  };
  return { kind: 'broker-degraded', subject, reason: describeDegradation(cause), details };
}
