/** `highwater topic restore`, `cluster restore` and `storage verify`. */

import type { ClusterInfo } from '../../client/admin/cluster-admin.ts';
import {
  type Command,
  type CommandContext,
  type CommandOption,
  commandClock,
  exitCodes,
  UsageError,
} from '../../client/cli/command.ts';
import { clusterOptions, withClient } from '../../client/cli/connection.ts';
import { plural, type Row } from '../../client/cli/output.ts';
import { parseSettings } from '../../client/cli/settings.ts';
import type { Client } from '../../client/client.ts';
import type { RecordKind } from '../../proto/metadata/records.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { groupBy } from '../../proto/model/group-by.ts';
import { parseStorageUrl } from '../../proto/model/storage-url.ts';
import { readTopicSettings, topicSettings } from '../../proto/model/topic-settings.ts';
import { type ObjectStore, ObjectStoreError } from '../../proto/runtime/object-store.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { ArchivedLog } from '../backup/archived-log.ts';
import { checkBucketFormat } from '../backup/bucket-check.ts';
import { Restore, type TopicPlan } from '../backup/restore.ts';
import { existingTopics, openRestoreSource, type RestoreSource } from '../backup/restore-source.ts';
import { type BucketReport, verifyBucket } from '../backup/verify.ts';
import { openObjectStore } from '../tiering/object-store/open.ts';
import { ClientRestoreTarget } from './restore-target.ts';

const fromOption: CommandOption = {
  name: 'from',
  value: 'URL',
  description:
    'The bucket, as s3://bucket/prefix or file:///path (default $HIGHWATER_REMOTE_STORAGE).',
};

const restoreOptions: readonly CommandOption[] = [
  fromOption,
  {
    name: 'cluster',
    value: 'ID',
    description: 'The cluster to restore from, if the bucket has several.',
  },
  {
    name: 'dry-run',
    description: 'Show what would be restored and what is missing. Change nothing.',
  },
  {
    name: 'take-over',
    description:
      "Continue tiered topics in place instead of copying them. The bucket must be this cluster's remote-storage, and the old cluster must be gone.",
  },
  { name: 'accept-loss', description: 'Skip missing and corrupt objects instead of failing.' },
  {
    name: 'config',
    short: 'c',
    value: 'NAME=VALUE',
    repeated: true,
    description: 'Replace a topic setting of the backup. Repeatable.',
  },
  ...clusterOptions,
];

const progressIntervalMs = 5_000;
const readRetryDelaysMs = [100, 1_000, 5_000, 15_000];

export const topicRestoreCommand: Command = {
  positionals: ['<topic>'],
  options: [
    {
      name: 'as',
      value: 'NAME',
      description: 'Restore under another name, without group offsets.',
    },
    ...restoreOptions,
  ],
  examples: [
    'highwater topic restore orders --from s3://backups/prod --dry-run',
    'highwater topic restore orders --from s3://backups/prod --as orders-copy -c retention.ms=-1',
  ],
  run: runRestore,
};

export const clusterRestoreCommand: Command = {
  options: restoreOptions,
  examples: [
    'highwater cluster restore --from s3://backups/prod --dry-run',
    'highwater cluster restore --from s3://backups/prod --take-over',
  ],
  run: runRestore,
};

export const storageVerifyCommand: Command = {
  options: [
    fromOption,
    { name: 'quick', description: 'Check that the records exist, without downloading them.' },
  ],
  examples: [
    'highwater storage verify --from s3://backups/prod',
    'highwater storage verify --from file:///var/backups/highwater --quick',
  ],
  run: (context) =>
    withStore(context, async (store) => {
      const { output, signal } = context;
      const onProgress = progressReporter(context, (bytes) => `Checked ${megabytes(bytes)}.`);
      const { backups, logs, problems } = await verifyBucket(store, {
        isQuick: context.has('quick'),
        signal,
        onProgress,
      });
      for (const backup of backups) printBackup(context, backup);
      output.rows(
        ['topic', 'partition', 'start', 'end', 'bytes', 'uploaded', 'topicId'],
        logs.map(({ log, ...partition }) => ({ ...partition, ...logColumns(log) })),
      );
      for (const name of topicsWithoutRecords(backups))
        printWarning(
          context,
          `the records of "${name}" are not backed up; set remote.storage.enable if you need them`,
        );
      for (const problem of problems) output.result(`Problem: ${problem}`, { problem });
      output.print(
        `Checked ${plural(logs.length, 'partition')} and found ${plural(problems.length, 'problem')}.`,
      );
      return problems.length === 0 ? exitCodes.ok : exitCodes.checkFailed;
    }),
};

