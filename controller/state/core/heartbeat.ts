/**
 * What a heartbeat lets the controller decide: unfence a broker that has caught up with the metadata,
 * renew its storage stamp, stop it in order.
 */
import { electsFromInSync } from '../../../proto/metadata/eligibility.ts';
import {
  type BrokerImage,
  type MetadataImage,
  partitionOf,
  partitionsOn,
} from '../../../proto/metadata/image.ts';
import { record } from '../../../proto/metadata/records.ts';
import { formatHostPort } from '../../../proto/model/host-port.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type { BrokerEpoch, Revision } from '../../../proto/model/offset.ts';
import { decided, type EventDraft, type Outcome, type Refused, refused } from './decision.ts';
import { type FencesState, fence } from './fencing.ts';
import type { MovesState } from './moves-state.ts';
import { without } from './partition-step.ts';
import { type RoundsState, roundOf } from './rounds.ts';
import { type ClusterRules, everyClusterRule } from './rules.ts';
import { lastResortFor } from './successor.ts';

/** What a broker reports. It has stored its epoch before the first one. */
export interface Heartbeat {
  readonly nodeId: NodeId;
  readonly brokerEpoch: BrokerEpoch;
  /** How far its image has come. */
  readonly revision: Revision;
  readonly wantsShutdown: boolean;
  /** The stamp that its directory holds. */
  readonly storageStamp: number;
  readonly diskFailing: boolean;
}

export interface HeartbeatAnswer {
  readonly fenced: boolean;
  /** Until this heartbeat, wholly or in part. */
  readonly wasFenced: boolean;
  /** No leadership is left here that could be moved. */
  readonly mayShutDown: boolean;
  /** The stamp to store next; the reported one if it is not time yet. */
  readonly nextStorageStamp: number;
}

/** What the controller brings to a heartbeat. */
interface HeartbeatTerms {
  /** The last stamp is a minute old. */
  readonly renewsStamp: boolean;
  /** A fence that takes several changes makes one for each heartbeat. */
  readonly fences: FencesState;
  readonly rounds: Pick<RoundsState, 'open'>;
  readonly moves: Pick<MovesState, 'inFlight'>;
}

/** Decides what follows from a heartbeat. */
export function decideHeartbeat(
  image: MetadataImage,
  request: Heartbeat,
  terms: HeartbeatTerms,
  rules: ClusterRules = everyClusterRule,
): Outcome<HeartbeatAnswer> {
  const broker = registeredBroker(image, request, rules);
  if ('code' in broker) return broker;
  const { renewsStamp, fences } = terms;
  const { nodeId, brokerEpoch } = broker;
  const named = { nodeId, brokerEpoch };
  const subject = `broker ${nodeId}`;
  const nextStorageStamp = broker.storageStamp + (renewsStamp ? 1 : 0);
  const answer = (fenced: boolean, mayShutDown = false): HeartbeatAnswer => ({
    fenced,
    wasFenced: false,
    mayShutDown,
    nextStorageStamp,
  });
  const letServe = (reason: string): Outcome<HeartbeatAnswer> => {
    const evidence = { brokerEpoch, revision: request.revision };
    return decided(
      { ...answer(false), wasFenced: true },
      [record('brokerUnfenced', named)],
      [{ kind: 'broker-unfenced', subject, reason, evidence }, ...sharedAddress(image, broker)],
    );
  };

  if (broker.state === 'fenced') {
    const hasMetadata = request.revision >= brokerEpoch || !rules.awaitsMetadata;
    const isReady = hasMetadata && !request.diskFailing;
    if (!isReady || request.wantsShutdown) return decided(answer(true, request.wantsShutdown));
    return letServe('caught up with the metadata');
  }
  if (request.diskFailing) {
    const step = fence(image, broker, { reason: 'its disk is failing', fences }, rules);
    return decided(answer(step.isFenced), step.records, step.events);
  }
  if (
    request.wantsShutdown &&
    !hasMovableLeadership(image, broker) &&
    !isHandingOver(image, terms, nodeId)
  ) {
    const step = fence(image, broker, { reason: 'orderly stop', fences }, rules);
    return decided(answer(step.isFenced, step.isFenced), step.records, step.events);
  }
  if (!request.wantsShutdown && broker.state === 'stopping')
    return letServe('it is back before its fence was complete');
  if (request.wantsShutdown && broker.state === 'active') {
    const event = { kind: 'broker-stopping', subject, reason: 'asked to stop' };
    return decided(
      answer(false),
      [record('brokerStopping', named)],
      [{ ...event, evidence: { leaders: image.hosting.get(nodeId)?.leaders ?? 0 } } as EventDraft],
    );
  }
  // Further ahead than the next one it is where the quorum has forgotten stamps that it gave out.
  const { storageStamp } = request;
  const isConfirmed = storageStamp > broker.storageStamp;
  return isConfirmed
    ? decided({ ...answer(false), nextStorageStamp: storageStamp }, [
        record('brokerStamped', { ...named, storageStamp }),
      ])
    : decided(answer(false));
}

