/** Chooses the recovery point of a restore, which for an unfinished one must stay the same. */

import type { Catalog, PointEntry } from '../../proto/generated/highwater/backup/v1/copies.ts';
import { parseRestoreOrigin } from '../../proto/model/cluster/restore.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClusterId } from '../../proto/model/ids.ts';
import type { BackupBucket } from './backup-bucket.ts';
import { holdReasons } from './core/catalog.ts';
import type { ExistingTopic } from './restore-plan.ts';
import { describePoint, findPoint, findPointWith, type PointChoice } from './restore-source.ts';

/** What the operator has asked for. */
interface RestoreSubject {
  readonly topic: string | undefined;
  readonly rename: string | undefined;
}

interface ChoiceOptions extends RestoreSubject {
  readonly at: PointChoice | undefined;
  readonly isProgressOnly: boolean;
  readonly clusterId: ClusterId;
  readonly topics: readonly ExistingTopic[];
  readonly note: (line: string) => void;
  readonly warn: (warning: string) => void;
}

interface ChosenPoint {
  readonly entry: PointEntry;
  /** Leaves out the records that were uploaded after the point. */
  readonly isExact: boolean;
}

/** The topics that an interrupted restore of this subject has left. */
export function unfinishedTopics(
  topics: readonly ExistingTopic[],
  { topic, rename }: RestoreSubject,
): ExistingTopic[] {
  return topics.filter(
    ({ name, state, origin }) =>
      state.kind === 'restoring' &&
      (topic === undefined ||
        name === (rename ?? topic) ||
        (rename === undefined && parseRestoreOrigin(origin).topicId === topic)),
  );
}

export async function choosePoint(
  bucket: BackupBucket,
  catalog: Catalog,
  options: ChoiceOptions,
): Promise<ChosenPoint> {
  const { at, topic, isProgressOnly } = options;
  const [unfinished] = isProgressOnly ? [] : unfinishedTopics(options.topics, options);
  if (unfinished !== undefined) return resume(catalog, unfinished, options);
  if (at !== undefined) return { entry: findPoint(catalog, at), isExact: true };
  const entry =
    topic === undefined
      ? findClusterPoint(catalog, options.clusterId)
      : await findPointWith(bucket, catalog, topic);
  for (const held of catalog.points)
    if (held.sequence < entry.sequence && held.holdReason === holdReasons.uncleanElection)
      options.warn(
        `${describePoint(held)} is held because of ${held.holdReason}, and may have records that this one lacks`,
      );
  return { entry, isExact: false };
}

/**
 * Continues an unfinished restore from the point that it began with. Mixing points could restore outputs
 * that are older than the offsets, and consumers would skip work (rule restore-from-one-point).
 */
function resume(
  catalog: Catalog,
  { name, origin }: ExistingTopic,
  { at, note }: ChoiceOptions,
): ChosenPoint {
  const { sequence, isExact } = parseRestoreOrigin(origin);
  const entry = catalog.points.find((point) => point.sequence === sequence);
  const isSame = (choice: PointChoice): boolean =>
    isExact && (('isAge' in choice && choice.isAge) || findPoint(catalog, choice) === entry);
  if (entry !== undefined && (at === undefined || isSame(at))) {
    note(`Resuming the unfinished restore from ${describePoint(entry)}.`);
    return { entry, isExact };
  }
  const resumption =
    entry === undefined ? ', which this bucket does not have' : '; leave out --at to resume it';
  throw new HighwaterError(
    'INVALID_REQUEST',
    `topic "${name}" is left from an unfinished restore of recovery point ${sequence}${resumption}. Add --restart to delete its topics and start again`,
  );
}

/** The points of a cluster that took the bucket over without a restore lack the old data, and are passed over. */
function findClusterPoint(catalog: Catalog, cluster: ClusterId): PointEntry {
  const newest = findPoint(catalog, { timeMs: Infinity });
  const former = catalog.points.findLast(({ clusterId }) => clusterId !== cluster) ?? newest;
  if (former === newest || former.holdReason === holdReasons.takeover) return former;
  throw new HighwaterError(
    'INVALID_REQUEST',
    `this cluster has already taken the bucket over, and has made points of its own since; choose a point with --at, or use "highwater topic restore"`,
  );
}