function topicsWithoutRecords(backups: BucketReport['backups']): Set<string> {
  const topics = backups.flatMap(({ metadata }) => existingTopics(metadata.topics));
  return new Set(
    topics.filter(({ config }) => !readTopicSettings(config).remoteStorage).map(({ name }) => name),
  );
}

function runRestore(context: CommandContext): Promise<number> {
  const overrides = new Map(parseSettings(context, topicSettings));
  return withStore(context, (store) =>
    withClient(context, (client) => restoreFrom(store, client, context, overrides)),
  );
}

async function restoreFrom(
  store: ObjectStore,
  client: Client,
  context: CommandContext,
  overrides: ReadonlyMap<string, string>,
): Promise<number> {
  const {
    output,
    signal,
    positionals: [topic],
  } = context;
  await client.context.calls.catchUp({ signal });
  const cluster = await client.admin.describeCluster({ signal });
  const target = new ClientRestoreTarget(client, cluster, signal);
  if (context.has('take-over')) await checkOwnBucket(client, cluster, store);
  const source = await openRestoreSource(store, {
    clusterId: context.option('cluster'),
    topic,
    targetClusterId: cluster.clusterId,
  });
  const onMissing = (missing: string): void => printMissing(context, missing);
  const restore = new Restore(source, target, {
    overrides,
    rename: context.option('as'),
    // A cluster must never reuse the ID of one of its own topics.
    takesOver: context.has('take-over') && source.clusterId !== cluster.clusterId,
    acceptsLoss: context.has('accept-loss'),
    onProgress: progressReporter(
      context,
      (bytes) => `Copied ${megabytes(bytes)} of ${megabytes(bytesToCopy(plans))}.`,
    ),
    onMissing,
  });
  const plans: readonly TopicPlan[] = await restore.plan();
  if (topic !== undefined && plans[0]?.action === 'skip')
    throw new HighwaterError(
      'TOPIC_EXISTS',
      `topic "${plans[0].name}" already exists; choose another name with --as`,
    );
  printPlan(context, source, plans);
  if (context.has('dry-run')) {
    output.result('This was a dry run. Nothing was changed.', { restored: false });
    return source.damage.length === 0 ? exitCodes.ok : exitCodes.checkFailed;
  }
  try {
    if (topic === undefined) await target.restoreTopicDefaults(source.metadata.records, onMissing);
    await restore.run(plans, ({ name }) => output.note(`Restored topic "${name}".`));
    if (topic === undefined) await target.restoreMetadata(source.metadata.records, onMissing);
  } catch (error) {
    output.note('The restore is incomplete. Run the command again to resume it.');
    throw error;
  }
  output.result('The restore is complete.', { restored: true });
  return exitCodes.ok;
}

async function checkOwnBucket(
  { admin }: Client,
  { brokers }: ClusterInfo,
  store: ObjectStore,
): Promise<void> {
  for (const { nodeId } of brokers.filter(({ state }) => state === 'active')) {
    const { settings } = await admin.describeBroker(nodeId);
    const own = settings.find(({ name }) => name === 'remote-storage')?.value ?? '';
    if (own === '' || parseStorageUrl(own, 'remote-storage').url !== store.url)
      throw new UsageError(
        `--take-over needs ${store.url} as the remote-storage of every broker, but broker ${nodeId} has ${own || 'none'}`,
      );
  }
}

async function withStore(
  context: CommandContext,
  run: (store: ObjectStore) => Promise<number>,
): Promise<number> {
  const url = context.option('from') ?? context.environment['HIGHWATER_REMOTE_STORAGE'];
  if (!url) throw new UsageError('--from is required, such as --from s3://bucket/prefix');
  const store = openObjectStore(parseStorageUrl(url, '--from'), context.environment);
  context.signal.addEventListener('abort', () => store.close());
  try {
    const retrying = withReadRetries(store, context);
    await checkBucketFormat(retrying);
    return await run(retrying);
  } catch (error) {
    if (context.signal.aborted) return exitCodes.interrupted;
    throw error instanceof ObjectStoreError
      ? new HighwaterError('REMOTE_STORAGE_UNAVAILABLE', error.message)
      : error;
  } finally {
    store.close();
  }
}

