/** Broker heartbeats: unfencing, storage stamps, disk failures and controlled shutdown. */
import {
  canElectFromIsr,
  copiesForWrites,
  delaysWrites,
  isServing,
} from '../../../../proto/metadata/eligibility.ts';
import {
  type BrokerImage,
  type MetadataImage,
  partitionOf,
  partitionsOn,
} from '../../../../proto/metadata/image.ts';
import { record } from '../../../../proto/metadata/records.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import { formatHostPort } from '../../../../proto/model/network/host-port.ts';
import type { BrokerEpoch, Revision } from '../../../../proto/model/offset.ts';
import { decided, type EventDraft, type Outcome, type Rejection, rejected } from '../decision.ts';
import { type ElectionTracker, findElection } from '../elections/election-tracker.ts';
import { chooseFallbackSuccessor } from '../elections/successor.ts';
import type { TransferTracker } from '../elections/transfer-tracker.ts';
import { without } from '../partition-state.ts';
import { type FencesState, fence } from './fencing.ts';

/** A broker persists its epoch before it sends its first heartbeat. */
export interface Heartbeat {
  readonly nodeId: NodeId;
  readonly brokerEpoch: BrokerEpoch;
  /** The metadata revision that the broker has applied. */
  readonly revision: Revision;
  readonly wantsShutdown: boolean;
  /** The stamp stored in the broker's data directory. */
  readonly storageStamp: number;
  readonly diskFailing: boolean;
}

export interface HeartbeatResult {
  readonly fenced: boolean;
  /** The broker was fully or partly fenced until this heartbeat. */
  readonly wasFenced: boolean;
  /** Controlled shutdown is complete: no transferable leadership remains. */
  readonly mayShutDown: boolean;
  /** The stamp that the broker should store. Unchanged unless a renewal is due. */
  readonly nextStorageStamp: number;
}

/** The controller's in-memory state that a heartbeat decision needs. */
interface HeartbeatContext {
  /** Whether a new storage stamp is due. */
  readonly renewsStamp: boolean;
  /** Each heartbeat advances a batched fence by one batch. */
  readonly fences: FencesState;
  readonly elections: Pick<ElectionTracker, 'open'>;
  readonly transfers: Pick<TransferTracker, 'inFlight' | 'full'>;
}

export function decideHeartbeat(
  image: MetadataImage,
  request: Heartbeat,
  context: HeartbeatContext,
): Outcome<HeartbeatResult> {
  const broker = registeredBroker(image, request);
  if ('code' in broker) return broker;
  const { renewsStamp, fences } = context;
  const { nodeId, brokerEpoch } = broker;
  const incarnation = { nodeId, brokerEpoch };
  const subject = `broker ${nodeId}`;
  // Either the heartbeat was delayed, or the machine was reverted with its memory. In that case the
  // renewal skips a stamp, from which the broker can tell (rule mark-suspects-first).
  const isBehind = request.storageStamp < broker.storageStamp;
  const nextStorageStamp = broker.storageStamp + (renewsStamp || isBehind ? 1 : 0);
  const result = (fenced: boolean, mayShutDown = false): HeartbeatResult => ({
    fenced,
    wasFenced: false,
    mayShutDown,
    nextStorageStamp,
  });
  const unfence = (reason: string): Outcome<HeartbeatResult> => {
    const details = { brokerEpoch, revision: request.revision };
    return decided(
      { ...result(false), wasFenced: true },
      [record('brokerUnfenced', incarnation)],
      [
        { kind: 'broker-unfenced', subject, reason, details },
        ...sharedAddressEvents(image, broker),
      ],
    );
  };

  if (broker.state === 'fenced') {
    // A broker may serve only once it has applied its own registration (rule unfence-when-caught-up).
    const hasMetadata = request.revision >= brokerEpoch;
    const isReady = hasMetadata && !request.diskFailing && !isBehind;
    if (!isReady || request.wantsShutdown) return decided(result(true, request.wantsShutdown));
    return unfence('the broker caught up with the metadata');
  }
  if (request.diskFailing) {
    const reason = 'the broker reported a failing disk';
    const step = fence(image, broker, { reason, fences });
    return decided(result(step.isFenced), step.records, step.events);
  }
  if (
    request.wantsShutdown &&
    !hasTransferableLeadership(image, broker) &&
    !awaitsDegradedReplica(image, context, nodeId) &&
    !isNeededByTransfer(image, context, nodeId)
  ) {
    const step = fence(image, broker, { reason: 'controlled shutdown', fences });
    return decided(result(step.isFenced, step.isFenced), step.records, step.events);
  }
  if (!request.wantsShutdown && broker.state === 'stopping')
    return unfence('the broker reconnected before fencing completed');
  if (request.wantsShutdown && broker.state === 'active') {
    const event = { kind: 'broker-stopping', subject, reason: 'controlled shutdown requested' };
    return decided(
      result(false),
      [record('brokerStopping', incarnation)],
      [{ ...event, details: { leaders: image.hosting.get(nodeId)?.leaders ?? 0 } } as EventDraft],
    );
  }
  // Accept any higher stamp: after a quorum recovery, the broker can be several stamps ahead.
  const { storageStamp } = request;
  const isConfirmed = storageStamp > broker.storageStamp;
  return isConfirmed
    ? decided({ ...result(false), nextStorageStamp: storageStamp }, [
        record('brokerStamped', { ...incarnation, storageStamp }),
      ])
    : decided(result(false));
}

