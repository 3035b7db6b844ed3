/**
 * What a controller answers to brokers. Heartbeats and promise answers are taken by every controller;
 * changes only by the active one.
 */
import type {
  AllocateProducerIdsRequest,
  AlterPartitionsRequest,
  ForwardRequest,
  ForwardResponse,
  HeartbeatRequest,
  HeartbeatResponse,
  PromiseAnswersRequest,
  ReadEventsRequest,
  ReadEventsResponse,
  RegisterBrokerRequest,
} from '../proto/generated/highwater/peer/v1/control.ts';
import {
  type ControlMethod,
  controlHandler,
  controlMethods,
} from '../proto/link/control-methods.ts';
import type { LinkService } from '../proto/link/requests.ts';
import { HighwaterError } from '../proto/model/errors.ts';
import type { ClusterId, NodeId, StorageId } from '../proto/model/ids.ts';
import { brokerEpoch } from '../proto/model/offset.ts';
import type { Clock } from '../proto/runtime/clock.ts';
import type { ConnectedNodes } from './callers.ts';
import type { ClusterMonitor } from './cluster-watch.ts';
import { type DecisionQueue, notActive } from './decision-queue.ts';
import type { EventJournal } from './event-journal.ts';
import { type AdminDecisions, type Answer, decideForwarded } from './forwarded-changes.ts';
import { HeldChanges } from './held-changes.ts';
import type { MetadataStateMachine } from './metadata-machine.ts';
import { PageTurns } from './page-turns.ts';
import type { Quorum } from './raft/driver.ts';
import { decideAlterPartitions } from './state/core/alter-partitions.ts';
import { decideProducerIds } from './state/core/cluster-facts.ts';
import { decideHeartbeat } from './state/core/heartbeat.ts';
import { decideRegistration } from './state/core/registration.ts';
import { everyClusterRule } from './state/core/rules.ts';
import { presenceOf, takeStampTurn } from './state/core/sessions.ts';
import { UnappliedRequests } from './unapplied-requests.ts';
import type { VoterChanges } from './voter-changes.ts';

export interface ControlServiceOptions {
  /** What a node without a cluster is told: it is to join this one and form none. */
  readonly identity: { readonly clusterId: ClusterId; readonly storageId: StorageId };
  readonly quorum: Quorum;
  readonly machine: MetadataStateMachine;
  readonly queue: DecisionQueue;
  readonly monitor: ClusterMonitor;
  readonly clock: Clock;
  readonly sessionMs: number;
  readonly electionMs: number;
  readonly admin: AdminDecisions;
  readonly voters: VoterChanges;
  readonly journal: EventJournal;
  readonly connectedNodes: ConnectedNodes;
}

/** The calls of the control conversation. */
export function createControlService(options: ControlServiceOptions): LinkService {
  const unapplied = new UnappliedRequests<Answer>(options.queue);
  const held = new HeldChanges();
  const turns = new PageTurns(options.clock);
  return {
    calls: new Map([
      answerOwn(controlMethods.register, (request) => register(options, request)),
      answerOwn(controlMethods.heartbeat, (request) => heartbeat(options, request)),
      answerOwn(controlMethods.alterPartitions, (request) => alter(options, request)),
      answerOwn(controlMethods.promiseAnswers, (request) => promises(options, request)),
      controlHandler(controlMethods.meet, () => Promise.resolve(options.identity)),
      answerOwn(controlMethods.allocateProducerIds, (request) => allocate(options, request)),
      controlHandler(controlMethods.readEvents, (request, { deadlineMs }) =>
        events(options, request, (count) => turns.take(count, deadlineMs)),
      ),
      controlHandler(controlMethods.readCommitted, () => readCommitted(options)),
      controlHandler(controlMethods.readCallers, () =>
        Promise.resolve({ nodeIds: options.connectedNodes.nodeIds }),
      ),
      controlHandler(controlMethods.forward, (request) =>
        forward(options, unapplied, held, request),
      ),
    ]),
  };
}

/** What a broker says of itself is taken over its own link alone: epochs are small numbers, and no secret. */
function answerOwn<Request extends { readonly nodeId: NodeId }, Response>(
  method: ControlMethod<Request, Response>,
  answer: (request: Request) => Promise<Response>,
) {
  return controlHandler(method, (request, { peer }) => {
    if (request.nodeId === peer.nodeId) return answer(request);
    const text = `node ${peer.nodeId} speaks for broker ${request.nodeId}; expected its own id`;
    throw new HighwaterError('INVALID_REQUEST', text);
  });
}

