/**
 * AlterPartitions: a leader's proposals to change the ISR or semi-sync set, or to give up
 * leadership. Each is a compare-and-set on one partition (rules proposals-need-current-epochs,
 * reject-ineligible-members, elr-below-min-isr and elections-compare-logs).
 *
 * Invariants:
 * 1. A proposal is accepted only if its broker, leader and partition epochs are current. A
 *    resignation need not match the partition epoch.
 * 2. An added replica must be eligible, and must still have the broker epoch that the leader saw.
 * 3. An accepted proposal always raises the partition epoch, which invalidates earlier proposals.
 * 4. k, the semi-sync replica count that elections rely on, rises only with a `settle` proposal.
 */

import type { PartitionProposal } from '../../../proto/generated/highwater/peer/v1/control.ts';
import { isServing, mayJoinIsr, partitionMinIsr } from '../../../proto/metadata/eligibility.ts';
import type { HostedPartition, MetadataImage } from '../../../proto/metadata/image.ts';
import type { MetadataRecord, PartitionState } from '../../../proto/metadata/records.ts';
import type { ErrorCode } from '../../../proto/model/errors.ts';
import {
  type NodeId,
  type PartitionNumber,
  sameMembers,
  type TopicId,
} from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import {
  type BrokerEpoch,
  type PartitionEpoch,
  partitionEpoch,
} from '../../../proto/model/offset.ts';
import { registeredBroker } from './brokers/heartbeat.ts';
import {
  type Decided,
  decided,
  type EventDraft,
  type Outcome,
  type Rejection,
  rejected,
} from './decision.ts';
import { type AvoidedBrokers, noAvoidedBrokers } from './elections/successor.ts';
import {
  electionStartedRecord,
  formatPartition,
  nextState,
  partitionChangedRecord,
  union,
  withElection,
  withIsr,
  without,
} from './partition-state.ts';
import { advanceReassignment } from './reassignment.ts';

interface AlterPartitions {
  readonly nodeId: NodeId;
  readonly brokerEpoch: BrokerEpoch;
  readonly partitions: readonly PartitionProposal[];
}

export interface ProposalResult {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  /** Empty if the proposal was accepted. */
  readonly code: ErrorCode | '';
  /** This and the following fields hold the controller's state, even after a rejection. */
  readonly partitionEpoch: PartitionEpoch;
  readonly isr: readonly NodeId[];
  readonly semiSyncMembers: readonly NodeId[];
  readonly semiSyncReplicas: number;
}

/**
 * Decides each proposal independently and commits the accepted ones as one change. A second
 * proposal for the same partition is left undecided, and the leader retries it.
 *
 * Reassignment steps that become possible follow in the same change. The result carries the
 * partition epoch from before those steps, so the leader must learn of them from the metadata
 * before it can propose again. A yielding leader's election also starts in the same change, so that
 * no image shows the ISR shrink without it.
 */
export function decideAlterPartitions(
  image: MetadataImage,
  request: AlterPartitions,
  avoided: AvoidedBrokers = noAvoidedBrokers,
): Outcome<readonly ProposalResult[]> {
  const broker = registeredBroker(image, request);
  if ('code' in broker) return broker;
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  const results: ProposalResult[] = [];
  const seen = new Set<string>();
  for (const proposal of request.partitions) {
    const key = `${proposal.topicId}/${proposal.partition}`;
    if (seen.has(key)) {
      results.push(toResult(image, proposal, duplicateProposal));
      continue;
    }
    seen.add(key);
    const verdict = evaluateProposal(image, request.nodeId, proposal);
    const result = toResult(image, proposal, verdict);
    const topic = image.topics.get(proposal.topicId);
    if (verdict.kind === 'rejected' || topic === undefined) {
      results.push(result);
      continue;
    }
    records.push(verdict.record);
    if (verdict.event !== undefined) events.push(verdict.event);
    const hosted = { topic, partition: verdict.state };
    const yielded = decideYield(image, hosted, proposal.offeredTo);
    // If a yielding leader saw success, it would keep leading until it learned of the election.
    results.push(yielded === undefined ? result : { ...result, code: 'FENCED_LEADER_EPOCH' });
    const steps = yielded ?? advanceReassignment(image, hosted, avoided);
    records.push(...steps.records);
    events.push(...steps.events);
  }
  return decided(results, records, events);
}

const duplicateProposal = rejected(
  'OUTCOME_UNKNOWN',
  'the ISR change request lists the same partition twice',
);