/**
 * Whether the heartbeat only renews a lease, and so need not wait for the changes in flight. Those of
 * a large failover can take longer than the lease. `pending` includes them, because one may fence
 * this very broker (rule broker-leases).
 */
export function isRoutineHeartbeat(
  committed: Pick<MetadataImage, 'brokers'>,
  pending: Pick<MetadataImage, 'brokers'>,
  { nodeId, brokerEpoch, wantsShutdown, diskFailing }: Heartbeat,
): boolean {
  const isActiveIn = ({ brokers }: typeof committed): boolean =>
    isServing({ brokers }, nodeId) && brokers.get(nodeId)?.brokerEpoch === brokerEpoch;
  return !wantsShutdown && !diskFailing && isActiveIn(committed) && isActiveIn(pending);
}

/** Looks up the sender of a request, rejecting an unknown broker or a stale epoch (rule fencing-epochs). */
export function registeredBroker(
  image: Pick<MetadataImage, 'brokers'>,
  request: { readonly nodeId: NodeId; readonly brokerEpoch: BrokerEpoch },
): BrokerImage | Rejection {
  const { nodeId, brokerEpoch } = request;
  const broker = image.brokers.get(nodeId);
  if (broker === undefined) {
    return rejected('UNKNOWN_BROKER', `broker ${nodeId} is not registered`, { nodeId });
  }
  if (broker.brokerEpoch === brokerEpoch) return broker;
  const registered = broker.brokerEpoch;
  return rejected(
    'STALE_BROKER_EPOCH',
    `broker ${nodeId} is registered under epoch ${registered}, not ${brokerEpoch}`,
    { nodeId, brokerEpoch, registered },
  );
}

/**
 * Warns when two active brokers advertise the same address, which is otherwise hard to diagnose. It
 * is not an error, because the other broker may have just died and freed the address.
 */
function sharedAddressEvents(image: MetadataImage, broker: BrokerImage): EventDraft[] {
  const address = formatHostPort(broker);
  const other = image.brokers
    .values()
    .find((candidate) => candidate.state === 'active' && formatHostPort(candidate) === address);
  if (other === undefined) return [];
  return [
    {
      kind: 'duplicate-address',
      subject: `broker ${broker.nodeId}`,
      reason: `broker ${other.nodeId} advertises the same address, so clients can reach only one of them; give each broker its own advertised-listen`,
      details: { address, other: other.nodeId },
    },
  ];
}

/** Controlled shutdown waits only for leaderships that another replica can take. */
function hasTransferableLeadership(image: MetadataImage, broker: BrokerImage): boolean {
  if ((image.hosting.get(broker.nodeId)?.leaders ?? 0) === 0) return false;
  for (const { partition } of partitionsOn(image, broker.nodeId)) {
    if (
      partition.leader === broker.nodeId &&
      chooseFallbackSuccessor(image, partition) !== undefined
    ) {
      return true;
    }
  }
  return false;
}

/**
 * Whether a degraded replica must rejoin an ISR before this broker leaves it, so that writes go on.
 * One whose disk is still full cannot rejoin, and is not waited for.
 */
function awaitsDegradedReplica(
  image: MetadataImage,
  { transfers }: HeartbeatContext,
  node: NodeId,
): boolean {
  const canReturn = (other: NodeId): boolean =>
    delaysWrites(image, other) && isServing(image, other) && !transfers.full.has(other);
  if (!image.brokers.values().some(({ nodeId }) => canReturn(nodeId))) return false;
  return partitionsOn(image, node).some((hosted) => {
    const { isr, replicas, adding } = hosted.partition;
    const isNeeded = isr.includes(node) && isr.length <= copiesForWrites(hosted);
    return isNeeded && without(replicas, [...isr, ...adding]).some(canReturn);
  });
}

/**
 * Whether a leadership transfer's election still needs this broker. A fenced broker's report does
 * not count. Fencing the old leader or the successor could let a replica without the latest records
 * win, and fencing a needed semi-sync member would block the election until it returns. Elections
 * that are overdue or may be waiting for dead brokers are ignored.
 *
 * This searches the transfers, because an election started in the same batch as this heartbeat is
 * not tracked until it commits.
 */
function isNeededByTransfer(
  image: MetadataImage,
  { transfers, elections }: HeartbeatContext,
  node: NodeId,
): boolean {
  return transfers.inFlight.values().some(({ leader, topicId, partition }) => {
    const state = partitionOf(image, topicId, partition);
    if (state?.successor === undefined || state.leader !== undefined) return false;
    if (findElection(elections, topicId, partition)?.isOverdue) return false;
    const isNeeded = !canElectFromIsr({ ...state, isr: without(state.isr, [node]) });
    // A controller restored from a snapshot does not know the old leader. It may be any ISR member.
    const mayHaveLed = leader === undefined || leader === node;
    const takesPart = mayHaveLed || node === state.successor || isNeeded;
    return takesPart && state.isr.includes(node) && canElectFromIsr(state);
  });
}
