/** Checks that a recovery point can be restored. Safe while a cluster is writing to the bucket. */
import {
  type Catalog,
  type PointEntry,
  PointRoot,
} from '../../proto/generated/highwater/backup/v1/copies.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { describeOffsets, downloadGroups, onDamage } from './archived-log.ts';
import type { BackupBucket } from './backup-bucket.ts';
import { pagesOf } from './core/recovery-point.ts';
import {
  describePoint,
  findPoint,
  offerEarlierPoint,
  openSource,
  type PointChoice,
  type RestoreSource,
  readCatalog,
} from './restore-source.ts';

export interface VerifyOptions {
  /** Undefined selects the newest point, with the records that were uploaded after it. */
  readonly at: PointChoice | undefined;
  /** Checks only that objects with records exist, without downloading them. */
  readonly isQuick: boolean;
  readonly signal: AbortSignal;
  onProgress(bytes: number): void;
}

export interface BucketReport {
  readonly entry: PointEntry;
  /** Undefined if the point cannot be opened. */
  readonly source: RestoreSource | undefined;
  readonly problems: readonly string[];
  /** What to do, if the chosen point is damaged. */
  readonly advice: string | undefined;
}

const concurrentDownloads = 4;

/** Checks one point in full. Without a choice, it also checks that the pages of all others exist. */
export async function verifyBucket(
  bucket: BackupBucket,
  options: VerifyOptions,
): Promise<BucketReport> {
  const catalog = await readCatalog(bucket);
  const entry = findPoint(catalog, options.at ?? { timeMs: Infinity });
  const intact = new Set<string>();
  const check = (point: PointEntry, isExact: boolean) =>
    verifyPoint(bucket, point, { ...options, isExact, intact });
  const { source, problems } = await check(entry, options.at !== undefined);
  const others =
    options.at === undefined
      ? await findDamagedPoints(bucket, catalog, entry)
      : new Map<number, string>();
  // A point may have expired meanwhile, and lost its objects for that reason.
  const listed = new Set((await readCatalog(bucket)).points.map(({ sequence }) => sequence));
  if (problems.length > 0 && !listed.has(entry.sequence)) return verifyBucket(bucket, options);
  const checkExactly = async (point: PointEntry) => (await check(point, true)).problems;
  return {
    entry,
    source,
    problems: [
      ...problems,
      ...[...others].flatMap(([sequence, problem]) => (listed.has(sequence) ? problem : [])),
      ...(catalog.damage === undefined ? [] : [`${catalog.damage}; its spare was used instead`]),
    ],
    advice:
      problems.length === 0 ? undefined : await offerEarlierPoint(catalog, entry, checkExactly),
  };
}

async function verifyPoint(
  bucket: BackupBucket,
  entry: PointEntry,
  options: VerifyOptions & { readonly isExact: boolean; readonly intact: Set<string> },
): Promise<Pick<BucketReport, 'source' | 'problems'>> {
  const { isExact, isQuick, intact, signal } = options;
  const problems: string[] = [];
  const source = await openSource(bucket, entry, { topic: undefined, isExact }).catch(
    onDamage((message) => problems.push(`${describePoint(entry)}: ${message}`)),
  );
  const downloads = (isQuick ? [] : (source?.topics ?? [])).flatMap(({ name, logs }) =>
    logs.flatMap(({ objects }, partition) => {
      const unread = objects.filter(({ isPresent, key }) => isPresent && !intact.has(key));
      return Array.from(downloadGroups(unread), (group) => ({
        subject: `${name}/${partition}`,
        group,
      }));
    }),
  );
  await forEachConcurrent(downloads, concurrentDownloads, async ({ subject, group }) => {
    signal.throwIfAborted();
    await forEachConcurrent(group, group.length, async (object) => {
      const report = onDamage((message) =>
        problems.push(`${describeOffsets(object)} of ${subject}: ${message}`),
      );
      if ((await object.read().catch(report)) !== undefined) intact.add(object.key);
      options.onProgress(object.bytes);
    });
  });
  return { source, problems: [...(source?.damage ?? []), ...problems] };
}

/** Returns a problem for each sequence that has one. */
async function findDamagedPoints(
  bucket: BackupBucket,
  { points }: Catalog,
  except: PointEntry,
): Promise<Map<number, string>> {
  const present = new Set<string>();
  for await (const name of bucket.pages()) present.add(name);
  const problems = new Map<number, string>();
  await forEachConcurrent(points, 32, async (entry) => {
    if (entry === except) return;
    const report = (message: string) =>
      problems.set(entry.sequence, `${describePoint(entry)}: ${message}`);
    const root = await bucket.readPage(PointRoot, entry.page).catch(onDamage(report));
    const missing = root && pagesOf({ entry, root }).find((name) => !present.has(name));
    if (missing !== undefined) report(`page ${missing} is missing`);
  });
  return problems;
}
