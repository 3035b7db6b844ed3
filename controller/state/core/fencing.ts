/**
 * What a broker's end means for the partitions that it holds: it leaves every in-sync set, and where
 * it led a round is opened. The dead last leader is not kept in the in-sync set (rule B3.8); below the
 * minimum it stays eligible (rule B3.7).
 *
 * Every node applies a change in one turn, and hears nobody meanwhile: one of ten thousand partitions would cost
 * the quorum its leader and the brokers their leases, just when a node is missing. So a broker with many partitions
 * leaves them over several changes. From the first on it counts as stopping, which no set lets in (rule B3.3).
 */
import {
  type BrokerImage,
  type HostedPartition,
  type MetadataImage,
  partitionsOn,
} from '../../../proto/metadata/image.ts';
import { type MetadataRecord, record } from '../../../proto/metadata/records.ts';
import type { NodeId, PartitionNumber, TopicId } from '../../../proto/model/ids.ts';
import type { EventDraft } from './decision.ts';
import {
  changed,
  countsInElections,
  opened,
  stepped,
  withIsr,
  without,
  withRound,
  withSuspect,
} from './partition-step.ts';
import { type ClusterRules, everyClusterRule } from './rules.ts';

/** How many partitions felt it. */
export interface FencingCounts {
  readonly leaderships: number;
  readonly inSync: number;
  readonly suspects: number;
}

/**
 * How far a replica's log can be trusted (rule 6.6). An `unconfirmed` log looks intact but went
 * through an unclean shutdown. A `suspect` log is known or likely to have lost records.
 */
export type LogTrust = 'intact' | 'unconfirmed' | 'suspect';

/**
 * Builds the records that remove a broker from the ISR of these partitions and record how far its
 * logs can be trusted. Without `trustOf`, the logs are intact and only the process is gone.
 */
export function releasePartitions(
  partitions: readonly HostedPartition[],
  node: NodeId,
  trustOf?: (hosted: HostedPartition) => LogTrust,
  rules: ClusterRules = everyClusterRule,
): { readonly records: MetadataRecord[]; readonly counts: FencingCounts } {
  const records: MetadataRecord[] = [];
  const counts = { leaderships: 0, inSync: 0, suspects: 0 };
  for (const hosted of partitions) {
    const { topic, partition } = hosted;
    const trust = trustOf?.(hosted) ?? 'intact';
    const becomesSuspect = trust === 'suspect' && !partition.suspects.includes(node);
    const becomesUnconfirmed =
      rules.marksUnconfirmed &&
      trust === 'unconfirmed' &&
      countsInElections(partition, node) &&
      !partition.unconfirmed.includes(node);
    const isLeader = partition.leader === node;
    const wasInSync = partition.isr.includes(node);
    if (!becomesSuspect && !becomesUnconfirmed && !wasInSync) continue;
    const kept = isLeader && !rules.releasesLeader ? [] : [node];
    const sets = {
      ...(becomesSuspect
        ? withSuspect(partition, node, rules)
        : withIsr(partition, without(partition.isr, kept), rules)),
      unconfirmed: becomesUnconfirmed ? [...partition.unconfirmed, node] : partition.unconfirmed,
    };
    if (isLeader) counts.leaderships++;
    if (wasInSync) counts.inSync++;
    if (becomesSuspect) counts.suspects++;
    const { topicId } = topic;
    records.push(
      isLeader
        ? opened(
            topicId,
            stepped(
              topic,
              partition,
              { ...sets, ...withRound(partition, 'leader-lost', rules) },
              rules,
            ),
          )
        : changed(topicId, stepped(topic, partition, sets, rules)),
    );
  }
  return { records, counts };
}

/** Lives in memory. */
export interface FencesState {
  /** Partitions that one change takes a broker out of. */
  readonly releasedAtOnce: number;
  /**
   * Where each broker was still in sync when all its partitions were looked through last. It only spares the steps
   * in between that search: the last one makes it again, so nothing rests on it.
   */
  readonly left: Map<NodeId, readonly Place[]>;
}

interface Place {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
}

export function createFences(releasedAtOnce: number): FencesState {
  return { releasedAtOnce, left: new Map() };
}

/** One change on the way to a fence. */
export interface FencingStep {
  readonly records: readonly MetadataRecord[];
  /** Of the first step and of the last; each counts the partitions that were left before it. */
  readonly events: readonly EventDraft[];
  /** False: it is decided again, on the image that these records leave. */
  readonly isFenced: boolean;
}

interface Fencing {
  readonly fences: FencesState;
  readonly reason: string;
  readonly evidence?: EventDraft['evidence'];
}

/** Fences one incarnation, or goes on with that. Its sets first: no committed state names a fenced member (invariant S10). */
export function fence(
  image: MetadataImage,
  { nodeId, brokerEpoch, state }: BrokerImage,
  { fences, reason, evidence }: Fencing,
  rules: ClusterRules = everyClusterRule,
): FencingStep {
  const { releasedAtOnce } = fences;
  const noted = state === 'stopping' ? takeNoted(fences, image, nodeId) : [];
  const left = noted.length > 0 ? noted : inSyncOf(partitionsOn(image, nodeId), nodeId);
  const { records } = releasePartitions(left.slice(0, releasedAtOnce), nodeId, undefined, rules);
  if (noted.length > 0) return { records, events: [], isFenced: false };
  fences.left.set(nodeId, left.slice(releasedAtOnce).map(placeOf));
  const isFenced = left.length <= releasedAtOnce;
  if (!isFenced && state === 'stopping') return { records, events: [], isFenced };
  records.push(record(isFenced ? 'brokerFenced' : 'brokerStopping', { nodeId, brokerEpoch }));
  const leaderships = image.hosting.get(nodeId)?.leaders ?? 0;
  const event: EventDraft = {
    kind: isFenced ? 'broker-fenced' : 'broker-stopping',
    subject: `broker ${nodeId}`,
    reason,
    evidence: { brokerEpoch, leaderships, inSync: left.length, ...evidence },
  };
  return { records, events: [event], isFenced };
}

/** The partitions of the next step as they are by now; none if that may be the last one. */
function takeNoted(
  { left, releasedAtOnce }: FencesState,
  image: MetadataImage,
  node: NodeId,
): HostedPartition[] {
  const places = left.get(node) ?? [];
  if (places.length <= releasedAtOnce) return [];
  left.set(node, places.slice(releasedAtOnce));
  const hosted = places.slice(0, releasedAtOnce).flatMap((place) => {
    const topic = image.topics.get(place.topicId);
    const partition = topic?.partitions.get(place.partition);
    return topic === undefined || partition === undefined ? [] : [{ topic, partition }];
  });
  return inSyncOf(hosted, node);
}

function inSyncOf(hosted: readonly HostedPartition[], node: NodeId): HostedPartition[] {
  return hosted.filter(({ partition }) => partition.isr.includes(node));
}

function placeOf({ topic, partition }: HostedPartition): Place {
  return { topicId: topic.topicId, partition: partition.partition };
}
