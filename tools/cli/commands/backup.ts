/** `highwater backup` and `highwater storage verify`. */

import { hasBackup, readCatalog } from '../../../broker/backup/restore-source.ts';
import { checkOwnerIsGone, takeOverBucket } from '../../../broker/backup/takeover.ts';
import { verifyBucket } from '../../../broker/backup/verify.ts';
import { describeAge } from '../../../client/admin/backup-admin.ts';
import type { RecoveryPoint } from '../../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { ClusterId } from '../../../proto/model/ids.ts';
import { encodeTopicConfig } from '../../../proto/model/settings/topic-config.ts';
import { backsUpRecords, readTopicSettings } from '../../../proto/model/settings/topic-settings.ts';
import { durationOption, parseInteger } from '../../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  commandClock,
  exitCodes,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { plural } from '../../lib/command-line/output.ts';
import {
  atOption,
  findOwnBucket,
  fromOption,
  logColumns,
  megabytes,
  parsePointChoice,
  printPoint,
  printWarning,
  progressReporter,
  sourceUrl,
  warnOfTopicsWithoutRecords,
  withBucket,
} from '../bucket-access.ts';

export const backupListCommand: Command = {
  options: [
    {
      ...fromOption,
      description: 'Read this bucket instead of asking the cluster, which may be gone.',
    },
    ...clusterOptions,
  ],
  examples: ['highwater backup list', 'highwater backup list --from s3://backups/prod'],
  async run(context) {
    const { output, signal } = context;
    const url = context.option('from');
    const points: readonly RecoveryPoint[] =
      url === undefined
        ? await withClient(context, ({ admin }) => admin.backups.list({ signal }))
        : (await withBucket(context, url, readCatalog)).points;
    const nowMs = commandClock(context).wall();
    output.rows(
      ['point', 'time', 'age', 'cluster', 'gaps', 'heldFor'],
      points.map(({ sequence, completedAtMs, clusterId, gapCount, holdReason }) => ({
        point: sequence,
        time: new Date(completedAtMs).toISOString(),
        age: describeAge(nowMs - completedAtMs),
        cluster: clusterId,
        gaps: gapCount,
        heldFor: holdReason,
      })),
    );
    if (points.length === 0) output.note('There is no recovery point.');
    return exitCodes.ok;
  },
};

export const backupNowCommand: Command = {
  options: [
    {
      name: 'wait-timeout',
      value: 'DURATION',
      description: 'How long to wait for the point.',
      default: '10m',
    },
    ...clusterOptions,
  ],
  examples: ['highwater backup now', 'highwater backup now --wait-timeout 1h'],
  run: (context) =>
    withClient(context, async ({ admin }) => {
      const { output, signal } = context;
      let shown = '';
      const point = await admin.backups.create({
        signal,
        timeoutMs: durationOption(context, 'wait-timeout') ?? 0,
        onWaiting(reason) {
          if (reason !== shown) output.note(`Waiting: ${reason}.`);
          shown = reason;
        },
      });
      const names = (await admin.listTopics({ signal }))
        .filter(
          ({ name, isInternal, config }) =>
            !isInternal && !backsUpRecords(name, readTopicSettings(encodeTopicConfig(config))),
        )
        .map(({ name }) => name);
      warnOfTopicsWithoutRecords(context, names);
      const time = new Date(point.completedAtMs).toISOString();
      output.result(`Made recovery point ${point.sequence} at ${time}.`, {
        point: point.sequence,
        time,
      });
      return exitCodes.ok;
    }),
};

export const backupHoldCommand = holdCommand('hold', 'is kept until it is released');
export const backupReleaseCommand = holdCommand('release', 'expires like any other');

function holdCommand(verb: 'hold' | 'release', effect: string): Command {
  return {
    positionals: ['<point>'],
    options: clusterOptions,
    examples: [`highwater backup ${verb} 1042`],
    async run(context) {
      const point = parseInteger(context.positionals[0] ?? '', 'point', 1);
      await withClient(context, ({ admin }) =>
        admin.backups[verb](point, { signal: context.signal }),
      );
      context.output.result(`Recovery point ${point} ${effect}.`, { point, held: verb === 'hold' });
      return exitCodes.ok;
    },
  };
}

export const backupTakeOverCommand: Command = {
  options: [
    {
      name: 'force',
      description:
        'Take the bucket even from a cluster that is running, or start afresh in an empty one.',
    },
    ...clusterOptions,
  ],
  examples: ['highwater backup take-over'],
  run: (context) =>
    withClient(context, async (client) => {
      const { output, signal } = context;
      const cluster = await client.admin.describeCluster({ signal });
      const options = {
        clock: commandClock(context),
        signal,
        clusterId: cluster.clusterId as ClusterId,
      };
      const { points } = await withBucket(
        context,
        await findOwnBucket(client, cluster),
        async (bucket) => {
          if (!context.has('force'))
            await checkOwnerIsGone(bucket, { ...options, note: (line) => output.note(line) });
          const newBucketId = context.has('force')
            ? client.context.runtime.random.uuid()
            : undefined;
          return takeOverBucket(bucket, { ...options, isRestoring: false, newBucketId });
        },
      );
      const last = points.findLast(({ clusterId }) => clusterId !== cluster.clusterId);
      const held =
        last?.holdReason &&
        ` Recovery point ${last.sequence} of the former owner is held until you release it.`;
      output.result(`This cluster owns the bucket.${held ?? ''}`, { owner: cluster.clusterId });
      return exitCodes.ok;
    }),
};

export const storageVerifyCommand: Command = {
  options: [
    fromOption,
    atOption,
    { name: 'quick', description: 'Check that the records exist, without downloading them.' },
  ],
  examples: [
    'highwater storage verify --from s3://backups/prod',
    'highwater storage verify --from file:///var/backups/highwater --quick --at -2h',
  ],
  run: runVerify,
};

async function runVerify(context: CommandContext): Promise<number> {
  const { output, signal } = context;
  const options = {
    at: parsePointChoice(context),
    isQuick: context.has('quick'),
    signal,
    onProgress: progressReporter(context, (bytes) => `Checked ${megabytes(bytes)}.`),
  };
  const { source, problems, advice } = await withBucket(context, sourceUrl(context), (bucket) =>
    verifyBucket(bucket, options).catch((caught: unknown) => {
      const { code, message } = HighwaterError.from(caught);
      if (code !== 'CORRUPT_LOG') throw caught;
      return { source: undefined, problems: [message], advice: undefined };
    }),
  );
  const topics = source?.topics ?? [];
  const rows = topics.flatMap(({ name: topic, topicId, logs }) =>
    logs.map((log, partition) => ({ topic, partition, ...logColumns(log), topicId })),
  );
  if (source !== undefined) {
    printPoint(context, source);
    output.rows(['topic', 'partition', 'start', 'end', 'bytes', 'topicId'], rows);
  }
  warnOfTopicsWithoutRecords(
    context,
    topics.filter((topic) => !hasBackup(topic)).map(({ name }) => name),
  );
  for (const gap of source?.gaps ?? [])
    printWarning(context, `this point lacks ${gap.description}`);
  for (const problem of problems) output.result(`Problem: ${problem}`, { problem });
  output.print(
    `Checked ${plural(rows.length, 'partition')} and found ${plural(problems.length, 'problem')}.`,
  );
  if (advice !== undefined) output.result(`To restore, ${advice}.`, { advice });
  return problems.length === 0 ? exitCodes.ok : exitCodes.checkFailed;
}
