/**
 * Adds an `isr-changed` event for every ISR change that a decision makes as a side effect. Fences,
 * restarts, elections and reassignments all change ISRs. Deriving the events from the records means
 * that no decision can leave a change out of a partition's history.
 */
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import { type NodeId, sameMembers } from '../../../proto/model/ids.ts';
import type { Decided, EventDraft } from '../../state/core/decision.ts';
import { formatPartition, without } from '../../state/core/partition-state.ts';

/** Returns the decision's events, followed by the missing ones. `image` is the one it was made on. */
export function withIsrChanges(
  image: Pick<MetadataImage, 'topics'>,
  { records, events }: Pick<Decided<unknown>, 'records' | 'events'>,
): readonly EventDraft[] {
  const added: EventDraft[] = [];
  /** One decision can change a partition several times. */
  const latest = new Map<string, PartitionState>();
  let eventsBySubject: ReadonlyMap<string, readonly EventDraft[]> | undefined;
  for (const { body } of records) {
    const isPartitionChange =
      body?.kind === 'partitionChanged' ||
      body?.kind === 'electionStarted' ||
      body?.kind === 'partitionElected';
    if (!isPartitionChange) continue;
    const { topicId, state } = body.value;
    const topic = image.topics.get(topicId);
    if (topic === undefined || state === undefined) continue;
    const subject = formatPartition({ topic, partition: state });
    const before = latest.get(subject) ?? topic.partitions.get(state.partition);
    latest.set(subject, state);
    if (before === undefined || sameMembers(before.isr, state.isr)) continue;
    eventsBySubject ??= Map.groupBy(events, (event) => event.subject);
    const isr = state.isr.join(',');
    const own = eventsBySubject.get(subject) ?? [];
    if (own.some(({ kind, details }) => kind === 'isr-changed' && details['isr'] === isr)) continue;
    const [removed] = without(before.isr, state.isr);
    const cause = own.at(-1) ?? eventsBySubject.get(`broker ${removed}`)?.[0];
    const { elr, leaderEpoch } = state;
    added.push({
      kind: 'isr-changed',
      subject,
      reason: describeCause(cause, removed),
      details: { before: before.isr.join(','), isr, elr: elr.join(','), leaderEpoch },
    });
  }
  return added.length === 0 ? events : [...events, ...added];
}

/** The text is the same for all partitions with this cause, so that the journal can group them. */
function describeCause(cause: EventDraft | undefined, removed: NodeId | undefined): string {
  // The middle batches of a large fence have no event.
  if (cause === undefined) return `node ${removed} is being fenced`;
  const { kind, reason } = cause;
  if (kind === 'broker-fenced' || kind === 'broker-stopping')
    return `node ${removed} was fenced (${reason})`;
  if (kind === 'broker-registered') return `node ${removed} restarted`;
  if (kind === 'leader-elected') return "an election compared the replicas' logs";
  if (kind === 'unclean-election') return 'an unclean election chose the leader';
  return kind.startsWith('reassignment-') ? 'a reassignment removed replicas' : reason;
}