function toResult(
  image: MetadataImage,
  { topicId, partition }: PartitionProposal,
  verdict: ProposalVerdict,
): ProposalResult {
  const state =
    verdict.kind === 'accepted'
      ? verdict.state
      : image.topics.get(topicId)?.partitions.get(partition);
  return {
    topicId,
    partition,
    code: verdict.kind === 'accepted' ? '' : verdict.code,
    partitionEpoch: state?.partitionEpoch ?? partitionEpoch(0),
    isr: state?.isr ?? [],
    semiSyncMembers: state?.semiSyncMembers ?? [],
    semiSyncReplicas: state?.semiSyncReplicas ?? 0,
  };
}

type ProposalVerdict =
  | {
      readonly kind: 'accepted';
      readonly state: PartitionState;
      readonly record: MetadataRecord;
      readonly event: EventDraft | undefined;
    }
  | Rejection;

/** The caller has already verified the broker epoch of `sender`. */
function evaluateProposal(
  image: MetadataImage,
  sender: NodeId,
  proposal: PartitionProposal,
): ProposalVerdict {
  const { topicId } = proposal;
  const topic = image.topics.get(topicId);
  if (topic === undefined)
    return rejected('UNKNOWN_TOPIC', `topic ${topicId} does not exist`, { topicId });
  const partition = topic.partitions.get(proposal.partition);
  if (partition === undefined) {
    const details = { topic: topic.name, partition: proposal.partition };
    return rejected(
      'UNKNOWN_PARTITION',
      `partition ${topic.name}/${proposal.partition} does not exist`,
      details,
    );
  }
  const hosted = { topic, partition };
  const stale = validateLeadership(hosted, sender, proposal);
  if (stale !== undefined) return stale;
  if (proposal.resigns) return acceptResignation(hosted, sender, proposal);
  if (proposal.partitionEpoch !== partition.partitionEpoch) {
    const details = { given: proposal.partitionEpoch, partitionEpoch: partition.partitionEpoch };
    return rejected(
      'STALE_PARTITION_EPOCH',
      `${formatPartition(hosted)} is at partition epoch ${details.partitionEpoch}, not ${details.given}`,
      details,
    );
  }
  // This needs the epoch check: a transfer may have been cancelled and restarted, with writes
  // between.
  if (proposal.transferredTo !== undefined) return acceptTransfer(hosted, proposal.transferredTo);
  if (proposal.isVerified) return acceptVerification(hosted, sender);
  return (
    validateIsr(image, hosted, proposal) ??
    validateSemiSync(hosted, proposal) ??
    acceptIsrChange(hosted, proposal)
  );
}

function validateLeadership(
  hosted: HostedPartition,
  sender: NodeId,
  proposal: PartitionProposal,
): Rejection | undefined {
  const { partition } = hosted;
  const details = { leaderEpoch: partition.leaderEpoch, given: proposal.leaderEpoch };
  if (proposal.leaderEpoch < partition.leaderEpoch) {
    return rejected(
      'FENCED_LEADER_EPOCH',
      `${formatPartition(hosted)}: leader epoch ${details.given} is stale`,
      details,
    );
  }
  if (proposal.leaderEpoch > partition.leaderEpoch) {
    return rejected(
      'UNKNOWN_LEADER_EPOCH',
      `${formatPartition(hosted)}: leader epoch ${details.given} is newer than the controller's`,
      details,
    );
  }
  return partition.leader === sender
    ? undefined
    : rejected(
        'NOT_LEADER',
        `broker ${sender} is not the leader of ${formatPartition(hosted)}`,
        details,
      );
}

function validateIsr(
  image: MetadataImage,
  hosted: HostedPartition,
  { isr }: PartitionProposal,
): Rejection | undefined {
  const { partition } = hosted;
  const members = isr.map(({ nodeId }) => nodeId);
  const subject = formatPartition(hosted);
  if (new Set(members).size < members.length) {
    return rejected('INVALID_REQUEST', `${subject}: the proposed ISR lists a broker twice`);
  }
  const nonReplica = members.find((node) => !partition.replicas.includes(node));
  if (nonReplica !== undefined) {
    return rejected('INVALID_REQUEST', `${subject}: broker ${nonReplica} is not a replica`);
  }
  if (partition.leader === undefined || !members.includes(partition.leader)) {
    return rejected('INVALID_REQUEST', `${subject}: the proposed ISR does not contain the leader`);
  }
  for (const { nodeId, brokerEpoch } of isr) {
    const registered = image.brokers.get(nodeId)?.brokerEpoch;
    const isAdded = !partition.isr.includes(nodeId);
    // A broker that restarted after the leader checked its log may have lost records
    // (rule reject-ineligible-members).
    const isSameIncarnation = registered === brokerEpoch;
    const mayJoin = !isAdded || mayJoinIsr(image, hosted, nodeId);
    if (isSameIncarnation && mayJoin) continue;
    const details = { nodeId, proposed: brokerEpoch, registered: registered ?? 'none' };
    return rejected(
      'INELIGIBLE_REPLICA',
      `${subject}: broker ${nodeId} is not eligible to join the ISR`,
      details,
    );
  }
  return undefined;
}

