/**
 * The round for a leader that its followers do not reach, and that offers the lead to one of them (rule B3.20).
 *
 * Invariants: (1) all who were in sync stay eligible, the leader too: if the others turn out to be gone, it leads
 * again; (2) the winner begins alone in the in-sync set, so it can give way in turn only after somebody has followed
 * it: where nobody reaches anybody, the lead moves once and not round and round.
 */
import { isServing } from '../../../proto/metadata/eligibility.ts';
import type { HostedPartition, MetadataImage } from '../../../proto/metadata/image.ts';
import { minimumOf } from '../../../proto/metadata/partition-fault.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Decided, decided } from './decision.ts';
import { opened, stepped, subjectOf, withIsr, without, withRound } from './partition-step.ts';
import type { ClusterRules } from './rules.ts';

/** Follows the shrink that came with the offer. Undefined: those who left could not have the minimum either. */
export function decideOffer(
  image: MetadataImage,
  shrunk: HostedPartition,
  successor: NodeId | undefined,
  rules: ClusterRules,
): Decided<undefined> | undefined {
  const { topic, partition } = shrunk;
  if (successor === undefined || partition.leader === undefined) return undefined;
  const members = without([...partition.isr, ...partition.elr], [partition.leader]);
  if (!members.includes(successor) || !isServing(image, successor)) return undefined;
  const minimum = minimumOf(topic, partition);
  const others = without(partition.replicas, partition.isr).filter((one) => isServing(image, one));
  if (partition.isr.length >= minimum || others.length < minimum) return undefined;
  const round = { ...withRound(partition, 'planned', rules), successor };
  const state = stepped(topic, partition, { ...withIsr(partition, [], rules), ...round }, rules);
  const reason = `broker ${partition.leader} gives way: its followers do not reach it`;
  const evidence = { leaderEpoch: state.leaderEpoch, successor };
  return decided(
    undefined,
    [opened(topic.topicId, state)],
    [{ kind: 'round-opened', subject: subjectOf(shrunk), reason, evidence }],
  );
}