/** S3 fails a small share of all requests, which must not end hours of downloading. */
function withReadRetries(store: ObjectStore, context: CommandContext): ObjectStore {
  return {
    url: store.url,
    async get(key, options) {
      for (const delayMs of readRetryDelaysMs) {
        try {
          return await store.get(key, options);
        } catch (error) {
          if (!(error instanceof ObjectStoreError) || error.kind !== 'unavailable') throw error;
          await sleep(commandClock(context), delayMs, context.signal);
        }
      }
      return store.get(key, options);
    },
    put: store.put.bind(store),
    remove: store.remove.bind(store),
    list: store.list.bind(store),
    folders: store.folders.bind(store),
    close: store.close.bind(store),
  };
}

function printBackup(
  { output }: CommandContext,
  { clusterId, metadata }: Pick<RestoreSource, 'clusterId' | 'metadata'>,
): void {
  const count = (kind: RecordKind): number =>
    metadata.records.filter(({ body }) => body?.kind === kind).length;
  output.value({
    cluster: clusterId,
    copied: new Date(metadata.copiedAtMs).toISOString(),
    topics: existingTopics(metadata.topics).length,
    users: count('userChanged'),
    acls: count('aclAdded'),
    quotas: count('quotaChanged'),
    queues: count('queueChanged'),
  });
  output.print('');
}

function printPlan(
  context: CommandContext,
  source: RestoreSource,
  plans: readonly TopicPlan[],
): void {
  const { output } = context;
  printBackup(context, source);
  output.rows(
    ['topic', 'partition', 'action', 'replicas', 'start', 'end', 'bytes', 'uploaded', 'groups'],
    plans.flatMap(planRows),
  );
  output.print('');
  const general = [
    "any records from each partition's end onwards, and changes since the last copy",
    'locks, transactional IDs and the progress of queues, which are never backed up',
  ];
  for (const missing of [...general, ...source.omissions, ...source.damage])
    printMissing(context, missing);
  for (const plan of plans)
    for (const warning of warnings(plan, commandClock(context).wall()))
      printWarning(context, warning);
}

function planRows({ name, action, replicationFactor, source, offsets }: TopicPlan): Row[] {
  const row = { topic: name, action, replicas: replicationFactor };
  if (action === 'create' || action === 'skip') return [row];
  const byPartition = groupBy(offsets, ({ partition }): number => partition);
  return source.logs.map((log, partition) => ({
    ...row,
    partition,
    ...logColumns(log),
    groups: byPartition.get(partition)?.length ?? 0,
  }));
}

function* warnings(
  { name, action, source, config, rewound, replicationFactor }: TopicPlan,
  nowMs: number,
): Iterable<string> {
  if (action === 'skip') {
    yield `topic "${name}" already exists, and is left as it is`;
    return;
  }
  if (rewound > 0)
    yield `rewinding ${plural(rewound, 'group offset')} in "${name}" to the end of the restored records`;
  if (replicationFactor < source.replicationFactor)
    yield `"${name}" had ${source.replicationFactor} replicas, but this cluster has only ${plural(replicationFactor, 'machine')}`;
  const { deletes, retentionMs = Infinity } = readTopicSettings(config, source.defaults);
  const hasExpired = ({ objects, uploadedAtMs = nowMs }: ArchivedLog): boolean =>
    nowMs - (objects[0]?.maxTimestamp ?? uploadedAtMs) > retentionMs;
  if (deletes && source.logs.some(hasExpired))
    yield `"${name}" has records older than its retention.ms, which will be deleted; keep them with --config retention.ms=-1`;
}

function printWarning({ output }: CommandContext, warning: string): void {
  output.result(`Warning: ${warning}`, { warning });
}

function printMissing({ output }: CommandContext, missing: string): void {
  output.result(`Missing: ${missing}`, { missing });
}

function logColumns(log: ArchivedLog) {
  const { startOffset, endOffset, uploadedAtMs } = log;
  const uploaded = uploadedAtMs === undefined ? undefined : new Date(uploadedAtMs).toISOString();
  return { start: startOffset, end: endOffset, bytes: sizeOf([log]), uploaded };
}

function bytesToCopy(plans: readonly TopicPlan[]): number {
  return sizeOf(plans.flatMap(({ action, source }) => (action === 'copy' ? source.logs : [])));
}

function sizeOf(logs: readonly ArchivedLog[]): number {
  return logs.flatMap(({ objects }) => objects).reduce((sum, { bytes }) => sum + bytes, 0);
}

function megabytes(bytes: number): string {
  return `${Math.round(bytes / 1e6).toLocaleString('en-US')} MB`;
}

/** Returns a function that adds up bytes, and periodically prints the total. */
function progressReporter(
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
