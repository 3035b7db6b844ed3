/** `highwater cluster elect`: another leader for a partition, what that would cost, and how it ended. */
import type { LossPreviewInfo, PartitionRef } from '../../admin/cluster-admin.ts';
import type { PartitionInfo } from '../../admin/topic-admin.ts';
import type { Client } from '../../client.ts';
import { sleep } from '../../waiting.ts';
import { clusterOptions, integerOption, withClient } from '../cluster-option.ts';
import { type Command, type CommandContext, clockOf, exitCodes, UsageError } from '../command.ts';
import { belowMinimum } from './below-minimum.ts';
import { partitionArgument } from './cluster.ts';
import { candidateColumns, electLeaderless, givenUpNodes } from './elect-leaderless.ts';

/** A hand-over takes some milliseconds; where the leader hangs in it, as long as a broker's session. */
const handOverMsMax = 10_000;
const lookEveryMs = 100;

export const clusterElectCommand: Command = {
  positionals: ['[topic/partition]'],
  options: [
    {
      name: 'leader',
      value: 'NODE',
      description: 'Who is to lead (default the preferred replica).',
    },
    { name: 'dry-run', description: 'Only show what each replica would lack.' },
    { name: 'unclean', description: 'Accept the loss that --dry-run shows.' },
    {
      name: 'leaderless',
      description: 'All partitions without a leader, or those of the topic that is named.',
    },
    {
      name: 'without',
      value: 'NODE,…',
      description: 'Nodes that are lost for good; a replica on any other has to answer.',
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
  run(input) {
    if (input.has('leaderless')) return electLeaderless(input);
    if (input.positionals.length === 0)
      throw new UsageError('give topic/partition, or --leaderless');
    if (input.has('without') && !input.has('unclean'))
      throw new UsageError('--without goes with --unclean or --leaderless');
    return withClient(input, (client) => electOne(client, input));
  },
};

async function electOne(client: Client, input: CommandContext): Promise<number> {
  const target = partitionArgument(input);
  const leader = integerOption(input, 'leader', 1);
  const givenUp = givenUpNodes(input);
  const before = await partitionOf(client, target, input);
  checkElection(input, target, before, leader);
  const expected = givenUp && before?.replicas.filter((id) => !givenUp.includes(id));
  const { candidates, hindrance } = await client.admin.elect(target, {
    unclean: input.has('unclean'),
    dryRun: input.has('dry-run'),
    expectedCandidates: expected ?? [],
    signal: input.signal,
    ...(leader === undefined ? {} : { leader }),
  });
  const takesAny = leader === undefined && input.has('unclean');
  const wanted = leader ?? (takesAny ? before?.leader : before?.replicas[0]);
  if (input.has('dry-run')) {
    if (candidates.length > 0 || before?.leader === undefined) {
      tellCandidates(input, candidates);
      tellSilent(input, target, before, candidates);
    } else tellHandOver(input, target, before, { wanted, hindrance });
    return exitCodes.ok;
  }
  // Also where it seemed to lead: the broker that said so may have been behind.
  if (candidates.length === 0 && !takesAny)
    return awaitHandOver(client, target, { wanted, former: before?.leader }, input);
  tellCandidates(input, candidates);
  await tellLeader(client, target, input, candidates);
  return exitCodes.ok;
}

async function partitionOf(
  client: Client,
  { topic, partition }: PartitionRef,
  { signal }: CommandContext,
): Promise<PartitionInfo | undefined> {
  const { partitions } = await client.admin.describeTopic(topic, { signal });
  return partitions[partition];
}

/** A mistyped node is a mistake of usage; one that is not in sync yet is waited for, and so is a leader. */
function checkElection(
  input: CommandContext,
  { topic, partition }: PartitionRef,
  before: PartitionInfo | undefined,
  wanted: number | undefined,
): void {
  if (before === undefined) return;
  const { replicas, isr, leader } = before;
  if (wanted !== undefined && !replicas.includes(wanted))
    throw new UsageError(
      `node ${wanted} has no replica of ${topic}/${partition}; they are on ${replicas.join(', ')}`,
    );
  if (input.has('dry-run')) return;
  if (leader === undefined && !input.has('unclean'))
    input.output.note(
      `${topic}/${partition} has no leader; waiting for a replica that lacks nothing. --dry-run tells what the others have, --unclean goes on with that`,
    );
  if (leader !== undefined && wanted !== undefined && !isr.includes(wanted))
    input.output.note(`node ${wanted} is not in sync; waiting until it is`);
}

/** The table of candidates does not say that the loss was accepted. Without any there was a leader already. */
async function tellLeader(
  client: Client,
  { topic, partition }: PartitionRef,
  { output, signal }: CommandContext,
  candidates: readonly LossPreviewInfo[],
): Promise<void> {
  const described = await client.admin.describeTopic(topic, { signal });
  const state = described.partitions[partition];
  if (state?.leader === undefined) return;
  const leads = `node ${state.leader} leads ${topic}/${partition}`;
  if (candidates.length === 0) return output.print(`${leads} already`);
  output.print(`\n${leads} now`);
  const lack = belowMinimum(described, [{ state, answered: candidates.length }]);
  if (lack !== undefined) output.note(lack);
}

function tellCandidates({ output }: CommandContext, candidates: readonly LossPreviewInfo[]): void {
  if (candidates.length === 0) return;
  output.rows(
    candidateColumns,
    candidates.map((candidate) => ({ ...candidate })),
  );
}

/** What each would lack is counted among those that have answered: the others may have more than all of them. */
function tellSilent(
  { output }: CommandContext,
  { topic, partition }: PartitionRef,
  before: PartitionInfo | undefined,
  candidates: readonly LossPreviewInfo[],
): void {
  const silent = before?.replicas.filter((id) => !candidates.some(({ node }) => node === id)) ?? [];
  if (silent.length === 0) return;
  output.note(
    `${topic}/${partition} has no leader, and node ${silent.join(', ')} has not answered: what is only there is not counted, and an unclean election loses it.`,
  );
}

/** What an election of a partition would do that has a leader: nobody loses anything. */
function tellHandOver(
  { output }: CommandContext,
  target: PartitionRef,
  before: PartitionInfo | undefined,
  asked: { readonly wanted: number | undefined; readonly hindrance: string | undefined },
): void {
  const { leader, isr = [] } = before ?? {};
  const { wanted, hindrance } = asked;
  const isInSync = wanted !== undefined && isr.includes(wanted);
  const facts = { ...target, leader, wanted, isInSync };
  output.value(hindrance === undefined ? facts : { ...facts, hindrance });
  if (wanted === leader)
    output.print(`node ${wanted} leads ${target.topic}/${target.partition} already`);
  else if (hindrance !== undefined)
    output.print(`There is a leader, and it would not hand over: node ${wanted} ${hindrance}.`);
  else if (isInSync)
    output.print('There is a leader: it hands over in order, and nothing is lost.');
  else output.print('There is a leader, and this node is not in sync: it would be waited for.');
}

/** A script that goes on to stop the former leader must not do so while that still leads. */
async function awaitHandOver(
  client: Client,
  target: PartitionRef,
  { wanted, former }: Readonly<Record<'wanted' | 'former', number | undefined>>,
  input: CommandContext,
): Promise<number> {
  const clock = clockOf(input);
  const until = clock.now() + handOverMsMax;
  let leader = (await partitionOf(client, target, input))?.leader;
  const when = leader === wanted && former === wanted ? 'already' : 'now';
  while (leader !== wanted && clock.now() < until) {
    await sleep(clock, lookEveryMs, input.signal);
    leader = (await partitionOf(client, target, input))?.leader;
  }
  const name = `${target.topic}/${target.partition}`;
  if (leader === wanted) {
    input.output.print(`node ${leader} leads ${name} ${when}`);
    return exitCodes.ok;
  }
  const instead = leader === undefined ? 'it has no leader' : `node ${leader} does`;
  input.output.note(
    `node ${wanted} does not lead ${name} after ${handOverMsMax / 1_000} s: ${instead}. highwater cluster events tells why; asking again may help`,
  );
  return exitCodes.failed;
}
