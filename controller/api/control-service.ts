/**
 * The RPCs that a controller serves to other nodes. Every controller accepts heartbeats and
 * election reports. Only the active controller accepts changes.
 */

import type {
  AllocateProducerIdsRequest,
  AlterPartitionsRequest,
  ElectionReportsRequest,
  HeartbeatRequest,
  HeartbeatResponse,
  ReadEventsRequest,
  ReadEventsResponse,
  RegisterBrokerRequest,
  RegisterBrokerResponse,
  ReportDroppedRecordsRequest,
  ReportHangingTransactionRequest,
  ReportLostStateRequest,
} from '../../proto/generated/highwater/peer/v1/control.ts';
import { serveMethod } from '../../proto/link/calls.ts';
import { controlMethods, type PeerMethod } from '../../proto/link/methods.ts';
import type { LinkService } from '../../proto/link/requests.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { describeStateLoss } from '../../proto/model/cluster/coordinator-failure.ts';
import { groupSubject } from '../../proto/model/cluster/event-subjects.ts';
import { featureLevels } from '../../proto/model/cluster/feature-levels.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClusterId, NodeId, StorageId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { brokerEpoch } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { JournalEvent } from '../events/core/journal.ts';
import type { EventJournal } from '../events/event-journal.ts';
import { EventQueryThrottle } from '../events/event-query-throttle.ts';
import type { Quorum } from '../raft/quorum.ts';
import { unresponsiveVoters } from '../raft/status.ts';
import type { ClusterMonitor } from '../state/cluster-monitor.ts';
import { decideAlterPartitions } from '../state/core/alter-partitions.ts';
import { looksSlow, needsDiskProbes } from '../state/core/brokers/degradation.ts';
import type { FencingCounts } from '../state/core/brokers/fencing.ts';
import { decideHeartbeat, isRoutineHeartbeat } from '../state/core/brokers/heartbeat.ts';
import { decideRegistration } from '../state/core/brokers/registration.ts';
import { brokerPresence, claimStampRenewal } from '../state/core/brokers/sessions.ts';
import { decideProducerIds } from '../state/core/cluster.ts';
import type { EventDraft } from '../state/core/decision.ts';
import { type DecisionQueue, notActiveError } from '../state/decision-queue.ts';
import type { ForkGuard } from '../state/fork-guard.ts';
import type { MetadataStateMachine } from '../state/metadata-state-machine.ts';
import type { RepairMonitor } from '../state/repair-monitor.ts';
import { type AdminHandlers, AdminRequests } from './admin-requests.ts';
import type { ConnectedNodes } from './connections.ts';
import { QuorumProgressTracker } from './quorum-progress.ts';
import type { VoterChanges } from './voter-changes.ts';

export interface ControlServiceOptions {
  /** Returned to nodes that have no cluster yet, so that they join instead of bootstrapping one. */
  readonly identity: { readonly clusterId: ClusterId; readonly storageId: StorageId };
  readonly quorum: Quorum;
  readonly stateMachine: MetadataStateMachine;
  readonly queue: DecisionQueue;
  readonly monitor: ClusterMonitor;
  readonly repairs: RepairMonitor;
  readonly clock: Clock;
  readonly sessionMs: number;
  readonly electionMs: number;
  readonly admin: AdminHandlers;
  readonly voters: VoterChanges;
  readonly journal: EventJournal;
  readonly connectedNodes: ConnectedNodes;
  readonly forks: ForkGuard;
}

export function createControlService(options: ControlServiceOptions): LinkService {
  const adminRequests = new AdminRequests(options.queue, options.admin, options.voters.calls);
  const throttle = new EventQueryThrottle(options.clock);
  const tracker = new QuorumProgressTracker(options.clock);
  return {
    calls: new Map([
      brokerMethod(controlMethods.register, (request) => register(options, request)),
      brokerMethod(controlMethods.heartbeat, (request) => {
        tracker.onHeartbeat(request);
        return heartbeat(options, request);
      }),
      brokerMethod(controlMethods.alterPartitions, (request) => alterPartitions(options, request)),
      brokerMethod(controlMethods.electionReports, (request) =>
        acceptElectionReports(options, request),
      ),
      serveMethod(controlMethods.discover, () =>
        Promise.resolve({ ...options.identity, maxFeatureLevel: featureLevels.maxFeatureLevel }),
      ),
      brokerMethod(controlMethods.allocateProducerIds, (request) =>
        allocateProducerIds(options, request),
      ),
      brokerMethod(controlMethods.reportHangingTransaction, (request) =>
        recordHangingTransaction(options, request),
      ),
      brokerMethod(controlMethods.reportDroppedRecords, (request) =>
        recordDroppedRecords(options, request),
      ),
      brokerMethod(controlMethods.reportLostState, (request) => recordLostState(options, request)),
      serveMethod(controlMethods.readEvents, (request, { timeoutMs }) =>
        readEvents(options, request, (count) => throttle.admit(count, timeoutMs)),
      ),
      serveMethod(controlMethods.readCommitted, ({ withVoters }) =>
        readCommitted(options, tracker, withVoters),
      ),
      serveMethod(controlMethods.readCallers, () =>
        Promise.resolve({ nodeIds: options.connectedNodes.nodeIds }),
      ),
      brokerMethod(controlMethods.reportFork, (request) => {
        options.forks.onReport(request);
        return Promise.resolve({});
      }),
      serveMethod(controlMethods.forward, (request) => adminRequests.handle(request)),
    ]),
  };
}

