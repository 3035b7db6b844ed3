/** Every verb of the command line, in the order of the help. */
import type { LazyCommand } from '../../client/cli/command-line.ts';
import { compiledAhead } from './compiled-ahead.ts';

export const verbs: readonly LazyCommand[] = [
  {
    name: 'dev',
    summary: 'Run a whole cluster on this machine, with its dashboard.',
    load: async () => (await import('../testing/dev/dev-command.ts')).devVerb,
  },
  {
    name: 'demo',
    summary: 'Show how replication behaves when things fail, with a verdict.',
    load: async () => (await import('../demo/demo-command.ts')).demoVerb,
  },
  {
    name: 'server',
    summary: 'Run one node of a cluster.',
    load: async () => (await compiledAhead(() => import('./server-command.ts'))).serverVerb,
  },
  {
    name: 'topic create',
    summary: 'Create a topic.',
    load: async () => (await import('../../client/cli/commands/topic.ts')).topicCreateCommand,
  },
  {
    name: 'topic list',
    summary: 'List the topics.',
    load: async () => (await import('../../client/cli/commands/topic.ts')).topicListCommand,
  },
  {
    name: 'topic describe',
    summary: 'Show the partitions and settings of a topic.',
    load: async () => (await import('../../client/cli/commands/topic.ts')).topicDescribeCommand,
  },
  {
    name: 'topic alter',
    summary: 'Change the settings of a topic, or give it more partitions.',
    load: async () => (await import('../../client/cli/commands/topic.ts')).topicAlterCommand,
  },
  {
    name: 'topic delete',
    summary: 'Delete a topic, or the old records of one partition.',
    load: async () => (await import('../../client/cli/commands/topic.ts')).topicDeleteCommand,
  },
  {
    name: 'produce',
    summary: 'Write the lines of standard input as records.',
    load: async () => (await import('../../client/cli/commands/produce.ts')).produceCommand,
  },
  {
    name: 'consume',
    summary: 'Print the records of a topic.',
    load: async () => (await import('../../client/cli/commands/consume.ts')).consumeCommand,
  },
  {
    name: 'group list',
    summary: 'List the consumer groups.',
    load: async () => (await import('../../client/cli/commands/group.ts')).groupListCommand,
  },
  {
    name: 'group describe',
    summary: 'Show the members of a group and how far behind it is.',
    load: async () => (await import('../../client/cli/commands/group.ts')).groupDescribeCommand,
  },
  {
    name: 'group reset',
    summary: 'Move the committed offsets of a group that has no members.',
    load: async () => (await import('../../client/cli/commands/group.ts')).groupResetCommand,
  },
  {
    name: 'group delete',
    summary: 'Delete a group that has no members, with its committed offsets.',
    load: async () => (await import('../../client/cli/commands/group.ts')).groupDeleteCommand,
  },
  {
    name: 'cluster describe',
    summary: 'Show the brokers, the voters and the health of all partitions.',
    load: async () => (await import('../../client/cli/commands/cluster.ts')).clusterDescribeCommand,
  },
  {
    name: 'cluster events',
    summary: 'Tell what happened in the cluster and why.',
    load: async () => (await import('../../client/cli/commands/cluster.ts')).clusterEventsCommand,
  },
  {
    name: 'cluster drain',
    summary: 'Move leaderships away from a broker, before it is stopped.',
    load: async () =>
      (await import('../../client/cli/commands/cluster-drain.ts')).clusterDrainCommand,
  },
  {
    name: 'cluster remove',
    summary: 'Move all replicas away from a broker and unregister it.',
    load: async () =>
      (await import('../../client/cli/commands/cluster-remove.ts')).clusterRemoveCommand,
  },
  {
    name: 'cluster elect',
    summary: 'Elect another leader of a partition, or of all that have none.',
    load: async () =>
      (await import('../../client/cli/commands/cluster-elect.ts')).clusterElectCommand,
  },
  {
    name: 'cluster reassign',
    summary: 'Place the replicas of a partition on other brokers.',
    load: async () => (await import('../../client/cli/commands/cluster.ts')).clusterReassignCommand,
  },
  {
    name: 'cluster spread',
    summary: 'Move replicas until each broker holds its share, as after one has joined.',
    load: async () =>
      (await import('../../client/cli/commands/cluster-spread.ts')).clusterSpreadCommand,
  },
  {
    name: 'cluster voters',
    summary: 'List the voters of the controllers, add or remove one, or move the active part.',
    load: async () =>
      (await import('../../client/cli/commands/cluster-voters.ts')).clusterVotersCommand,
  },
  {
    name: 'cluster recover',
    summary: 'After a majority of the controllers was lost: go on with one stopped survivor alone.',
    load: async () => (await import('./recover-command.ts')).clusterRecoverVerb,
  },
  {
    name: 'cluster features',
    summary: 'Show the feature level in use, or take a higher one into use.',
    load: async () => (await import('../../client/cli/commands/cluster.ts')).clusterFeaturesCommand,
  },
  {
    name: 'log dump',
    summary: 'Print the batches or records of one log of a stopped node.',
    load: async () => (await import('./log-commands.ts')).logDumpVerb,
  },
  {
    name: 'log verify',
    summary: 'Check the logs of a stopped node.',
    load: async () => (await import('./log-commands.ts')).logVerifyVerb,
  },
  {
    name: 'bench produce',
    summary: 'Write random records as fast as they are acknowledged.',
    load: async () => (await import('../../client/cli/commands/bench.ts')).benchProduceCommand,
  },
  {
    name: 'bench consume',
    summary: 'Read a topic from its start, as fast as it comes.',
    load: async () => (await import('../../client/cli/commands/bench.ts')).benchConsumeCommand,
  },
  {
    name: 'bench latency',
    summary: 'Write at a steady rate; percentiles from the intended send to the acknowledgement.',
    load: async () => (await import('../../client/cli/commands/bench.ts')).benchLatencyCommand,
  },
  {
    name: 'bench failover',
    summary: 'Kill, stop and move leaders under load; the longest gaps between acknowledgements.',
    load: async () => (await import('./bench-commands.ts')).benchFailoverVerb,
  },
  {
    name: 'bench compare',
    summary:
      'The same loads on Highwater, Kafka and NATS JetStream; npm run peers brings the peers.',
    load: async () => (await import('./bench-commands.ts')).benchCompareVerb,
  },
  {
    name: 'completion',
    summary: 'Print a script that completes verbs and options in a shell.',
    load: async () =>
      (await import('../../client/cli/commands/completion.ts')).completionCommand(verbs),
  },
];