/** The broker that a message of this incarnation comes from, or why it changes nothing (rule 6.2). */
export function registeredBroker(
  image: Pick<MetadataImage, 'brokers'>,
  request: { readonly nodeId: NodeId; readonly brokerEpoch: BrokerEpoch },
  rules: ClusterRules = everyClusterRule,
): BrokerImage | Refused {
  const { nodeId, brokerEpoch } = request;
  const broker = image.brokers.get(nodeId);
  if (broker === undefined) {
    return refused('UNKNOWN_BROKER', `broker ${nodeId} is not registered`, { nodeId });
  }
  if (broker.brokerEpoch === brokerEpoch || !rules.comparesSender) return broker;
  const registered = broker.brokerEpoch;
  return refused(
    'STALE_BROKER_EPOCH',
    `broker ${nodeId} is registered under epoch ${registered}, not ${brokerEpoch}`,
    { nodeId, brokerEpoch, registered },
  );
}

/**
 * Clients reach only one of two brokers that advertise the same address, and all else looks well. It is told and not
 * refused: a broker that has just died may have left its address to this one.
 */
function sharedAddress(image: MetadataImage, broker: BrokerImage): EventDraft[] {
  const address = formatHostPort(broker);
  const other = [...image.brokers.values()].find(
    (one) => one.state === 'active' && formatHostPort(one) === address,
  );
  if (other === undefined) return [];
  return [
    {
      kind: 'address-shared',
      subject: `broker ${broker.nodeId}`,
      reason: `broker ${other.nodeId} advertises the same address, so clients reach only one of them: each needs an advertised-listen of its own`,
      evidence: { address, other: other.nodeId },
    },
  ];
}

/** Stopping waits for the leaderships that somebody else can take, not for the others. */
function hasMovableLeadership(image: MetadataImage, broker: BrokerImage): boolean {
  if ((image.hosting.get(broker.nodeId)?.leaders ?? 0) === 0) return false;
  for (const { partition } of partitionsOn(image, broker.nodeId)) {
    if (partition.leader === broker.nodeId && lastResortFor(image, partition) !== undefined) {
      return true;
    }
  }
  return false;
}

/**
 * A hand-over ends with its round, for the leader and for its successor. The answer of a fenced broker does not count
 * there: a replica that lacks the last records could win before the other of the two has answered, or the round would wait
 * for it until it is back, as it may for any semi-sync member. A round that may wait for dead brokers is not waited for,
 * nor one that is overdue. It is found by its move: the round may be opened by the very change that this heartbeat is
 * decided in, and is among the open ones only once that is committed.
 */
function isHandingOver(
  image: MetadataImage,
  { moves, rounds }: HeartbeatTerms,
  node: NodeId,
): boolean {
  return [...moves.inFlight.values()].some(({ leader, topicId, partition }) => {
    const state = partitionOf(image, topicId, partition);
    if (state?.successor === undefined || state.leader !== undefined) return false;
    if (roundOf(rounds, topicId, partition)?.isOverdue) return false;
    const isNeeded = !electsFromInSync({ ...state, isr: without(state.isr, [node]) });
    // A snapshot that shows the move in its round does not tell who led: it may be any of those in sync.
    const mayHaveLed = leader === undefined || leader === node;
    const takesPart = mayHaveLed || node === state.successor || isNeeded;
    return takesPart && state.isr.includes(node) && electsFromInSync(state);
  });
}
