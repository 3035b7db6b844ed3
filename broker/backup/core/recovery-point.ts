/**
 * Decides what recovery points keep in the bucket, and when one must be held.
 *
 * A point names only objects that its predecessor named, or that were written for it or later. So an
 * object that is older than the horizon and that no anchor names is in no point, and never will be.
 * That holds however old the catalog is: neither a clock nor a former owner can cause a wrong removal.
 */

import type {
  LogRange,
  PointEntry,
  PointRoot,
} from '../../../proto/generated/highwater/backup/v1/copies.ts';
import type { Manifest } from '../../../proto/generated/highwater/tiering/v1/bucket.ts';
import { spansQuorumRecovery } from '../../../proto/metadata/quorum-recovery.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { isClaimed } from '../../tiering/core/manifest.ts';
import { holdReasons } from './catalog.ts';

/** A recovery point without its metadata and progress. */
export interface Point {
  readonly entry: PointEntry;
  readonly root: PointRoot;
  /** By `rangeKey`. */
  readonly ranges: ReadonlyMap<string, LogRange>;
  /** The archives of its tiered topics, including those that were being restored. */
  readonly archives: ReadonlySet<string>;
}

export function rangeKey({ topicId, partition }: TopicIdPartition): string {
  return `${topicId}/${partition}`;
}

/** Pages and copies are named after the point that they were written for. */
export function sequenceOf(name: string): number {
  return Number.parseInt(name, 10);
}

export function pagesOf({ entry, root }: Pick<Point, 'entry' | 'root'>): string[] {
  const progress = [...root.shards, ...root.newerShards].flatMap(({ page }) => page || []);
  return [entry.page, root.metadata, root.logs, ...progress];
}

/** The point's range of a tiered partition, unless that belongs to another archive. */
function tieredRange(
  point: Point | undefined,
  key: TopicIdPartition & Pick<LogRange, 'tierEpoch'>,
): LogRange | undefined {
  const range = point?.ranges.get(rangeKey(key));
  return range?.copy === '' && range.tierEpoch === key.tierEpoch ? range : undefined;
}

/** What no present or future point needs (rule keep-what-points-need). */
export class Garbage {
  readonly #anchors: readonly Point[];
  readonly #horizon: Point | undefined;
  readonly #pages: ReadonlySet<string>;

  /** `anchors` are the held points before the horizon, and then the horizon. Without any, nothing is garbage. */
  constructor(anchors: readonly Point[]) {
    this.#anchors = anchors;
    this.#horizon = anchors.at(-1);
    this.#pages = new Set(anchors.flatMap(pagesOf));
  }

  /** Nothing that was written for a later point is garbage. */
  get lastSequence(): number {
    return this.#horizon?.entry.sequence ?? 0;
  }

  hasPage(name: string): boolean {
    return sequenceOf(name) <= this.lastSequence && !this.#pages.has(name);
  }

  /** A copy may take long to write, and is then named only by points after those that it was begun for. */
  hasCopy(name: string, key: TopicIdPartition): boolean {
    const copyIn = (point: Point | undefined) => point?.ranges.get(rangeKey(key))?.copy;
    if (this.#anchors.some((anchor) => copyIn(anchor) === name)) return false;
    const current = copyIn(this.#horizon);
    return current ? sequenceOf(name) < sequenceOf(current) : sequenceOf(name) <= this.lastSequence;
  }

  /** The offset below which a tiered partition's records are in no point. Later points start no lower. */
  keepFrom(key: TopicIdPartition & Pick<LogRange, 'tierEpoch'>): Offset {
    if (tieredRange(this.#horizon, key) === undefined) return offset(0);
    const starts = this.#anchors.flatMap((anchor) => tieredRange(anchor, key)?.startOffset ?? []);
    return offset(Math.min(...starts));
  }

  /** Whether an archive could be garbage. Each of its manifests must then pass `hasManifest`. */
  mayHaveArchive(name: string): boolean {
    return this.#horizon !== undefined && !this.#anchors.some(({ archives }) => archives.has(name));
  }

  /**
   * Whether the manifest is older than the horizon. Its topic is then not merely too new to be named:
   * the deletion was committed (rule explicit-deletion), unless a quorum recovery has lost the topic.
   */
  hasManifest(manifest: Manifest): boolean {
    const root = this.#horizon?.root;
    if (root === undefined || manifest.ownerGeneration > root.ownerGeneration) return false;
    if (manifest.ownerGeneration < root.ownerGeneration || !isClaimed(manifest)) return true;
    return manifest.revision < root.revision && !spansQuorumRecovery(manifest, root);
  }
}

/** Says why `next` may lack records, offsets or jobs that `previous` has, if it may (rule hold-point-before-loss). */
export function findLoss(previous: Point, next: Omit<Point, 'entry'>): string | undefined {
  if (previous.root.ownerGeneration !== next.root.ownerGeneration) return undefined;
  if (spansQuorumRecovery(previous.root, next.root)) return 'a quorum recovery';
  const epochs = uncleanEpochs(previous);
  for (const [key, epoch] of uncleanEpochs(next))
    if (epoch !== (epochs.get(key) ?? epoch)) return holdReasons.uncleanElection;
  return undefined;
}

function uncleanEpochs({ root, ranges }: Omit<Point, 'entry'>): Map<string, number> {
  return new Map([
    ...Array.from(ranges, ([key, { uncleanEpoch }]) => [key, uncleanEpoch] as const),
    ...root.shards.map((copy) => [`${copy.topic}/${copy.partition}`, copy.uncleanEpoch] as const),
  ]);
}