function validateSemiSync(
  hosted: HostedPartition,
  proposal: PartitionProposal,
): Rejection | undefined {
  const { partition } = hosted;
  const { semiSync, semiSyncReplicas: k, isr } = proposal;
  if (semiSync === 'unspecified') return undefined;
  const subject = formatPartition(hosted);
  // The leader evaluated semi-sync against the committed ISR, so the ISR must not change with it.
  if (
    !sameMembers(
      isr.map(({ nodeId }) => nodeId),
      partition.isr,
    )
  ) {
    return rejected(
      'INVALID_REQUEST',
      `${subject}: one proposal cannot change both the ISR and the semi-sync set`,
    );
  }
  if (semiSync === 'close') return undefined;
  const max = semiSync === 'settle' ? partition.isr.length : partition.replicas.length;
  if (Number.isInteger(k) && k >= 1 && k <= max) return undefined;
  const details = { semiSyncReplicas: k, from: 1, to: max };
  return rejected(
    'INVALID_REQUEST',
    `${subject}: the semi-sync replica count is ${k}; expected 1 to ${max}`,
    details,
  );
}

function acceptIsrChange(hosted: HostedPartition, proposal: PartitionProposal): ProposalVerdict {
  const { topic, partition } = hosted;
  const isr = proposal.isr.map(({ nodeId }) => nodeId);
  const sets = withIsr(partition, isr);
  const semiSync = semiSyncAfter(partition, sets.semiSyncMembers, proposal);
  const state = nextState(topic, partition, { ...sets, ...semiSync });
  const mayRelax = proposal.semiSync === 'settle' || proposal.semiSync === 'close';
  const isKept = without(partition.semiSyncMembers, state.semiSyncMembers).length === 0;
  const isRaised =
    partition.semiSyncMembers.length > 0 && state.semiSyncReplicas > partition.semiSyncReplicas;
  invariant(
    mayRelax || (isKept && !isRaised),
    'only a settle or close proposal may remove semi-sync members or raise their required count',
  );
  return {
    kind: 'accepted',
    state,
    record: partitionChangedRecord(topic.topicId, state),
    event: isrEvent(hosted, state, proposal),
  };
}

/**
 * `open` adds the ISR to the members and can only lower k, because earlier acknowledgements depend
 * on the members and k of their time. `settle` may shrink the members and raise k, because k
 * current ISR members have stored all of those records.
 */
function semiSyncAfter(
  before: PartitionState,
  members: readonly NodeId[],
  { semiSync, semiSyncReplicas: k }: PartitionProposal,
): Pick<PartitionState, 'semiSyncMembers' | 'semiSyncReplicas'> {
  switch (semiSync) {
    case 'unspecified':
      return { semiSyncMembers: members, semiSyncReplicas: before.semiSyncReplicas };
    case 'open': {
      const isInUse = before.semiSyncMembers.length > 0;
      return {
        semiSyncMembers: union(members, before.isr),
        semiSyncReplicas: isInUse ? Math.min(before.semiSyncReplicas, k) : k,
      };
    }
    case 'settle':
      return { semiSyncMembers: before.isr, semiSyncReplicas: k };
    case 'close':
      return { semiSyncMembers: [], semiSyncReplicas: 0 };
  }
}

/** Starts an election after the leader restarted or failed a write. It may win again (rule truncate-by-epoch). */
function acceptResignation(
  hosted: HostedPartition,
  sender: NodeId,
  proposal: PartitionProposal,
): ProposalVerdict {
  const { topic, partition } = hosted;
  const state = nextState(topic, partition, withElection(partition, 'resigned'));
  const details = { leaderEpoch: state.leaderEpoch, ...Object.fromEntries(proposal.details) };
  const reason = proposal.reason === '' ? `broker ${sender} resigned as leader` : proposal.reason;
  const event = {
    kind: 'election-started',
    subject: formatPartition(hosted),
    reason,
    details,
  } as const;
  return { kind: 'accepted', state, record: electionStartedRecord(topic.topicId, state), event };
}

