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
import type { NodeId } from '../../../proto/model/ids.ts';
import type { EventDraft } from './decision.ts';
import {
  changed,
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

interface Release {
  readonly isSuspect?: ((hosted: HostedPartition) => boolean) | undefined;
  readonly recordsMax?: number;
}

/**
 * The records that take a broker out of every set that it must not be in, or the first `recordsMax` of them; the
 * counts are of all. `isSuspect` says of which replicas the storage is; without it the storage is good, and only
 * the process is gone.
 */
export function releasePartitions(
  image: MetadataImage,
  node: NodeId,
  { isSuspect, recordsMax = Infinity }: Release,
  rules: ClusterRules = everyClusterRule,
): { readonly records: MetadataRecord[]; readonly counts: FencingCounts } {
  const records: MetadataRecord[] = [];
  const counts = { leaderships: 0, inSync: 0, suspects: 0 };
  for (const hosted of partitionsOn(image, node)) {
    const { topic, partition } = hosted;
    const becomesSuspect = isSuspect?.(hosted) === true && !partition.suspects.includes(node);
    const isLeader = partition.leader === node;
    const wasInSync = partition.isr.includes(node);
    if (!becomesSuspect && !wasInSync) continue;
    if (isLeader) counts.leaderships++;
    if (wasInSync) counts.inSync++;
    if (becomesSuspect) counts.suspects++;
    if (records.length === recordsMax) continue;
    const kept = isLeader && !rules.releasesLeader ? [] : [node];
    const sets = becomesSuspect
      ? withSuspect(partition, node, rules)
      : withIsr(partition, without(partition.isr, kept), rules);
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

/** Why a broker is fenced, and out of how many partitions one change takes it. */
interface Fencing {
  readonly reason: string;
  readonly evidence?: EventDraft['evidence'];
  readonly releasedAtOnce: number;
}

/** One change on the way to a fence. */
export interface FencingStep {
  readonly records: readonly MetadataRecord[];
  /** Of the first step and of the last; each counts the partitions that were left before it. */
  readonly events: readonly EventDraft[];
  /** False: it is decided again, on the image that these records leave. */
  readonly isFenced: boolean;
}

/** Fences one incarnation, or goes on with that. Its sets first: no committed state names a fenced member (invariant S10). */
export function fence(
  image: MetadataImage,
  broker: BrokerImage,
  { reason, evidence, releasedAtOnce }: Fencing,
  rules: ClusterRules = everyClusterRule,
): FencingStep {
  const { nodeId, brokerEpoch } = broker;
  const release = { recordsMax: releasedAtOnce };
  const { records, counts } = releasePartitions(image, nodeId, release, rules);
  const { leaderships, inSync } = counts;
  const isFenced = records.length === inSync;
  if (!isFenced && broker.state === 'stopping') return { records, events: [], isFenced };
  records.push(record(isFenced ? 'brokerFenced' : 'brokerStopping', { nodeId, brokerEpoch }));
  const event: EventDraft = {
    kind: isFenced ? 'broker-fenced' : 'broker-stopping',
    subject: `broker ${nodeId}`,
    reason,
    evidence: { brokerEpoch, leaderships, inSync, ...evidence },
  };
  return { records, events: [event], isFenced };
}
