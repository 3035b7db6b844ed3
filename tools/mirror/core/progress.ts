/** Decides whether a partition may be copied further, which offsets a group gets, and when to promote. */

/** The offsets of a partition on one side. */
export interface Bounds {
  readonly start: number;
  /** The last stable offset, which an open transaction keeps below the end. */
  readonly stableEnd: number;
  /** The high watermark. */
  readonly end: number;
}

/** Why a partition is not copied. */
export interface Stop {
  readonly reason: string;
  /** Set if the operator can give up the records at this offset. */
  readonly skipAt?: number | undefined;
}

export interface PartitionState {
  readonly topic: string;
  readonly partition: number;
  readonly source: Bounds;
  readonly mirror: Bounds;
  readonly stop: Stop | undefined;
}

export interface GroupOffset {
  readonly topic: string;
  readonly partition: number;
  /** Negative if a client has rewound the group that way, or cleared its position. */
  readonly offset: number;
  readonly metadata: string;
}

export interface GroupState {
  readonly group: string;
  /** False for a group that has only ever been given offsets. */
  readonly hasHadMembers: boolean;
  readonly isShareGroup: boolean;
  /** In the mirrored topics. */
  readonly offsets: readonly GroupOffset[];
  /** An open transaction is about to change some of them. */
  readonly isUnstable: boolean;
}

/** The state of both clusters at one time. */
export interface Sample {
  readonly partitions: readonly PartitionState[];
  /** Those of the source. */
  readonly groups: readonly GroupState[];
  readonly activeGroups: readonly string[];
  /** Topics and partitions that cannot be compared. */
  readonly problems: readonly string[];
}

export function partitionName({
  topic,
  partition,
}: Pick<GroupOffset, 'topic' | 'partition'>): string {
  return `${topic}/${partition}`;
}

/**
 * The mirror's end is the only record of its progress, so it must not lie beyond the source's
 * (rule mirror-keeps-offsets). It may lie before the source's start: the mirror deletes what the source
 * deletes, so it would not have kept those records.
 */
export function judgeBounds(source: Bounds, mirror: Bounds): Stop | undefined {
  if (mirror.end <= source.end) return undefined;
  return truncated(`it ends at offset ${source.end}, but the mirror has reached ${mirror.end}`);
}

/** Says for each topic how much the source has deleted from the start of its partitions. */
export function describeDeletedPrefixes(partitions: readonly PartitionState[]): string[] {
  return [...Map.groupBy(partitions, ({ topic }) => topic)].flatMap(([topic, own]) => {
    const count = own.reduce((sum, { source }) => sum + source.start, 0);
    if (count === 0) return [];
    return `topic "${topic}" starts where its source does, which has deleted ${count} of its offsets`;
  });
}

export function truncated(evidence: string): Stop {
  return { reason: `the source was truncated: ${evidence}` };
}

/** Explains a stop with its remedy. */
export function describeStop(partition: string, { reason, skipAt }: Stop): string {
  const remedy =
    skipAt === undefined
      ? 'Delete the topic here to copy it afresh, or promote it with --force'
      : `To do without those records, restart the mirror with --skip ${partition}@${skipAt}`;
  return `${partition} is stopped, because ${reason}. ${remedy}`;
}

/**
 * Selects the offsets to commit for one group (rule mirror-records-before-offsets). None lies beyond the
 * copied records, whose offsets new ones would take. A group whose consumers have come here is never moved
 * back.
 */
export function planCommits(
  source: GroupState,
  mirror: GroupState | undefined,
  ends: ReadonlyMap<string, number>,
  repeatsUnchanged: boolean,
): GroupOffset[] {
  const committed = new Map(mirror?.offsets.map((entry) => [partitionName(entry), entry]));
  return source.offsets.flatMap((entry) => {
    const [end, current] = [ends.get(partitionName(entry)), committed.get(partitionName(entry))];
    if (end === undefined) return [];
    const copy = { ...entry, offset: Math.min(entry.offset, end) };
    if (current === undefined) return copy;
    if (mirror?.hasHadMembers === true) return copy.offset > current.offset ? copy : [];
    return repeatsUnchanged || copy.offset !== current.offset ? copy : [];
  });
}

/**
 * Selects the offsets here that the source has deleted, alone or with their group. A group whose consumers
 * have come here keeps all of its own.
 */
export function planRemovals(source: GroupState | undefined, mirror: GroupState): GroupOffset[] {
  if (mirror.hasHadMembers) return [];
  const kept = new Set(source?.offsets.map(partitionName));
  return mirror.offsets.filter((entry) => !kept.has(partitionName(entry)));
}

/**
 * Lists what stands in the way of a promotion, given two samples that were taken some time apart
 * (rule promote-only-when-quiet).
 */
export function findBlockers(before: Sample, now: Sample): string[] {
  const earlierEnds = new Map(
    before.partitions.map((each) => [partitionName(each), each.source.end]),
  );
  const earlierOffsets = new Map(before.groups.map((each) => [each.group, formatOffsets(each)]));
  const partitions = now.partitions.flatMap(
    (state) => findPartitionBlocker(state, earlierEnds.get(partitionName(state))) ?? [],
  );
  const groups = now.groups.flatMap((state) => {
    const subject = `group "${state.group}"`;
    if (now.activeGroups.includes(state.group))
      return `${subject} has members on the source; stop them`;
    if (state.isUnstable) return `${subject} has offsets in an open transaction; wait for its end`;
    if (formatOffsets(state) === (earlierOffsets.get(state.group) ?? '')) return [];
    return `${subject} is still committing offsets on the source; stop its consumers`;
  });
  return [...now.problems, ...partitions, ...groups];
}

function findPartitionBlocker(
  state: PartitionState,
  earlierEnd: number | undefined,
): string | undefined {
  const { source, mirror, stop } = state;
  const name = partitionName(state);
  if (stop !== undefined) return describeStop(name, stop);
  if (source.end !== earlierEnd)
    return `${name} is still being written on the source; stop its producers`;
  if (source.stableEnd < source.end)
    return `${name} has an open transaction at offset ${source.stableEnd}; wait for its end`;
  if (mirror.start > source.start)
    return `${name} lacks offsets ${source.start} to ${mirror.start - 1}; delete the topic here to copy it afresh`;
  if (mirror.end === source.end) return undefined;
  return `${name} lacks offsets ${mirror.end} to ${source.end - 1}; let "highwater mirror run" copy them`;
}

function formatOffsets({ offsets }: GroupState): string {
  return offsets
    .map((entry) => `${partitionName(entry)}@${entry.offset}`)
    .sort()
    .join();
}
