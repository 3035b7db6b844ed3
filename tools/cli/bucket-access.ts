/** What the commands that open a bucket have in common. */

import type { ArchivedLog } from '../../broker/backup/archived-log.ts';
import { BackupBucket } from '../../broker/backup/backup-bucket.ts';
import { checkBucketFormat } from '../../broker/backup/bucket-check.ts';
import type { PointChoice, RestoreSource } from '../../broker/backup/restore-source.ts';
import { parseStorageUrl } from '../../broker/config/storage-url.ts';
import {
  type ObjectStore,
  ObjectStoreError,
  toRemoteError,
} from '../../broker/tiering/object-store/object-store.ts';
import { openObjectStore } from '../../broker/tiering/object-store/open.ts';
import type { ClusterInfo } from '../../client/admin/cluster-admin.ts';
import type { Client } from '../../client/client.ts';
import type { RecordKind } from '../../proto/metadata/records.ts';
import { throwIfAborted } from '../../proto/runtime/abort.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { parsePosition } from '../lib/command-line/arguments.ts';
import {
  type CommandContext,
  type CommandOption,
  commandClock,
  UsageError,
} from '../lib/command-line/command.ts';

export const fromOption: CommandOption = {
  name: 'from',
  value: 'URL',
  description:
    'The bucket, as s3://bucket/prefix or file:///path (default $HIGHWATER_REMOTE_STORAGE).',
};

export const atOption: CommandOption = {
  name: 'at',
  value: 'TIME',
  description:
    'Use the last recovery point before this time, and nothing newer. Give an ISO 8601 time (local unless it has a zone), an age such as -2h, or the number of a point.',
};

const progressIntervalMs = 5_000;
const retryDelaysMs = [100, 1_000, 5_000, 15_000];
const maxNamedTopics = 10;

export function namedBucket(context: CommandContext): string | undefined {
  return (context.option('from') ?? context.environment['HIGHWATER_REMOTE_STORAGE']) || undefined;
}

export function sourceUrl(context: CommandContext): string {
  const url = namedBucket(context);
  if (!url) throw new UsageError('--from is required, such as --from s3://bucket/prefix');
  return url;
}

export function parsePointChoice(context: CommandContext): PointChoice | undefined {
  const text = context.option('at');
  if (text === undefined) return undefined;
  if (/^\d{1,11}$/.test(text)) return { sequence: Number(text) };
  const position = parsePosition(text, commandClock(context).wall());
  if (typeof position === 'object' && 'timestamp' in position)
    return { timeMs: position.timestamp, isAge: text.startsWith('-') };
  throw new UsageError(
    `--at ${JSON.stringify(text)}: expected a time such as 2027-01-31T09:30:00Z, an age such as -2h, or the number of a recovery point`,
  );
}

/** Resolves to the `remote-storage` of a cluster, on which all its active brokers must agree. */
export async function findOwnBucket({ admin }: Client, { brokers }: ClusterInfo): Promise<string> {
  const urls = new Set<string>();
  for (const { nodeId } of brokers.filter(({ state }) => state.startsWith('active'))) {
    const { settings } = await admin.describeBroker(nodeId);
    const url = settings.find(({ name }) => name === 'remote-storage')?.value ?? '';
    if (url === '')
      throw new UsageError(
        `a takeover needs remote-storage on every broker, but broker ${nodeId} has none`,
      );
    urls.add(url);
  }
  const [url = ''] = urls;
  if (new Set(Array.from(urls, bucketName)).size === 1) return url;
  throw new UsageError(
    `a takeover needs the same remote-storage on every broker, but they have ${[...urls].join(' and ')}`,
  );
}

/** The part of a URL that identifies the bucket, without the way to reach it. */
export function bucketName(url: string): string {
  return parseStorageUrl(url, 'remote-storage').url;
}

export async function withBucket<Result>(
  context: CommandContext,
  url: string,
  use: (bucket: BackupBucket) => Promise<Result>,
): Promise<Result> {
  const store = openObjectStore(parseStorageUrl(url, '--from'), context.environment);
  context.signal.addEventListener('abort', () => store.close());
  try {
    const retrying = withRetries(store, context);
    await checkBucketFormat(retrying);
    return await use(new BackupBucket(retrying));
  } catch (error) {
    throwIfAborted(context.signal);
    throw error instanceof ObjectStoreError ? toRemoteError(error) : error;
  } finally {
    store.close();
  }
}

/**
 * S3 fails a small share of all requests, which must not end hours of work. A conditional write that
 * had landed after all fails its condition when repeated, and its caller then reads the object again.
 */
function withRetries(store: ObjectStore, context: CommandContext): ObjectStore {
  async function retry<Result>(request: () => Promise<Result>): Promise<Result> {
    for (const delayMs of retryDelaysMs) {
      try {
        return await request();
      } catch (error) {
        if (!(error instanceof ObjectStoreError) || error.kind !== 'unavailable') throw error;
        await sleep(commandClock(context), delayMs, context.signal);
      }
    }
    return request();
  }
  const listAll = async (folder: string) => {
    const objects = await Array.fromAsync(store.list(folder));
    return objects;
  };
  return {
    url: store.url,
    get: (key, options) => retry(() => store.get(key, options)),
    put: (key, parts, options) => retry(() => store.put(key, parts, options)),
    async *list(folder) {
      yield* await retry(() => listAll(folder));
    },
    folders: (folder) => retry(() => store.folders(folder)),
    remove: store.remove.bind(store),
    close: store.close.bind(store),
    settled: store.settled.bind(store),
  };
}

export function printPoint({ output }: CommandContext, { point, metadata }: RestoreSource): void {
  const count = (kind: RecordKind): number =>
    metadata.records.filter(({ body }) => body?.kind === kind).length;
  output.value({
    point: point.entry.sequence,
    time: new Date(point.entry.completedAtMs).toISOString(),
    cluster: point.entry.clusterId,
    topics: metadata.topics.length,
    users: count('userChanged'),
    acls: count('aclAdded'),
    quotas: count('quotaChanged'),
    queues: count('queueChanged'),
  });
  output.print('');
}

export function printWarning({ output }: CommandContext, warning: string): void {
  output.result(`Warning: ${warning}`, { warning });
}

export function warnOfTopicsWithoutRecords(
  context: CommandContext,
  names: readonly string[],
  consequence = '',
): void {
  if (names.length === 0) return;
  const shown = names
    .slice(0, maxNamedTopics)
    .map((name) => `"${name}"`)
    .join(', ');
  const more =
    names.length > maxNamedTopics ? ` and ${names.length - maxNamedTopics} more topics` : '';
  printWarning(
    context,
    `the records of ${shown}${more} are not backed up, because remote.storage.enable is off${consequence}`,
  );
}

export function logColumns(log: ArchivedLog) {
  return { start: log.startOffset, end: log.endOffset, bytes: sizeOf([log]) };
}

export function sizeOf(logs: readonly ArchivedLog[]): number {
  return logs.flatMap(({ objects }) => objects).reduce((sum, { bytes }) => sum + bytes, 0);
}

export function megabytes(bytes: number): string {
  return `${Math.round(bytes / 1e6).toLocaleString('en-US')} MB`;
}

/** Returns a function that adds up bytes, and periodically prints the total. */
export function progressReporter(
  context: CommandContext,
  describe: (bytes: number) => string,
): (bytes: number) => void {
  const clock = commandClock(context);
  let total = 0;
  let printedMs = clock.now();
  return (bytes) => {
    total += bytes;
    if (clock.now() - printedMs < progressIntervalMs) return;
    printedMs = clock.now();
    context.output.note(describe(total));
  };
}
