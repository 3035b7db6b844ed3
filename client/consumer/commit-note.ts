/**
 * What is kept with each commit: how many partitions the topic had when the group began to read it. So a
 * partition that was made while the group was away is told from one whose member ended before it had
 * committed where it begins: of the former everything is to be read, of the latter what came since.
 * And where the group began to read the last epoch below the commit: the next member goes back there if that is lost.
 *
 * Invariant: the number of a topic never grows while the group has commits there, whoever commits.
 */
import type { TopicId } from '../../proto/model/ids.ts';
import type { Stretch } from './core/read-epochs.ts';

const wording = /^began with (\d+) partitions(?:; read epoch (\d{1,15}) from (\d{1,15}))?$/;

/** Readable, because notes are shown to people. */
export function commitNote(partitionsThen: number, stretch?: Stretch): string {
  const began = `began with ${partitionsThen} partitions`;
  return stretch === undefined
    ? began
    : `${began}; read epoch ${stretch.epoch} from ${stretch.from}`;
}

/** Undefined where nothing was read below the commit, and in the notes of other clients. */
export function stretchOf(note: string): Stretch | undefined {
  const [, , epoch, from] = wording.exec(note) ?? [];
  return epoch === undefined ? undefined : { epoch: Number(epoch), from: Number(from) };
}

/** By topic, as the notes of these commits say; those of other clients say nothing. */
export function partitionsThen(
  commits: readonly { readonly topicId: TopicId; readonly note: string }[],
): ReadonlyMap<TopicId, number> {
  const least = new Map<TopicId, number>();
  for (const { topicId, note } of commits) {
    const count = wording.exec(note)?.[1];
    if (count === undefined) continue;
    least.set(topicId, Math.min(least.get(topicId) ?? Number.POSITIVE_INFINITY, Number(count)));
  }
  return least;
}
