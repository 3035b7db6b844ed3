/** `highwater topic restore` and `highwater cluster restore`. */

import type { ArchivedLog } from '../../../broker/backup/archived-log.ts';
import type { BackupBucket } from '../../../broker/backup/backup-bucket.ts';
import { Restore, type RestoreOptions } from '../../../broker/backup/restore.ts';
import { unfinishedTopics } from '../../../broker/backup/restore-choice.ts';
import { isRebuilt, type TopicPlan } from '../../../broker/backup/restore-plan.ts';
import { hasBackup } from '../../../broker/backup/restore-source.ts';
import type { Client } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { readTopicSettings, topicSettings } from '../../../proto/model/settings/topic-settings.ts';
import { topicState } from '../../../proto/model/settings/topic-state.ts';
import {
  type Command,
  type CommandContext,
  type CommandOption,
  commandClock,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { plural, type Row } from '../../lib/command-line/output.ts';
import { configOption, parseSettings } from '../../lib/command-line/settings.ts';
import {
  atOption,
  bucketName,
  findOwnBucket,
  fromOption,
  logColumns,
  megabytes,
  namedBucket,
  parsePointChoice,
  printPoint,
  printWarning,
  progressReporter,
  sizeOf,
  sourceUrl,
  warnOfTopicsWithoutRecords,
  withBucket,
} from '../bucket-access.ts';
import { ClientRestoreTarget } from '../restore-target.ts';

const restoreOptions: readonly CommandOption[] = [
  {
    ...fromOption,
    description:
      "The bucket, as s3://bucket/prefix or file:///path (default $HIGHWATER_REMOTE_STORAGE, or the cluster's own).",
  },
  atOption,
  {
    name: 'dry-run',
    description: 'Show what would be restored and what is missing. Change nothing.',
  },
  {
    name: 'take-over',
    description:
      'Make this cluster the owner of the bucket, which must be its remote-storage. Without --at, tiered topics continue in place instead of being copied.',
  },
  { name: 'force', description: 'Take the bucket over even from a cluster that is running.' },
  {
    name: 'progress-only',
    description:
      'Only move the groups and queues of existing topics back to the recovery point. Needs --at.',
  },
  {
    name: 'newest-progress',
    description:
      'Continue groups and queues where a partial point found them, instead of at the last complete point. Work whose outputs the point lacks is then skipped.',
  },
  {
    name: 'restart',
    description: 'Delete the topics of an unfinished restore, instead of resuming it.',
  },
  { name: 'accept-loss', description: 'Finish without whatever is listed as missing.' },
  configOption('Replace a topic setting of the backup.'),
  ...clusterOptions,
];

/** After a large copy, the first point has much to upload. The restore is complete without it. */
const firstPointMs = 10_000;

export const topicRestoreCommand: Command = {
  positionals: ['<topic>'],
  options: [
    {
      name: 'as',
      value: 'NAME',
      description: 'Restore under another name, without its groups and queues.',
    },
    ...restoreOptions,
  ],
  examples: [
    'highwater topic restore orders --from s3://backups/prod --dry-run',
    'highwater topic restore orders --from s3://backups/prod --at -2h --as orders-copy -c retention.ms=-1',
  ],
  run: runRestore,
};

export const clusterRestoreCommand: Command = {
  options: restoreOptions,
  examples: [
    'highwater cluster restore --from s3://backups/prod --take-over --dry-run',
    'highwater cluster restore --from s3://backups/prod --take-over',
    'highwater cluster restore --from s3://backups/prod --at 2027-01-31T09:30:00Z',
  ],
  run: runRestore,
};

async function runRestore(context: CommandContext): Promise<number> {
  const options = parseOptions(context);
  const restore = (client: Client, bucket: BackupBucket) =>
    restoreFrom(bucket, client, context, options);
  const url = namedBucket(context);
  if (url !== undefined)
    return withBucket(context, url, (bucket) =>
      withClient(context, (client) => restore(client, bucket)),
    );
  return withClient(context, async (client) => {
    const cluster = await client.admin.describeCluster({ signal: context.signal });
    const own = await findOwnBucket(client, cluster).catch(() => sourceUrl(context));
    return withBucket(context, own, (bucket) => restore(client, bucket));
  });
}

function parseOptions(context: CommandContext): Omit<RestoreOptions, 'onProgress'> {
  const { output, signal } = context;
  if (context.has('force') && !context.has('take-over'))
    throw new UsageError('--force requires --take-over');
  if (context.has('restart') && context.has('dry-run'))
    throw new UsageError('--restart cannot be combined with --dry-run');
  const unfit = ['as', 'take-over', 'config', 'restart'].find((name) => context.has(name));
  if (context.has('progress-only') && (unfit !== undefined || !context.has('at')))
    throw new UsageError(
      unfit === undefined
        ? '--progress-only requires --at'
        : `--progress-only cannot be combined with --${unfit}`,
    );
  return {
    clock: commandClock(context),
    signal,
    topic: context.positionals[0],
    at: parsePointChoice(context),
    rename: context.option('as'),
    overrides: new Map(parseSettings(context, topicSettings)),
    takesOver: context.has('take-over'),
    isForced: context.has('force'),
    isProgressOnly: context.has('progress-only'),
    usesNewestProgress: context.has('newest-progress'),
    acceptsLoss: context.has('accept-loss'),
    note: (line) => output.note(line),
    warn: (warning) => printWarning(context, warning),
    miss: (missing) => output.result(`Missing: ${missing}`, { missing }),
  };
}

async function restoreFrom(
  bucket: BackupBucket,
  client: Client,
  context: CommandContext,
  options: Omit<RestoreOptions, 'onProgress'>,
): Promise<number> {
  const { output, signal } = context;
  await client.context.calls.catchUp({ signal });
  const cluster = await client.admin.describeCluster({ signal });
  const own = options.takesOver
    ? bucketName(await findOwnBucket(client, cluster))
    : bucket.store.url;
  if (own !== bucket.store.url)
    throw new UsageError(
      `--take-over needs ${bucket.store.url} as the remote-storage of every broker, but they have ${own}`,
    );
  const target = new ClientRestoreTarget(client, cluster, signal);
  if (context.has('restart'))
    for (const { name } of unfinishedTopics(await target.listTopics(), options)) {
      await client.admin.deleteTopic(name, { signal });
      output.note(`Deleted the half-restored topic "${name}".`);
    }
  const restore: Restore = await Restore.prepare(bucket, target, {
    ...options,
    onProgress: progressReporter(
      context,
      (bytes) => `Copied ${megabytes(bytes)} of ${megabytes(bytesToCopy(restore.plans))}.`,
    ),
  });
  if (options.topic !== undefined) checkOnlyTopic(restore.plans[0]);
  printPlan(context, restore);
  const missing = [...restore.losses, ...restore.omissions];
  for (const item of missing) options.miss(item);
  if (context.has('dry-run')) {
    if (restore.source.damage.length > 0)
      output.note(`To restore everything, ${await restore.advise()}.`);
    output.result('This was a dry run. Nothing was changed.', { restored: false });
    return missing.length === 0 ? exitCodes.ok : exitCodes.checkFailed;
  }
  const losses = await restore.run().catch((error: unknown) => {
    output.note(
      'The restore is incomplete, and any topics that it has created refuse writes. Run the command again to resume it.',
    );
    throw error;
  });
  if (options.takesOver) await makeFirstPoint(client, context);
  const outcome =
    losses === 0
      ? 'The restore is complete.'
      : 'The restore has finished without what is listed as missing.';
  output.result(outcome, { restored: true, losses });
  return losses === 0 ? exitCodes.ok : exitCodes.incomplete;
}

function checkOnlyTopic(plan: TopicPlan | undefined): void {
  if (plan?.action === 'conflict')
    throw new HighwaterError(
      'TOPIC_EXISTS',
      `topic "${plan.name}" already exists; choose another name with --as`,
    );
  if (plan?.action === 'absent')
    throw new HighwaterError(
      'UNKNOWN_TOPIC',
      `--progress-only needs the original topic "${plan.name}", with ID ${plan.source.topicId}`,
    );
}

async function makeFirstPoint({ admin }: Client, context: CommandContext): Promise<void> {
  await admin.backups
    .create({ timeoutMs: firstPointMs, signal: context.signal })
    .catch((caught: unknown) => {
      const { message } = HighwaterError.from(caught);
      printWarning(
        context,
        `this cluster has no recovery point of its own yet: ${message}. Run "highwater backup now" to wait for one`,
      );
    });
}

function printPlan(context: CommandContext, { source, plans }: Restore): void {
  const { output } = context;
  printPoint(context, source);
  output.rows(
    ['topic', 'partition', 'action', 'replicas', 'start', 'end', 'bytes', 'groups', 'queues'],
    plans.flatMap(planRows),
  );
  output.print('');
  warnOfTopicsWithoutRecords(
    context,
    plans
      .filter(({ action, source }) => action === 'create' && !hasBackup(source))
      .map(({ source }) => source.name),
    ', so the restore has none of them',
  );
  for (const { description, isOmission } of source.gaps)
    if (!isOmission) printWarning(context, `the restore lacks ${description}`);
  const { completeAtMs } = source.point.root;
  if (completeAtMs !== undefined && !context.has('as'))
    printWarning(
      context,
      context.has('newest-progress')
        ? 'this point is partial, so groups and queues may skip work whose outputs are listed as missing'
        : `this point is partial, so groups, queues and schedules go back to the last complete one, of ${new Date(completeAtMs).toISOString()}. If no work has its outputs in what the point lacks, --newest-progress repeats less`,
    );
  for (const plan of plans)
    for (const warning of warnings(plan, commandClock(context).wall()))
      printWarning(context, warning);
}

function planRows(plan: TopicPlan): Row[] {
  const { name: topic, action, replicationFactor: replicas, source } = plan;
  if (action === 'progress')
    return [
      {
        topic,
        action,
        groups: new Set(plan.offsets.map(({ group }) => group)).size,
        queues: new Set(plan.shares.map(({ queue }) => queue)).size,
      },
    ];
  if (action !== 'copy' && action !== 'take over')
    return [{ topic, action, ...(action === 'create' && { replicas }) }];
  const offsets = Map.groupBy(plan.offsets, ({ partition }): number => partition);
  const shares = Map.groupBy(plan.shares, ({ partition }): number => partition);
  return source.logs.map((log, partition) => ({
    topic,
    partition,
    action,
    replicas,
    ...logColumns(log),
    groups: offsets.get(partition)?.length ?? 0,
    queues: shares.get(partition)?.length ?? 0,
  }));
}

function* warnings(plan: TopicPlan, nowMs: number): Iterable<string> {
  const { name, source, config, replicationFactor } = plan;
  if (!isRebuilt(plan)) return;
  if (replicationFactor < source.replicationFactor)
    yield `"${name}" had ${source.replicationFactor} replicas, but this cluster has only ${plural(replicationFactor, 'machine')}`;
  if (topicState(source.config.get('guard.lock')).kind === 'mirroring')
    yield `"${name}" was a mirror, and refuses writes until you run "highwater mirror promote"`;
  const { deletes, retentionMs = Infinity } = readTopicSettings(config, source.defaults);
  const hasExpired = ({ objects }: ArchivedLog): boolean =>
    nowMs - (objects[0]?.maxTimestamp ?? nowMs) > retentionMs;
  if (deletes && source.logs.some(hasExpired))
    yield `"${name}" has records older than its retention.ms, which will be deleted; keep them with --config retention.ms=-1`;
}

function bytesToCopy(plans: readonly TopicPlan[]): number {
  return sizeOf(plans.flatMap(({ action, source }) => (action === 'copy' ? source.logs : [])));
}