/** Decided on the image, or made by the quorum itself. */
async function forward(
  { admin, voters }: ControlServiceOptions,
  unapplied: UnappliedRequests<Answer>,
  held: HeldChanges,
  request: ForwardRequest,
): Promise<ForwardResponse> {
  const change = voters.calls.get(request.path);
  if (change === undefined) return decideForwarded(admin, unapplied, held, request);
  return { response: await held.hold(request.request.length, () => change(request.request)) };
}

/** A majority confirms, after the question came, that this controller leads (rule B4.14). */
async function readCommitted({ quorum, machine }: ControlServiceOptions) {
  await quorum.readIndex();
  return { revision: machine.image.revision };
}

async function register(
  { queue, monitor: watch }: ControlServiceOptions,
  request: RegisterBrokerRequest,
) {
  const { response, revision } = await queue.decide((image) => {
    const before = image.brokers.get(request.nodeId);
    return decideRegistration(
      image,
      request,
      before === undefined ? 'gone' : presenceOf(watch.upkeep.sessions, before),
    );
  });
  const epoch = response.brokerEpoch === 'revision' ? brokerEpoch(revision) : response.brokerEpoch;
  watch.recordContact(request.nodeId, epoch);
  return { brokerEpoch: epoch, revision };
}

/** The lease is renewed only by a controller that had heard a majority when it answered (rule 6.7). */
async function heartbeat(
  options: ControlServiceOptions,
  request: HeartbeatRequest,
): Promise<HeartbeatResponse> {
  const { quorum, machine, queue, monitor: watch, clock, sessionMs, electionMs } = options;
  const { nodeId } = request;
  watch.recordContact(nodeId, request.brokerEpoch, request.diskFull);
  const { isActive, term } = quorum.status;
  const wallMs = Math.max(0, clock.wall());
  const head = { sessionMs, revision: machine.image.revision, term, wallMs };
  if (!isActive) {
    return {
      ...head,
      isActive: false,
      renewsLease: false,
      fenced: false,
      wasFenced: false,
      mayShutDown: false,
      nextStorageStamp: 0,
    };
  }
  const renewsStamp = takeStampTurn(watch.upkeep.sessions, nodeId);
  const { fences, rounds, moves } = watch.upkeep;
  const terms = { renewsStamp, fences, rounds, moves };
  // With the revision of the decision: a fence may have been on its way to its commit when the heartbeat came.
  const { response, revision } = await queue.decide((image) =>
    decideHeartbeat(image, request, terms),
  );
  const heardAt = quorum.status.quorumContactAt;
  const renewsLease =
    quorum.status.isActive && heardAt !== undefined && clock.now() - heardAt <= electionMs;
  return { ...head, ...response, revision, isActive: true, renewsLease };
}

async function alter(
  { queue, monitor: watch }: ControlServiceOptions,
  request: AlterPartitionsRequest,
) {
  watch.recordContact(request.nodeId, request.brokerEpoch);
  const { response, isChange } = await queue.decide((image) =>
    decideAlterPartitions(image, request, everyClusterRule, watch.upkeep.moves),
  );
  // All were refused. Who has lost its lead may not know the leader that resigns, and that is not said again.
  if (!isChange) await queue.confirm();
  return { partitions: response };
}

async function allocate({ queue }: ControlServiceOptions, request: AllocateProducerIdsRequest) {
  const { response } = await queue.decide((image) => decideProducerIds(image, request));
  return response;
}

function promises(
  { monitor: watch }: ControlServiceOptions,
  request: PromiseAnswersRequest,
): Promise<Record<string, never>> {
  watch.recordContact(request.nodeId, request.brokerEpoch);
  watch.onElectionReports(request, request.answers);
  return Promise.resolve({});
}

/** How long an answer waits for an event. */
const eventsWaitMs = 1_000;

/** Only the active controller records: another one would tell half of the story. */
async function events(
  { quorum, journal }: ControlServiceOptions,
  request: ReadEventsRequest,
  turn: (events: number) => Promise<void>,
): Promise<ReadEventsResponse> {
  const { knownSequence } = request;
  if (knownSequence > 0 && quorum.status.isActive)
    await journal.waitForEventAfter(knownSequence, eventsWaitMs);
  if (!quorum.status.isActive) throw notActive();
  const page = journal.read({
    fromSequence: request.fromSequence,
    kind: request.kind === '' ? undefined : request.kind,
    subject: request.subject === '' ? undefined : request.subject,
    limit: Math.min(Math.max(request.limit, 1), 1_000),
  });
  await turn(page.events.length);
  const recorded = page.events.map((event) => ({
    ...event,
    evidence: new Map(Object.entries(event.evidence).map(([name, value]) => [name, String(value)])),
  }));
  const { nextSequence, isCaughtUp: caughtUp, revision } = page;
  return { events: recorded, nextSequence, caughtUp, revision };
}
