/**
 * Decides which topics, log ranges and progress (group offsets and queue state) a recovery point lists.
 *
 * A gap is a partition that could not be stored, and a point with gaps is partial. For a gap it reuses the
 * previous point's range. It refers to no other old data, so `Garbage` needs no special case for it. Work
 * done since the last complete point may have written its outputs to a gap. A partial point therefore keeps
 * the last complete point's progress and input records (rule restore-skips-no-work).
 */

import type {
  Gap,
  LogRange,
  PointRoot,
  ShardCopy,
} from '../../../proto/generated/highwater/backup/v1/copies.ts';
import type { TopicImage } from '../../../proto/metadata/image.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { holdsProgress } from '../../../proto/model/settings/topic-settings.ts';
import { isBackedUp, isListed } from './metadata-copy.ts';
import { type Point, rangeKey } from './recovery-point.ts';

/** What one attempt to make a point has stored. The maps are keyed by `rangeKey`. */
export interface Attempt {
  readonly topics: readonly TopicImage[];
  /** Where each log started before the progress was copied. */
  readonly starts: ReadonlyMap<string, Offset>;
  readonly shards: readonly ShardCopy[];
  /** The stored range of each log. It begins with the oldest record that the bucket has. */
  readonly stored: ReadonlyMap<string, LogRange>;
  readonly gaps: readonly Gap[];
}

export interface PointContents {
  readonly topics: readonly TopicImage[];
  readonly ranges: readonly LogRange[];
  readonly progress: Pick<PointRoot, 'shards' | 'gaps' | 'newerShards' | 'completeAtMs'>;
}

/** A topic that was deleted before all its records were stored is left out. */
export function completePoint(attempt: Attempt, previous: Point | undefined): PointContents {
  const topics = attempt.topics.filter((topic) => isListed(topic) && isWhole(topic, attempt));
  const ranges = topics.flatMap(keysOf).flatMap((key) => {
    const range = attempt.stored.get(key);
    return range ? startAt(range, previous, attempt.starts.get(key)) : [];
  });
  return { topics, ranges, progress: { shards: attempt.shards, gaps: [], newerShards: [] } };
}

export function partialPoint(attempt: Attempt, previous: Point): PointContents {
  const { gaps, shards } = attempt;
  const names = new Set(gaps.map(({ topic }) => topic));
  const topics = attempt.topics.filter(
    (topic) => isListed(topic) && (isWhole(topic, attempt) || names.has(topic.name)),
  );
  const uncopied = newestShards(previous.root).filter((copy) => !findShard(shards, copy));
  const progress = {
    gaps,
    shards: previous.root.shards,
    newerShards: [...shards, ...uncopied],
    completeAtMs: previous.root.completeAtMs ?? previous.entry.startedAtMs,
  };
  return { topics, progress, ranges: topics.flatMap((topic) => fill(topic, attempt, previous)) };
}

/** The point's newest copies of progress, even if it lacks the outputs of the work they count as done. */
export function newestShards(root: PointRoot): readonly ShardCopy[] {
  return root.gaps.length === 0 ? root.shards : root.newerShards;
}

export function findShard(
  shards: readonly ShardCopy[],
  { topic, partition }: Pick<ShardCopy, 'topic' | 'partition'>,
): ShardCopy | undefined {
  return shards.find((copy) => copy.topic === topic && copy.partition === partition);
}

function keysOf(topic: TopicImage): string[] {
  const partitions = isBackedUp(topic) ? topic.partitions.values() : [];
  return partitions.map(({ partition }) => rangeKey({ topicId: topic.topicId, partition }));
}

function isWhole(topic: TopicImage, { stored }: Attempt): boolean {
  return keysOf(topic).every((key) => stored.has(key));
}

/** The topic's ranges, up to the first partition that neither the attempt nor the previous point has. */
function fill(topic: TopicImage, { stored }: Attempt, previous: Point): LogRange[] {
  const { name, settings, tierEpoch = 0 } = topic;
  const ranges: LogRange[] = [];
  for (const key of keysOf(topic)) {
    const fresh = holdsProgress(name, settings) ? undefined : stored.get(key);
    const range = fresh === undefined ? previous.ranges.get(key) : startAt(fresh, previous);
    if (range?.tierEpoch !== tierEpoch || (range.copy === '') !== settings.isTiered) break;
    ranges.push(range);
  }
  return ranges;
}

/** Sets a range's start offset. `Garbage` relies on it never decreasing from one point to the next. */
function startAt(range: LogRange, previous: Point | undefined, start = 0): LogRange {
  const earlier = previous?.ranges.get(rangeKey(range));
  const isContinued = earlier?.copy === range.copy && earlier.tierEpoch === range.tierEpoch;
  const highest = Math.max(start, range.startOffset, isContinued ? earlier.startOffset : 0);
  return { ...range, startOffset: offset(Math.min(highest, range.endOffset)) };
}
