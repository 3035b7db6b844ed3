/** The CLI's commands, in help order. Each one is loaded only when it runs. */

import type { LazyCommand } from '../../../client/cli/command-line.ts';
import { compileEagerly } from '../../main/v8-tuning.ts';

export const commands: readonly LazyCommand[] = [
  {
    name: 'dev',
    summary: 'Run a local cluster with its web console.',
    async load() {
      const { createDevCommand } = await import('../../testing/dev/dev-command.ts');
      const { LessonRunner } = await import('../demo/lesson-runner.ts');
      return createDevCommand(new LessonRunner());
    },
  },
  {
    name: 'demo',
    summary: 'Run a lesson that demonstrates replication under failures.',
    load: async () => (await import('../demo/demo-command.ts')).demoCommand,
  },
  {
    name: 'bench',
    summary: 'Measure the throughput and latency of each acks level.',
    load: async () => (await import('../bench/bench-command.ts')).benchCommand,
  },
  {
    name: 'bench compare',
    summary: 'Show two saved results of "bench --json" together.',
    load: async () => (await import('../bench/compare-command.ts')).benchCompareCommand,
  },
  {
    name: 'server',
    summary: 'Run one node of a cluster.',
    load: async () => (await compileEagerly(() => import('./server-command.ts'))).serverCommand,
  },
  {
    name: 'topic create',
    summary: 'Create a topic.',
    load: async () => (await import('../../../client/cli/commands/topic.ts')).topicCreateCommand,
  },
  {
    name: 'topic list',
    summary: 'List the topics.',
    load: async () => (await import('../../../client/cli/commands/topic.ts')).topicListCommand,
  },
  {
    name: 'topic describe',
    summary: 'Show the partitions and settings of a topic.',
    load: async () => (await import('../../../client/cli/commands/topic.ts')).topicDescribeCommand,
  },
  {
    name: 'topic alter',
    summary: 'Change the settings, partition count or replication factor of a topic.',
    load: async () => (await import('../../../client/cli/commands/topic.ts')).topicAlterCommand,
  },
  {
    name: 'topic defaults',
    summary: 'Show or change the cluster-wide defaults for topics.',
    load: async () => (await import('../../../client/cli/commands/topic.ts')).topicDefaultsCommand,
  },
  {
    name: 'topic delete',
    summary: 'Delete a topic, or the old records of one partition.',
    load: async () => (await import('../../../client/cli/commands/topic.ts')).topicDeleteCommand,
  },
  {
    name: 'topic restore',
    summary: 'Rebuild a topic, with its groups and queues, from a bucket.',
    load: async () => (await import('./restore-commands.ts')).topicRestoreCommand,
  },
  {
    name: 'produce',
    summary: 'Write the lines of standard input as records.',
    load: async () => (await import('../../../client/cli/commands/produce.ts')).produceCommand,
  },
  {
    name: 'consume',
    summary: 'Print the records of a topic.',
    load: async () => (await import('../../../client/cli/commands/consume.ts')).consumeCommand,
  },
  {
    name: 'group list',
    summary: 'List the consumer groups.',
    load: async () => (await import('../../../client/cli/commands/group.ts')).groupListCommand,
  },
  {
    name: 'group describe',
    summary: 'Show the members, offsets and lag of a group.',
    load: async () => (await import('../../../client/cli/commands/group.ts')).groupDescribeCommand,
  },
  {
    name: 'group config',
    summary: "Show or change the settings of a group's KIP-848 members.",
    load: async () => (await import('../../../client/cli/commands/group.ts')).groupConfigCommand,
  },
  {
    name: 'group reset',
    summary: 'Reset the committed offsets of an empty group.',
    load: async () => (await import('../../../client/cli/commands/group.ts')).groupResetCommand,
  },
  {
    name: 'group delete',
    summary: 'Delete an empty group and its committed offsets.',
    load: async () => (await import('../../../client/cli/commands/group.ts')).groupDeleteCommand,
  },
  {
    name: 'acl grant',
    summary: 'Allow a user to perform operations on a resource.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).aclGrantCommand,
  },
  {
    name: 'acl deny',
    summary: 'Forbid operations, whatever other ACLs allow.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).aclDenyCommand,
  },
  {
    name: 'acl revoke',
    summary: 'Remove a grant or a denial.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).aclRevokeCommand,
  },
  {
    name: 'acl list',
    summary: 'List the ACLs.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).aclListCommand,
  },
  {
    name: 'user set',
    summary: 'Create a user or change its password, read from standard input.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).userSetCommand,
  },
  {
    name: 'user list',
    summary: 'List the users.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).userListCommand,
  },
  {
    name: 'user delete',
    summary: 'Delete a user.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).userDeleteCommand,
  },
  {
    name: 'quota set',
    summary: 'Limit the traffic, connections or state of a user.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).quotaSetCommand,
  },
  {
    name: 'quota list',
    summary: 'List the quotas.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).quotaListCommand,
  },
  {
    name: 'quota usage',
    summary: 'Show how much of its limits each user takes.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).quotaUsageCommand,
  },
  {
    name: 'quota capacity',
    summary: 'Show or change how much state the cluster holds.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).quotaCapacityCommand,
  },
  {
    name: 'quota delete',
    summary: 'Remove all limits of a user.',
    load: async () => (await import('../../../client/cli/commands/access.ts')).quotaDeleteCommand,
  },
  {
    name: 'queue create',
    summary: 'Create a job queue on existing topics.',
    load: async () => (await import('../../../client/cli/commands/queue.ts')).queueCreateCommand,
  },
  {
    name: 'queue list',
    summary: 'List queues with their ready, in-flight, delayed and dead jobs.',
    load: async () => (await import('../../../client/cli/commands/queue.ts')).queueListCommand,
  },
  {
    name: 'queue describe',
    summary: 'Show the partitions, workers or settings of a queue.',
    load: async () => (await import('../../../client/cli/commands/queue.ts')).queueDescribeCommand,
  },
  {
    name: 'queue alter',
    summary: 'Change the settings of a queue.',
    load: async () => (await import('../../../client/cli/commands/queue.ts')).queueAlterCommand,
  },
  {
    name: 'queue pause',
    summary: 'Stop delivering the jobs of a queue.',
    load: async () => (await import('../../../client/cli/commands/queue.ts')).queuePauseCommand,
  },
  {
    name: 'queue resume',
    summary: 'Let a paused queue deliver jobs again.',
    load: async () => (await import('../../../client/cli/commands/queue.ts')).queueResumeCommand,
  },
  {
    name: 'queue jobs',
    summary: 'List the running, delayed or dead jobs of a queue.',
    load: async () => (await import('../../../client/cli/commands/jobs.ts')).queueJobsCommand,
  },
  {
    name: 'queue retry',
    summary: 'Run one delayed or dead job now.',
    load: async () => (await import('../../../client/cli/commands/jobs.ts')).queueRetryCommand,
  },
  {
    name: 'queue cancel',
    summary: 'Discard one waiting, running or dead job.',
    load: async () => (await import('../../../client/cli/commands/jobs.ts')).queueCancelCommand,
  },
  {
    name: 'queue redrive',
    summary: 'Send dead letters back to their queue.',
    load: async () => (await import('../../../client/cli/commands/queue.ts')).queueRedriveCommand,
  },
  {
    name: 'queue reset',
    summary: 'Restart a queue at another position, to replay or discard jobs.',
    load: async () => (await import('../../../client/cli/commands/queue.ts')).queueResetCommand,
  },
  {
    name: 'queue delete',
    summary: 'Delete a queue, but not its topics.',
    load: async () => (await import('../../../client/cli/commands/queue.ts')).queueDeleteCommand,
  },
  {
    name: 'transaction list',
    summary: 'List transactional IDs and the state of their transactions.',
    load: async () =>
      (await import('../../../client/cli/commands/transaction.ts')).transactionListCommand,
  },
  {
    name: 'transaction describe',
    summary: 'Show the partitions and groups of a transaction.',
    load: async () =>
      (await import('../../../client/cli/commands/transaction.ts')).transactionDescribeCommand,
  },
  {
    name: 'transaction abort',
    summary: 'Abort an open transaction without waiting for its timeout.',
    load: async () =>
      (await import('../../../client/cli/commands/transaction.ts')).transactionAbortCommand,
  },
  {
    name: 'lock list',
    summary: 'List the locks that have a holder or waiters.',
    load: async () => (await import('../../../client/cli/commands/lock.ts')).lockListCommand,
  },
  {
    name: 'lock describe',
    summary: 'Show the holder of a lock and its queue.',
    load: async () => (await import('../../../client/cli/commands/lock.ts')).lockDescribeCommand,
  },
  {
    name: 'lock release',
    summary: 'Take a lock from its holder and pass it to the next waiter.',
    load: async () => (await import('../../../client/cli/commands/lock.ts')).lockReleaseCommand,
  },
  {
    name: 'lock run',
    summary: 'Run a command only while holding a lock.',
    load: async () => (await import('../../../client/cli/commands/lock.ts')).lockRunCommand,
  },
  {
    name: 'cluster describe',
    summary: 'Show the brokers, the voters and the health of all partitions.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster.ts')).clusterDescribeCommand,
  },
  {
    name: 'cluster health',
    summary:
      'Check the cluster. Exits 0 if healthy, 3 if unknown, 4 if it needs attention, 5 if unavailable.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster-health.ts')).clusterHealthCommand,
  },
  {
    name: 'cluster events',
    summary: 'Show cluster events, such as elections and ISR changes.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster.ts')).clusterEventsCommand,
  },
  {
    name: 'cluster diagnose',
    summary: 'Write an archive of the health, settings, events and metrics of every node.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster-diagnose.ts')).clusterDiagnoseCommand,
  },
  {
    name: 'cluster log-level',
    summary: 'Show or change the log level of running nodes.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster-log-level.ts')).clusterLogLevelCommand,
  },
  {
    name: 'cluster repair-coordinator',
    summary: 'List or discard the records that keep a coordinator from loading.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster-repair-coordinator.ts'))
        .clusterRepairCoordinatorCommand,
  },
  {
    name: 'cluster drain',
    summary: 'Transfer partition leadership away from a broker before stopping it.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster-drain.ts')).clusterDrainCommand,
  },
  {
    name: 'cluster remove',
    summary: 'Reassign all replicas away from a broker and unregister it.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster-remove.ts')).clusterRemoveCommand,
  },
  {
    name: 'cluster replace',
    summary: 'Put a node with an empty data directory in the place of a dead one.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster-replace.ts')).clusterReplaceCommand,
  },
  {
    name: 'cluster elect',
    summary: 'Elect a new leader for one partition, or for all offline partitions.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster-elect.ts')).clusterElectCommand,
  },
  {
    name: 'cluster reassign',
    summary: 'Reassign the replicas of a partition to other brokers.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster.ts')).clusterReassignCommand,
  },
  {
    name: 'cluster spread',
    summary: 'Balance replicas across brokers, for example after adding one.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster-spread.ts')).clusterSpreadCommand,
  },
  {
    name: 'cluster voters',
    summary: 'List, add or remove controller voters, or transfer quorum leadership.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster-voters.ts')).clusterVotersCommand,
  },
  {
    name: 'cluster recover',
    summary: 'Rebuild the quorum from one stopped controller after losing a majority.',
    load: async () => (await import('./recover-command.ts')).clusterRecoverCommand,
  },
  {
    name: 'cluster restore',
    summary: 'Rebuild topics, groups, queues, users and ACLs from a bucket.',
    load: async () => (await import('./restore-commands.ts')).clusterRestoreCommand,
  },
  {
    name: 'cluster features',
    summary: 'Show or upgrade the feature level.',
    load: async () =>
      (await import('../../../client/cli/commands/cluster.ts')).clusterFeaturesCommand,
  },
  {
    name: 'log dump',
    summary: 'Print the batches or records of one log of a stopped node.',
    load: async () => (await import('./log-commands.ts')).logDumpCommand,
  },
  {
    name: 'log verify',
    summary: 'Check the logs of a stopped node for corruption.',
    load: async () => (await import('./log-commands.ts')).logVerifyCommand,
  },
  {
    name: 'backup list',
    summary: 'List the recovery points.',
    load: async () => (await import('./backup-commands.ts')).backupListCommand,
  },
  {
    name: 'backup now',
    summary: 'Wait until everything acknowledged so far can be restored.',
    load: async () => (await import('./backup-commands.ts')).backupNowCommand,
  },
  {
    name: 'backup hold',
    summary: 'Keep a recovery point regardless of its age.',
    load: async () => (await import('./backup-commands.ts')).backupHoldCommand,
  },
  {
    name: 'backup release',
    summary: 'Let a held recovery point expire.',
    load: async () => (await import('./backup-commands.ts')).backupReleaseCommand,
  },
  {
    name: 'backup take-over',
    summary: 'Make this cluster the owner of its bucket, without a restore.',
    load: async () => (await import('./backup-commands.ts')).backupTakeOverCommand,
  },
  {
    name: 'mirror check',
    summary: 'List what would and would not carry over from another cluster.',
    load: async () => (await import('../mirror/check-command.ts')).mirrorCheckCommand,
  },
  {
    name: 'mirror run',
    summary: 'Copy topics and group offsets from Kafka or Highwater, keeping every offset.',
    load: async () => (await import('../mirror/run-command.ts')).mirrorRunCommand,
  },
  {
    name: 'mirror status',
    summary: 'Show how far each mirrored partition is behind its source.',
    load: async () => (await import('../mirror/switch-commands.ts')).mirrorStatusCommand,
  },
  {
    name: 'mirror verify',
    summary: 'Compare every mirrored record with its source.',
    load: async () => (await import('../mirror/switch-commands.ts')).mirrorVerifyCommand,
  },
  {
    name: 'mirror promote',
    summary: 'Turn mirrors into ordinary topics, once the source is quiet.',
    load: async () => (await import('../mirror/switch-commands.ts')).mirrorPromoteCommand,
  },
  {
    name: 'storage verify',
    summary: 'Check that a recovery point can be restored.',
    load: async () => (await import('./backup-commands.ts')).storageVerifyCommand,
  },
  {
    name: 'profile set',
    summary: 'Save the connection settings of a cluster under a name.',
    load: async () => (await import('../../../client/cli/commands/profile.ts')).profileSetCommand,
  },
  {
    name: 'profile use',
    summary: 'Choose the profile that commands use by default.',
    load: async () => (await import('../../../client/cli/commands/profile.ts')).profileUseCommand,
  },
  {
    name: 'profile list',
    summary: 'List the connection profiles.',
    load: async () => (await import('../../../client/cli/commands/profile.ts')).profileListCommand,
  },
  {
    name: 'profile delete',
    summary: 'Delete a connection profile.',
    load: async () =>
      (await import('../../../client/cli/commands/profile.ts')).profileDeleteCommand,
  },
  {
    name: 'completion',
    summary: 'Print a shell completion script.',
    load: async () =>
      (await import('../../../client/cli/commands/completion.ts')).completionCommand(commands),
  },
];