/** Lets a reassignment delete replicas, now that one that stays is known to be intact. */
function acceptVerification(hosted: HostedPartition, sender: NodeId): ProposalVerdict {
  const { topic, partition } = hosted;
  const subject = formatPartition(hosted);
  if (!partition.needsVerification || partition.removing.includes(sender))
    return rejected(
      'INVALID_REQUEST',
      `${subject}: no reassignment waits for broker ${sender} to verify its log`,
    );
  const state = nextState(topic, partition, { needsVerification: undefined });
  const reason = `broker ${sender} has verified its log`;
  const event = { kind: 'reassignment-advanced', subject, reason, details: {} } as const;
  return { kind: 'accepted', state, record: partitionChangedRecord(topic.topicId, state), event };
}

function acceptTransfer(hosted: HostedPartition, successor: NodeId): ProposalVerdict {
  const { topic, partition } = hosted;
  const subject = formatPartition(hosted);
  if (partition.successor !== successor) {
    const details = { successor, requested: partition.successor ?? 'none' };
    return rejected(
      'STALE_PARTITION_EPOCH',
      `${subject}: no leadership transfer to broker ${successor} is in progress`,
      details,
    );
  }
  const state = nextState(topic, partition, withElection(partition, 'planned'));
  const details = { leaderEpoch: state.leaderEpoch, successor };
  const reason = 'the leadership transfer target has caught up with the leader';
  const event = { kind: 'election-started', subject, reason, details } as const;
  return { kind: 'accepted', state, record: electionStartedRecord(topic.topicId, state), event };
}

function isrEvent(
  hosted: HostedPartition,
  state: PartitionState,
  proposal: PartitionProposal,
): EventDraft | undefined {
  const { partition } = hosted;
  const isSame = sameMembers(partition.isr, state.isr);
  if (isSame && proposal.semiSync === 'unspecified') return undefined;
  const details = {
    ...Object.fromEntries(proposal.details),
    before: partition.isr.join(','),
    isr: state.isr.join(','),
    elr: state.elr.join(','),
    semiSyncMembers: state.semiSyncMembers.join(','),
    semiSyncReplicas: state.semiSyncReplicas,
    leaderEpoch: state.leaderEpoch,
  };
  const subject = formatPartition(hosted);
  if (!isSame) return { kind: 'isr-changed', subject, reason: proposal.reason, details };
  const reason =
    state.semiSyncMembers.length === 0
      ? 'no acknowledged records depend on semi-sync replication any more'
      : 'updated the replicas that elections must consult for semi-sync writes';
  return { kind: 'semi-sync-changed', subject, reason, details };
}

/**
 * Starts the election for a leader that yields because its followers cannot reach it (rule isolated-leader-yields).
 * Returns undefined if the leader still has min ISR, or if the others could not reach it either.
 *
 * The whole ISR moves to the ELR, so the old leader can win again if the others are really gone.
 * The winner starts alone in the ISR and cannot yield until a follower has joined it. If no broker
 * can reach any other, leadership therefore moves only once.
 */
function decideYield(
  image: MetadataImage,
  shrunk: HostedPartition,
  successor: NodeId | undefined,
): Decided<undefined> | undefined {
  const { topic, partition } = shrunk;
  if (successor === undefined || partition.leader === undefined) return undefined;
  const members = without([...partition.isr, ...partition.elr], [partition.leader]);
  if (!members.includes(successor) || !isServing(image, successor)) return undefined;
  const minimum = partitionMinIsr(topic, partition);
  const others = without(partition.replicas, partition.isr).filter((node) =>
    isServing(image, node),
  );
  if (partition.isr.length >= minimum || others.length < minimum) return undefined;
  const election = { ...withElection(partition, 'planned'), successor };
  const state = nextState(topic, partition, { ...withIsr(partition, []), ...election });
  const reason = `broker ${partition.leader} yields leadership because its followers cannot reach it`;
  const details = { leaderEpoch: state.leaderEpoch, successor };
  return decided(
    undefined,
    [electionStartedRecord(topic.topicId, state)],
    [{ kind: 'election-started', subject: formatPartition(shrunk), reason, details }],
  );
}
