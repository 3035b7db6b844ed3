/** `highwater cluster elect`: transfers leadership, or previews and runs unclean elections. */

import { nodeList } from '../../../client/admin/blockers.ts';
import type { LossPreviewInfo } from '../../../client/admin/cluster-admin.ts';
import type { PartitionInfo, TopicInfo } from '../../../client/admin/topic-admin.ts';
import type { Client } from '../../../client/client.ts';
import { isSystemTopic } from '../../../proto/metadata/topic-name.ts';
import { describeStateLoss } from '../../../proto/model/cluster/coordinator-failure.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicPartition } from '../../../proto/model/ids.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import {
  integerOption,
  parseNodeList,
  partitionArgument,
} from '../../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  commandClock,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import type { Output } from '../../lib/command-line/output.ts';
import { compareWithBackup } from './elect-backup.ts';

/** A transfer normally takes milliseconds, but up to a session timeout if the leader hangs. */
const transferTimeoutMs = 10_000;
const leaderPollMs = 100;
const maxConcurrentElections = 32;
const candidateColumns = [
  'nodeId',
  'verifiedEpoch',
  'storedEnd',
  'minRecordsLost',
  'suspect',
  'reason',
] as const;

export const clusterElectCommand: Command = {
  positionals: ['[topic/partition]'],
  options: [
    {
      name: 'leader',
      value: 'NODE',
      description: 'Node to elect (default the preferred replica).',
    },
    { name: 'dry-run', description: 'Show the data loss for each candidate without electing.' },
    {
      name: 'unclean',
      description: 'Allow an unclean election, accepting the loss shown by --dry-run.',
    },
    {
      name: 'leaderless',
      description: 'Apply to all leaderless partitions of the cluster, or of the given topic.',
    },
    {
      name: 'without',
      value: 'NODE,…',
      description: 'Nodes that are permanently lost. Replicas on all other nodes must respond.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater cluster elect orders/3',
    'highwater cluster elect orders/3 --leader 2',
    'highwater cluster elect orders/3 --leader 2 --unclean --dry-run',
    'highwater cluster elect --leaderless --dry-run',
    'highwater cluster elect orders --leaderless --without 1,3 --unclean',
  ],
  run(context) {
    if (context.has('leaderless')) return electLeaderless(context);
    if (context.positionals.length === 0)
      throw new UsageError('specify topic/partition or --leaderless');
    if (context.has('without') && !context.has('unclean'))
      throw new UsageError('--without requires --unclean or --leaderless');
    return withClient(context, (client) => electPartition(client, context));
  },
};

async function electPartition(client: Client, context: CommandContext): Promise<number> {
  const target = partitionArgument(context);
  const leader = integerOption(context, 'leader', 1);
  const lostNodes = lostNodesOption(context);
  const before = await describePartition(client, target, context);
  checkElection(context, target, before, leader);
  const expected = lostNodes && before?.replicas.filter((id) => !lostNodes.includes(id));
  const { candidates, blockedReason } = await client.admin.electLeader(target, {
    unclean: context.has('unclean'),
    dryRun: context.has('dry-run'),
    expectedCandidates: expected ?? [],
    signal: context.signal,
    ...(leader === undefined ? {} : { leader }),
  });
  const acceptsAnyLeader = leader === undefined && context.has('unclean');
  const wanted = leader ?? (acceptsAnyLeader ? before?.leader : before?.replicas[0]);
  if (context.has('dry-run')) {
    if (candidates.length > 0 || before?.leader === undefined) {
      printCandidates(context, candidates);
      await compareWithBackup(client, target.topic, [{ ...target, candidates }], context);
      warnAboutUnresponsive(context, target, before, candidates);
    } else printTransferPreview(context, target, before, { wanted, blockedReason });
    return exitCodes.ok;
  }
  // Wait even if the target already appeared to lead: that metadata may have been stale.
  if (candidates.length === 0 && !acceptsAnyLeader)
    return awaitTransfer(client, target, { wanted, former: before?.leader }, context);
  printCandidates(context, candidates);
  await printElectedLeader(client, target, context, candidates);
  await compareWithBackup(
    client,
    target.topic,
    [{ ...target, candidates, winner: leader }],
    context,
  );
  return exitCodes.ok;
}

async function describePartition(
  client: Client,
  { topic, partition }: TopicPartition,
  { signal }: CommandContext,
): Promise<PartitionInfo | undefined> {
  const { partitions } = await client.admin.describeTopic(topic, { signal });
  return partitions[partition];
}

/** Rejects a target that is not a replica, and warns if the election will have to wait. */
function checkElection(
  context: CommandContext,
  { topic, partition }: TopicPartition,
  before: PartitionInfo | undefined,
  wanted: number | undefined,
): void {
  if (before === undefined) return;
  const { replicas, isr, leader } = before;
  if (wanted !== undefined && !replicas.includes(wanted))
    throw new UsageError(
      `node ${wanted} has no replica of ${topic}/${partition}; the replicas are on ${replicas.join(', ')}`,
    );
  if (leader === undefined && (context.has('dry-run') || context.has('unclean')))
    warnAboutLostState(context.output, topic);
  if (context.has('dry-run')) return;
  if (leader === undefined && !context.has('unclean'))
    context.output.note(
      `${topic}/${partition} has no leader; waiting for a replica that can lead without data loss. Use --dry-run to inspect the other replicas, or --unclean to elect one of them.`,
    );
  if (leader !== undefined && wanted !== undefined && !isr.includes(wanted))
    context.output.note(`node ${wanted} is not in the ISR; waiting for it to catch up`);
}

/** Says what an unclean election means for the clients of an internal topic. */
function warnAboutLostState(output: Output, topic: string): void {
  const consequence = describeStateLoss(topic);
  if (consequence !== undefined)
    output.note(`An unclean election can lose records of ${topic}. ${consequence}`);
}

/** Prints the result of an election. No candidates means that there already was a leader. */
async function printElectedLeader(
  client: Client,
  { topic, partition }: TopicPartition,
  { output, signal }: CommandContext,
  candidates: readonly LossPreviewInfo[],
): Promise<void> {
  const described = await client.admin.describeTopic(topic, { signal });
  const state = described.partitions[partition];
  if (state?.leader === undefined) return;
  const leads = `leads ${topic}/${partition}`;
  if (candidates.length === 0) return output.print(`node ${state.leader} already ${leads}`);
  output.print(`\nnode ${state.leader} now ${leads}`);
  const warning = minIsrWarning(described, [{ state, responded: candidates.length }]);
  if (warning !== undefined) output.note(warning);
}

function printCandidates({ output }: CommandContext, candidates: readonly LossPreviewInfo[]): void {
  if (candidates.length === 0) return;
  output.rows(
    candidateColumns,
    candidates.map((candidate) => ({ ...candidate })),
  );
}

/** The loss preview compares only replicas that responded. The others may hold more records. */
function warnAboutUnresponsive(
  { output }: CommandContext,
  { topic, partition }: TopicPartition,
  before: PartitionInfo | undefined,
  candidates: readonly LossPreviewInfo[],
): void {
  const unresponsive =
    before?.replicas.filter((id) => !candidates.some(({ nodeId }) => nodeId === id)) ?? [];
  if (unresponsive.length === 0) return;
  output.note(
    `${topic}/${partition} has no leader, and ${nodeList(unresponsive, ' has', ' have')} not responded. Records stored only there are not counted, and an unclean election would lose them.`,
  );
}

/** Prints the dry run for a partition that has a leader, where no data can be lost. */
function printTransferPreview(
  { output }: CommandContext,
  target: TopicPartition,
  before: PartitionInfo | undefined,
  preview: { readonly wanted: number | undefined; readonly blockedReason: string | undefined },
): void {
  const { leader, isr = [] } = before ?? {};
  const { wanted, blockedReason } = preview;
  const isInSync = wanted !== undefined && isr.includes(wanted);
  const details = { ...target, leader, wanted, isInSync };
  if (output.isJson)
    output.value(blockedReason === undefined ? details : { ...details, blockedReason });
  if (wanted === leader)
    output.print(`node ${wanted} already leads ${target.topic}/${target.partition}`);
  else if (blockedReason !== undefined)
    output.print(`Leadership would not be transferred: node ${wanted} ${blockedReason}.`);
  else if (isInSync)
    output.print(
      `Leadership would be transferred without data loss, from node ${leader} to node ${wanted}.`,
    );
  else
    output.print(`Node ${wanted} is not in the ISR. The transfer would wait for it to catch up.`);
}

/** Waits until the new leader is visible, so that a script can safely stop the old one next. */
async function awaitTransfer(
  client: Client,
  target: TopicPartition,
  { wanted, former }: Readonly<Record<'wanted' | 'former', number | undefined>>,
  context: CommandContext,
): Promise<number> {
  const clock = commandClock(context);
  const deadlineMs = clock.now() + transferTimeoutMs;
  let leader = (await describePartition(client, target, context))?.leader;
  const when = leader === wanted && former === wanted ? 'already' : 'now';
  while (leader !== wanted && clock.now() < deadlineMs) {
    await sleep(clock, leaderPollMs, context.signal);
    leader = (await describePartition(client, target, context))?.leader;
  }
  const name = `${target.topic}/${target.partition}`;
  if (leader === wanted) {
    context.output.print(`node ${leader} ${when} leads ${name}`);
    return exitCodes.ok;
  }
  const instead =
    leader === undefined ? 'the partition has no leader' : `the leader is node ${leader}`;
  context.output.note(
    `node ${wanted} did not become leader of ${name} within ${transferTimeoutMs / 1_000} s: ${instead}. Check "highwater cluster events" for the cause, then retry.`,
  );
  return exitCodes.failed;
}

/** The result of trying to elect a leader for one leaderless partition. */
interface Attempt {
  readonly topic: string;
  readonly state: PartitionInfo;
  readonly candidates: readonly LossPreviewInfo[];
  /** Replicas that have not responded and are not listed in `--without`. */
  readonly awaited: readonly number[];
  readonly isElected: boolean;
}

/**
 * Runs unclean elections for all leaderless partitions after nodes were permanently lost.
 *
 * An operator cannot review thousands of partitions, and some may only be waiting for a restart. So
 * a partition is skipped unless each of its replicas has responded or is listed in `--without`.
 */
function electLeaderless(context: CommandContext): Promise<number> {
  const lostNodes = parseLeaderlessOptions(context);
  const { output, signal } = context;
  const [topicName] = context.positionals;
  return withClient(context, async (client) => {
    const topics =
      topicName === undefined
        ? (await client.admin.listTopics({ signal })).filter(({ offline }) => offline > 0)
        : [await client.admin.describeTopic(topicName, { signal })];
    const attempts: Attempt[] = [];
    try {
      for (const { name: topic } of topics) {
        warnAboutLostState(output, topic);
        output.status(`electing leaders for ${topic}`);
        attempts.push(...(await electInTopic(client, topic, lostNodes, context)));
      }
    } catch (caught) {
      if (!context.has('dry-run'))
        output.note(
          'Some leaders may have been elected; see "highwater cluster events". Run the command again to continue.',
        );
      throw caught;
    } finally {
      output.status('');
    }
    const leaderless = attempts.filter(({ state }) => state.leader === undefined);
    if (attempts.length === 0)
      output.print(`Every partition of ${topicName ?? 'the cluster'} has a leader.`);
    else if (context.has('dry-run')) printAllCandidates(output, leaderless);
    else printAttempts(output, attempts);
    reportStillLeaderless(output, leaderless);
    return context.has('dry-run') || leaderless.length === 0 ? exitCodes.ok : exitCodes.failed;
  });
}

function parseLeaderlessOptions(context: CommandContext): number[] {
  if (!context.has('dry-run') && !context.has('unclean'))
    throw new UsageError(
      '--leaderless requires --dry-run or --unclean; clean elections happen automatically',
    );
  if (context.has('leader') || context.positionals.some((word) => word.includes('/')))
    throw new UsageError('--leaderless takes an optional topic, but no partition or --leader');
  return lostNodesOption(context) ?? [];
}

function lostNodesOption(context: CommandContext): number[] | undefined {
  const nodes = context.option('without');
  return nodes === undefined ? undefined : parseNodeList(nodes, '--without');
}

async function electInTopic(
  client: Client,
  topic: string,
  lostNodes: readonly number[],
  context: CommandContext,
): Promise<Attempt[]> {
  const { admin } = client;
  const { signal } = context;
  const attempt = async (state: PartitionInfo): Promise<Attempt> => {
    const target = { topic, partition: state.partition };
    const { candidates } = await admin.electLeader(target, { dryRun: true, signal });
    const responded = candidates.map(({ nodeId }) => nodeId);
    // Keep a --without node that did respond. If the list ended up empty, the controller would wait
    // for every running replica.
    const expectedCandidates = state.replicas.filter(
      (id) => responded.includes(id) || !lostNodes.includes(id),
    );
    const awaited = expectedCandidates.filter((id) => !responded.includes(id));
    const preview = { topic, state, candidates, awaited, isElected: false };
    if (context.has('dry-run') || awaited.length > 0 || candidates.length === 0) return preview;
    try {
      // The response has no candidates if the partition got a leader in the meantime.
      const election = await admin.electLeader(target, {
        unclean: true,
        expectedCandidates,
        signal,
      });
      return { ...preview, ...election, isElected: election.candidates.length > 0 };
    } catch (caught) {
      if (HighwaterError.from(caught).details['unresponsive'] === undefined) throw caught;
      // A node has gone down since the dry run.
      return attempt(state);
    }
  };
  const semaphore = new Semaphore(maxConcurrentElections);
  const { partitions } = await admin.describeTopic(topic, { signal });
  const waiting = partitions.filter(({ leader }) => leader === undefined);
  const results = await Promise.all(waiting.map((state) => semaphore.run(() => attempt(state))));
  const after = await admin.describeTopic(topic, { signal });
  const attempts = results.map((result) => ({
    ...result,
    state: after.partitions[result.state.partition] ?? result.state,
  }));
  const elected = attempts.filter(({ isElected }) => isElected);
  const survivors = elected.map(({ state, candidates }) => ({
    state,
    responded: candidates.length,
  }));
  const warning = minIsrWarning(after, survivors);
  if (warning !== undefined) context.output.note(warning);
  const elections = attempts.map(({ state, candidates }) => ({
    partition: state.partition,
    candidates,
    winner: state.leader,
  }));
  await compareWithBackup(client, topic, elections, context);
  return attempts;
}

function printAllCandidates(output: Output, leaderless: readonly Attempt[]): void {
  const rows = leaderless.flatMap(({ topic, state: { partition }, candidates }) =>
    candidates.map((candidate) => ({ topic, partition, ...candidate })),
  );
  if (rows.length > 0) output.rows(['topic', 'partition', ...candidateColumns], rows);
}

function printAttempts(output: Output, attempts: readonly Attempt[]): void {
  output.rows(
    ['topic', 'partition', 'leader', 'unclean', 'storedEnd'],
    attempts.map(({ topic, state: { partition, leader }, candidates, isElected }) => ({
      topic,
      partition,
      leader,
      unclean: isElected,
      storedEnd: candidates.find(({ nodeId }) => nodeId === leader)?.storedEnd,
    })),
  );
}

/** Explains why partitions remain leaderless, or would after a dry run. */
function reportStillLeaderless(output: Output, leaderless: readonly Attempt[]): void {
  const summarize = ([first, ...more]: readonly Attempt[]): string =>
    `${first?.topic}/${first?.state.partition}${more.length > 0 ? ` and ${more.length} more` : ''}`;
  const withoutCandidates = leaderless.filter(({ candidates }) => candidates.length === 0);
  if (withoutCandidates.length > 0)
    output.note(
      `No replica of ${summarize(withoutCandidates)} has responded. Start at least one, even with an empty disk.`,
    );
  const blocked = leaderless.filter(
    ({ candidates, awaited }) => candidates.length > 0 && awaited.length > 0,
  );
  if (blocked.length === 0) return;
  const nodes = [...new Set(blocked.flatMap(({ awaited }) => awaited))].toSorted((a, b) => a - b);
  output.note(
    `${nodeList(nodes, ' has', ' have').replace('node', 'Node')} not responded for ${summarize(blocked)}, so records stored only there are not counted. To elect a leader anyway and lose those records, list ${nodes.length === 1 ? 'the node' : 'the nodes'} in --without.`,
  );
}

interface ElectedPartition {
  readonly state: PartitionInfo;
  /** Number of replicas that took part in the election. */
  readonly responded: number;
}

/**
 * An unclean election can leave a partition with a leader but below min ISR. Returns a warning
 * about the worst such partition, or undefined if there is none.
 */
function minIsrWarning(topic: TopicInfo, elected: readonly ElectedPartition[]): string | undefined {
  const { name, config } = topic;
  const configured = config['min.insync.replicas'];
  const [worst, ...others] = elected
    .map(({ state, responded }) => ({
      partition: state.partition,
      minimum: Math.min(configured, state.replicas.length),
      // Replicas that responded will rejoin the ISR automatically.
      live: Math.max(responded, state.isr.length),
    }))
    .filter(({ live, minimum }) => live < minimum)
    .toSorted((a, b) => a.live - b.live);
  if (worst === undefined) return undefined;
  const { partition, live, minimum } = worst;
  const more =
    others.length === 0 ? '' : `, and so do ${others.length} more partitions of the topic`;
  // The settings of internal topics cannot be changed.
  const lowerMinIsrHint = isSystemTopic(name)
    ? ''
    : ` To resume immediately with lower durability, run "highwater topic alter ${name} --config min.insync.replicas=${live}".`;
  return `${name}/${partition} has fewer live replicas (${live}) than min.insync.replicas (${minimum})${more}. Until more are in sync, acks=all writes are rejected and consumers may not see all records. Start a missing node, even with an empty disk, or use "highwater cluster reassign".${lowerMinIsrHint}`;
}
