/** The CLI's commands, in help order. Each one is loaded only when it runs. */

import { compileEagerly } from '../../broker/main/v8-tuning.ts';
import type { LazyCommand } from '../lib/command-line/command-line.ts';

/** Gives the name and summary of each command that a module exports. */
function commandsIn<Key extends string>(
  load: () => Promise<Record<NoInfer<Key>, Awaited<ReturnType<LazyCommand['load']>>>>,
  table: Record<Key, readonly [name: string, summary: string]>,
): LazyCommand[] {
  return (Object.keys(table) as Key[]).map((key) => {
    const [name, summary] = table[key];
    return { name, summary, load: async () => (await load())[key] };
  });
}

/** Only the parent process of a test cluster can run this, because it needs an IPC channel. */
export const testServer: LazyCommand = {
  name: 'test-server',
  summary: 'Run one node on the test network of its parent process.',
  async load() {
    const { runServer, serverCommand } = await compileEagerly(() => import('./commands/server.ts'));
    const { joinParentNetwork } = await import('../testing/faults/process-network.ts');
    return { ...serverCommand, run: (context) => runServer(context, joinParentNetwork) };
  },
};

export const commands: readonly LazyCommand[] = [
  {
    name: 'dev',
    summary: 'Run a local cluster with its web console.',
    async load() {
      const { createDevCommand } = await import('../dev/dev-command.ts');
      const { LessonRunner } = await import('../demo/lessons/lesson-runner.ts');
      return createDevCommand(new LessonRunner());
    },
  },
  ...commandsIn(() => import('../demo/lessons/demo-command.ts'), {
    demoCommand: ['demo', 'Run a lesson that demonstrates replication under failures.'],
  }),
  ...commandsIn(() => import('../demo/lab/lab-command.ts'), {
    labCommand: ['lab', 'Write a web page in which to break a simulated cluster, with a course.'],
  }),
  ...commandsIn(() => import('../bench/bench-command.ts'), {
    benchCommand: ['bench', 'Measure the throughput and latency of each acks level.'],
  }),
  ...commandsIn(() => import('../bench/compare-command.ts'), {
    benchCompareCommand: ['bench compare', 'Show two saved results of "bench --json" together.'],
  }),
  {
    name: 'server',
    summary: 'Run one node of a cluster.',
    load: async () => (await compileEagerly(() => import('./commands/server.ts'))).serverCommand,
  },
  ...commandsIn(() => import('./commands/topic.ts'), {
    topicCreateCommand: ['topic create', 'Create a topic.'],
    topicListCommand: ['topic list', 'List the topics.'],
    topicDescribeCommand: ['topic describe', 'Show the partitions and settings of a topic.'],
    topicAlterCommand: [
      'topic alter',
      'Change the settings, partition count or replication factor of a topic.',
    ],
    topicDefaultsCommand: [
      'topic defaults',
      'Show or change the cluster-wide defaults for topics.',
    ],
    topicDeleteCommand: ['topic delete', 'Delete a topic, or the old records of one partition.'],
  }),
  ...commandsIn(() => import('./commands/restore.ts'), {
    topicRestoreCommand: [
      'topic restore',
      'Rebuild a topic, with its groups and queues, from a bucket.',
    ],
  }),
  ...commandsIn(() => import('./commands/produce.ts'), {
    produceCommand: ['produce', 'Write the lines of standard input as records.'],
  }),
  ...commandsIn(() => import('./commands/consume.ts'), {
    consumeCommand: ['consume', 'Print the records of a topic.'],
  }),
  ...commandsIn(() => import('./commands/group.ts'), {
    groupListCommand: ['group list', 'List the consumer groups.'],
    groupDescribeCommand: ['group describe', 'Show the members, offsets and lag of a group.'],
    groupConfigCommand: [
      'group config',
      "Show or change the settings of a group's KIP-848 members.",
    ],
    groupResetCommand: ['group reset', 'Reset the committed offsets of an empty group.'],
    groupDeleteCommand: ['group delete', 'Delete an empty group and its committed offsets.'],
  }),
  ...commandsIn(() => import('./commands/access.ts'), {
    aclGrantCommand: ['acl grant', 'Allow a user to perform operations on a resource.'],
    aclDenyCommand: ['acl deny', 'Forbid operations, whatever other ACLs allow.'],
    aclRevokeCommand: ['acl revoke', 'Remove a grant or a denial.'],
    aclListCommand: ['acl list', 'List the ACLs.'],
    userSetCommand: ['user set', 'Create a user or change its password, read from standard input.'],
    userListCommand: ['user list', 'List the users.'],
    userDeleteCommand: ['user delete', 'Delete a user.'],
    quotaSetCommand: ['quota set', 'Limit the traffic, connections or state of a user.'],
    quotaListCommand: ['quota list', 'List the quotas.'],
    quotaUsageCommand: ['quota usage', 'Show how much of its limits each user takes.'],
    quotaCapacityCommand: ['quota capacity', 'Show or change how much state the cluster holds.'],
    quotaDeleteCommand: ['quota delete', 'Remove all limits of a user.'],
  }),
  ...commandsIn(() => import('./commands/queue.ts'), {
    queueCreateCommand: ['queue create', 'Create a job queue on existing topics.'],
    queueListCommand: [
      'queue list',
      'List queues with their ready, in-flight, delayed and dead jobs.',
    ],
    queueDescribeCommand: [
      'queue describe',
      'Show the partitions, workers or settings of a queue.',
    ],
    queueAlterCommand: ['queue alter', 'Change the settings of a queue.'],
    queuePauseCommand: ['queue pause', 'Stop delivering the jobs of a queue.'],
    queueResumeCommand: ['queue resume', 'Let a paused queue deliver jobs again.'],
  }),
  ...commandsIn(() => import('./commands/jobs.ts'), {
    queueJobsCommand: ['queue jobs', 'List the waiting, running, delayed or dead jobs of a queue.'],
    queueRetryCommand: ['queue retry', 'Run one delayed or dead job now.'],
    queueCancelCommand: ['queue cancel', 'Discard one waiting, running or dead job.'],
  }),
  ...commandsIn(() => import('./commands/queue.ts'), {
    queueRedriveCommand: ['queue redrive', 'Send dead letters back to their queue.'],
    queueResetCommand: [
      'queue reset',
      'Restart a queue at another position, to replay or discard jobs.',
    ],
    queueDeleteCommand: ['queue delete', 'Delete a queue, but not its topics.'],
  }),
  ...commandsIn(() => import('./commands/schedule.ts'), {
    scheduleListCommand: [
      'schedule list',
      'List the schedules, with their last and next occurrence.',
    ],
  }),
  ...commandsIn(() => import('./commands/transaction.ts'), {
    transactionListCommand: [
      'transaction list',
      'List transactional IDs and the state of their transactions.',
    ],
    transactionDescribeCommand: [
      'transaction describe',
      'Show the partitions and groups of a transaction.',
    ],
    transactionAbortCommand: [
      'transaction abort',
      'Abort an open transaction without waiting for its timeout.',
    ],
  }),
  ...commandsIn(() => import('./commands/lock.ts'), {
    lockListCommand: ['lock list', 'List the locks that have a holder or waiters.'],
    lockDescribeCommand: ['lock describe', 'Show the holder of a lock and its queue.'],
    lockReleaseCommand: [
      'lock release',
      'Take a lock from its holder and pass it to the next waiter.',
    ],
    lockRunCommand: ['lock run', 'Run a command only while holding a lock.'],
  }),
  ...commandsIn(() => import('./commands/cluster.ts'), {
    clusterDescribeCommand: [
      'cluster describe',
      'Show the brokers, the voters and the health of all partitions.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster-health.ts'), {
    clusterHealthCommand: [
      'cluster health',
      'Check the cluster. Exits 0 if healthy, 3 if unknown, 4 if it needs attention, 5 if unavailable.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster.ts'), {
    clusterEventsCommand: [
      'cluster events',
      'Show cluster events, such as elections and ISR changes.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster-diagnose.ts'), {
    clusterDiagnoseCommand: [
      'cluster diagnose',
      'Write an archive of the health, settings, events and metrics of every node.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster-log-level.ts'), {
    clusterLogLevelCommand: ['cluster log-level', 'Show or change the log level of running nodes.'],
  }),
  ...commandsIn(() => import('./commands/cluster-repair-coordinator.ts'), {
    clusterRepairCoordinatorCommand: [
      'cluster repair-coordinator',
      'List or discard the records that keep a coordinator from loading.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster-drain.ts'), {
    clusterDrainCommand: [
      'cluster drain',
      'Transfer partition leadership away from a broker before stopping it.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster-remove.ts'), {
    clusterRemoveCommand: [
      'cluster remove',
      'Reassign all replicas away from a broker and unregister it.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster-replace.ts'), {
    clusterReplaceCommand: [
      'cluster replace',
      'Put a node with an empty data directory in the place of a dead one.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster-elect.ts'), {
    clusterElectCommand: [
      'cluster elect',
      'Elect a new leader for one partition, or for all offline partitions.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster.ts'), {
    clusterReassignCommand: [
      'cluster reassign',
      'Reassign the replicas of a partition to other brokers.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster-spread.ts'), {
    clusterSpreadCommand: [
      'cluster spread',
      'Balance replicas across brokers, for example after adding one.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster-voters.ts'), {
    clusterVotersCommand: [
      'cluster voters',
      'List, add or remove controller voters, or transfer quorum leadership.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster-recover.ts'), {
    clusterRecoverCommand: [
      'cluster recover',
      'On a stopped node, rebuild a damaged row, or the quorum after a lost majority or a fork.',
    ],
  }),
  ...commandsIn(() => import('./commands/restore.ts'), {
    clusterRestoreCommand: [
      'cluster restore',
      'Rebuild topics, groups, queues, users and ACLs from a bucket.',
    ],
  }),
  ...commandsIn(() => import('./commands/cluster.ts'), {
    clusterFeaturesCommand: ['cluster features', 'Show or upgrade the feature level.'],
  }),
  ...commandsIn(() => import('./commands/log.ts'), {
    logDumpCommand: [
      'log dump',
      'Print the batches or records of one log of a stopped node, or of a quarantined one.',
    ],
    logVerifyCommand: ['log verify', 'Check the logs of a stopped node for corruption.'],
  }),
  ...commandsIn(() => import('./commands/backup.ts'), {
    backupListCommand: ['backup list', 'List the recovery points.'],
    backupNowCommand: ['backup now', 'Wait until everything acknowledged so far can be restored.'],
    backupHoldCommand: ['backup hold', 'Keep a recovery point regardless of its age.'],
    backupReleaseCommand: ['backup release', 'Let a held recovery point expire.'],
    backupTakeOverCommand: [
      'backup take-over',
      'Make this cluster the owner of its bucket, without a restore.',
    ],
  }),
  ...commandsIn(() => import('../mirror/check-command.ts'), {
    mirrorCheckCommand: [
      'mirror check',
      'List what would and would not carry over from another cluster.',
    ],
  }),
  ...commandsIn(() => import('../mirror/run-command.ts'), {
    mirrorRunCommand: [
      'mirror run',
      'Copy topics and group offsets from Kafka or Highwater, keeping every offset.',
    ],
  }),
  ...commandsIn(() => import('../mirror/switch-commands.ts'), {
    mirrorStatusCommand: [
      'mirror status',
      'Show how far each mirrored partition is behind its source.',
    ],
    mirrorVerifyCommand: ['mirror verify', 'Compare every mirrored record with its source.'],
    mirrorPromoteCommand: [
      'mirror promote',
      'Turn mirrors into ordinary topics, once the source is quiet.',
    ],
  }),
  ...commandsIn(() => import('./commands/backup.ts'), {
    storageVerifyCommand: ['storage verify', 'Check that a recovery point can be restored.'],
  }),
  ...commandsIn(() => import('./commands/profile.ts'), {
    profileSetCommand: ['profile set', 'Save the connection settings of a cluster under a name.'],
    profileUseCommand: ['profile use', 'Choose the profile that commands use by default.'],
    profileListCommand: ['profile list', 'List the connection profiles.'],
    profileDeleteCommand: ['profile delete', 'Delete a connection profile.'],
  }),
  {
    name: 'completion',
    summary: 'Print a shell completion script.',
    load: async () => (await import('./commands/completion.ts')).completionCommand(commands),
  },
];