/**
 * Serves a method that a broker may call only for itself. The broker epoch is easy to guess, so the
 * node ID is checked against the peer link's identity.
 */
function brokerMethod<Request extends { readonly nodeId: NodeId }, Response>(
  method: PeerMethod<Request, Response>,
  handle: (request: Request) => Promise<Response>,
) {
  return serveMethod(method, (request, { peer }) => {
    if (request.nodeId === peer.nodeId) return handle(request);
    const message = `node ${peer.nodeId} cannot send a request on behalf of broker ${request.nodeId}`;
    throw new HighwaterError('INVALID_REQUEST', message);
  });
}

/** Returns the latest committed revision by a linearizable read (rule reads-need-a-majority). */
async function readCommitted(
  { quorum, stateMachine, repairs, electionMs }: ControlServiceOptions,
  tracker: QuorumProgressTracker,
  withVoters: boolean,
) {
  await quorum.readIndex();
  const { revision } = stateMachine.image;
  if (!withVoters) return { revision, responsive: [], unresponsive: [], repairs: [] };
  const { status } = quorum;
  const unresponsive = unresponsiveVoters(status, electionMs);
  const responsive = status.voters
    .map(({ nodeId }) => nodeId)
    .filter((node) => !unresponsive.includes(node));
  return {
    revision,
    responsive,
    unresponsive,
    repairs: repairs.describe(),
    progress: tracker.describe(status, stateMachine.image),
  };
}

async function register(
  options: ControlServiceOptions,
  request: RegisterBrokerRequest,
  earlier?: FencingCounts,
): Promise<RegisterBrokerResponse> {
  const { queue, monitor } = options;
  const { sessions, fences } = monitor.maintenance;
  const { response, revision } = await queue.decide((image) => {
    const before = image.brokers.get(request.nodeId);
    const presence = before === undefined ? 'gone' : brokerPresence(sessions, before);
    return decideRegistration(image, request, presence, { size: fences.batchSize, earlier });
  });
  if ('released' in response) return register(options, request, response.released);
  const epoch = response.brokerEpoch === 'revision' ? brokerEpoch(revision) : response.brokerEpoch;
  monitor.recordContact(request.nodeId, epoch);
  return { brokerEpoch: epoch, revision };
}

/** Renews the lease only if a majority responded within the last election timeout (rule broker-leases). */
async function heartbeat(
  options: ControlServiceOptions,
  request: HeartbeatRequest,
): Promise<HeartbeatResponse> {
  const { quorum, stateMachine, monitor, clock, sessionMs, electionMs } = options;
  const { nodeId } = request;
  monitor.recordContact(nodeId, request.brokerEpoch, request);
  const { isActive, term } = quorum.status;
  const wallMs = Math.max(0, clock.wall());
  const { degradation } = monitor.maintenance;
  const common = {
    sessionMs,
    revision: stateMachine.image.revision,
    term,
    wallMs,
    wantsDiskProbe: needsDiskProbes(degradation),
    isDiskSlow: looksSlow(degradation, nodeId),
  };
  if (!isActive) {
    return {
      ...common,
      isActive: false,
      renewsLease: false,
      fenced: false,
      wasFenced: false,
      mayShutDown: false,
      nextStorageStamp: 0,
    };
  }
  const { response, revision } = await answerHeartbeat(options, request);
  const contactAt = quorum.status.quorumContactAt;
  const renewsLease =
    quorum.status.isActive && contactAt !== undefined && clock.now() - contactAt <= electionMs;
  return { ...common, ...response, revision, isActive: true, renewsLease };
}

