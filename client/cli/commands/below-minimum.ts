/** After an unclean election a partition may have a leader, and still too few replicas to take writes. */
import { isSystemTopic } from '../../../proto/metadata/topic-name.ts';
import type { PartitionInfo, TopicInfo } from '../../admin/topic-admin.ts';

/** How many replicas a partition has left, where `answered` took part in its election. */
export interface Survivors {
  readonly state: PartitionInfo;
  readonly answered: number;
}

/** What to say of the partition that has the fewest; undefined where each has enough. */
export function belowMinimum(topic: TopicInfo, elected: readonly Survivors[]): string | undefined {
  const { name, settings } = topic;
  const asked = Number(settings.find((one) => one.name === 'min.insync.replicas')?.value ?? 1);
  const [worst, ...others] = elected
    .map(({ state, answered }) => ({
      partition: state.partition,
      minimum: Math.min(asked, state.replicas.length),
      // Those that have answered join by themselves.
      left: Math.max(answered, state.isr.length),
    }))
    .filter(({ left, minimum }) => left < minimum)
    .toSorted((a, b) => a.left - b.left);
  if (worst === undefined) return undefined;
  const { partition, left, minimum } = worst;
  const too = others.length === 0 ? '' : `, as do ${others.length} more of the topic`;
  // The settings of the cluster's own topics cannot be changed.
  const lower = isSystemTopic(name)
    ? ''
    : `; highwater topic alter ${name} --config min.insync.replicas=${left} goes on at once, with fewer copies of what is acknowledged`;
  return `${name}/${partition} has ${left} of its replicas, fewer than min.insync.replicas (${minimum})${too}: writes at acks=all are refused, and readers may not get all that is there, until more are in sync. Start a missing node, be it with an empty disk, or move a replica to another with highwater cluster reassign${lower}.`;
}
