/**
 * Members bring their patterns one by one, and a shard that was read has all of them at once. Tried in one turn, a
 * hundred costly ones would outlast the lease of this node, and then that of the next coordinator.
 */
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { yieldToEventLoop } from '../../../proto/runtime/time-slicing.ts';
import type { Groups } from './core/group-state.ts';
import { topicsIn } from './core/reconcile.ts';
import type { GroupLog } from './group-log.ts';

interface Surroundings {
  readonly image: () => MetadataImage;
  readonly clock: Clock;
  readonly log: Pick<GroupLog, 'isLed'>;
}

/** Of one shard: a node may begin to lead all of them at once. */
const turnMs = 5;

/** Tries them in turns, as the first spread would: that finds what they match remembered. */
export async function tryPatterns(
  groups: Groups,
  { image, clock, log }: Surroundings,
): Promise<void> {
  let sinceMs = clock.now();
  for (const { members } of groups.values()) {
    const topicsOf = topicsIn(image());
    for (const member of members.values()) {
      if (member.subscription.pattern === '') continue;
      topicsOf(member);
      if (clock.now() - sinceMs < turnMs) continue;
      await yieldToEventLoop(clock);
      if (!log.isLed) return;
      sinceMs = clock.now();
    }
  }
}