function answerHeartbeat(
  { stateMachine: { image }, queue, monitor }: ControlServiceOptions,
  request: HeartbeatRequest,
) {
  const { sessions, fences, elections, transfers } = monitor.maintenance;
  const renewsStamp = claimStampRenewal(sessions, request.nodeId);
  const decide = (current: MetadataImage) =>
    decideHeartbeat(current, request, { renewsStamp, fences, elections, transfers });
  const outcome = isRoutineHeartbeat(image, queue.pendingImage, request) && decide(image);
  if (outcome === false || outcome.kind === 'rejected') return queue.decide(decide);
  // The only record is a new storage stamp. If it is not committed, the next heartbeat repeats it.
  if (outcome.records.length > 0) queue.decide(decide).catch(() => undefined);
  return { response: outcome.response, revision: image.revision };
}

async function alterPartitions(
  { queue, monitor }: ControlServiceOptions,
  request: AlterPartitionsRequest,
) {
  monitor.recordContact(request.nodeId, request.brokerEpoch);
  const { response, isChange } = await queue.decide((image) =>
    decideAlterPartitions(image, request, monitor.maintenance.transfers),
  );
  // Every proposal was rejected. Confirm leadership first: a deposed controller may not know the
  // current partition leader, and a rejected resignation is never resent.
  if (!isChange) await queue.confirm();
  return { partitions: response };
}

async function allocateProducerIds(
  { queue }: ControlServiceOptions,
  request: AllocateProducerIdsRequest,
) {
  const { response } = await queue.decide((image) => decideProducerIds(image, request));
  return response;
}

function recordHangingTransaction(
  options: ControlServiceOptions,
  { subject, isCommit, ...details }: ReportHangingTransactionRequest,
) {
  const reason = isCommit
    ? 'its leader committed a hanging transaction whose marker had been lost'
    : 'its leader aborted a hanging transaction that no coordinator knew to be committed';
  return recordEvent(options, {
    kind: 'transaction-resolved',
    subject: subject.slice(0, 2 * limits.maxTopicNameBytes),
    reason,
    details,
  });
}

/** The event gives only the topic's ID, because whoever may see the queue may read it. */
function recordDroppedRecords(
  options: ControlServiceOptions,
  { queue, ...details }: ReportDroppedRecordsRequest,
) {
  return recordEvent(options, {
    kind: 'queue-records-dropped',
    subject: groupSubject(queue.slice(0, limits.maxClientIdBytes)),
    reason: `records were deleted before the queue had finished them (up to ${details.count})`,
    details,
  });
}

function recordLostState(
  options: ControlServiceOptions,
  { topic, partition, nodeId }: ReportLostStateRequest,
) {
  return recordEvent(options, {
    kind: 'coordinator-state-lost',
    subject: `${topic.slice(0, limits.maxTopicNameBytes)}/${partition}`,
    reason: describeStateLoss(topic) ?? 'its coordinator has lost state',
    details: { nodeId },
  });
}

async function recordEvent({ queue }: ControlServiceOptions, event: EventDraft) {
  await queue.decide(() => ({
    kind: 'decided',
    records: [],
    events: [event],
    response: undefined,
  }));
  return {};
}

function acceptElectionReports(
  { monitor }: ControlServiceOptions,
  request: ElectionReportsRequest,
): Promise<Record<string, never>> {
  monitor.recordContact(request.nodeId, request.brokerEpoch);
  monitor.onElectionReports(request, request.reports);
  return Promise.resolve({});
}

/** The long-poll timeout of an event query. */
const eventsWaitMs = 1_000;

/** Served only by the active controller, because a standby's journal may be incomplete. */
async function readEvents(
  { quorum, journal }: ControlServiceOptions,
  request: ReadEventsRequest,
  admit: (eventCount: number) => Promise<void>,
): Promise<ReadEventsResponse> {
  const { knownSequence } = request;
  if (knownSequence > 0 && quorum.status.isActive)
    await journal.waitForEventAfter(knownSequence, eventsWaitMs);
  if (!quorum.status.isActive) throw notActiveError();
  const page = journal.read({
    fromSequence: request.fromSequence,
    kind: request.kind === '' ? undefined : request.kind,
    subject: request.subject === '' ? undefined : request.subject,
    limit: Math.min(Math.max(request.limit, 1), 1_000),
  });
  await admit(page.events.length);
  const { nextSequence, isCaughtUp: caughtUp, revision } = page;
  return { events: page.events.map(encodeEvent), nextSequence, caughtUp, revision };
}

/** Converts a journal event to its wire form, in which every detail is text. */
export function encodeEvent(event: JournalEvent) {
  const details = Object.entries(event.details).map(
    ([name, value]) => [name, String(value)] as const,
  );
  return { ...event, details: new Map(details) };
}
