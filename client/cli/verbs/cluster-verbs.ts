/** `highwater cluster …`: what the cluster looks like, and moving things in it. */

import type { BrokerInfo, LossPreviewInfo, PartitionRef } from '../../admin/cluster-admin.ts';
import type { PartitionInfo } from '../../admin/topic-admin.ts';
import type { Client } from '../../client.ts';
import { pause } from '../../connection/waiting.ts';
import { clusterOptions, nodeText, wholeNumber, wholeText, withClient } from '../cluster-option.ts';
import type { Output } from '../output.ts';
import { clockOf, exitCodes, UsageError, type Verb, type VerbInput } from '../verb.ts';
import { nodeList, noteAge } from './topic-verbs.ts';

export const clusterDescribeVerb: Verb = {
  options: clusterOptions,
  examples: ['highwater cluster describe', 'highwater cluster describe --json'],
  run: (input) =>
    withClient(input, async (client) => {
      const { output } = input;
      const { brokers, voters, ...cluster } = await client.admin.describeCluster({
        signal: input.signal,
      });
      noteAge(output, 'cluster', cluster.controller);
      if (output.isJson) {
        output.value({
          ...cluster,
          brokers: brokers.map((one) => one.node),
          voters: voters.map((one) => one.node),
        });
      } else output.value(cluster);
      output.say('');
      output.rows(
        ['node', 'address', 'rack', 'state', 'leaders', 'replicas'],
        brokers.map((broker) => ({ ...broker })),
      );
      output.say('');
      output.rows(
        ['voter', 'address', 'isActive', 'isLearner'],
        voters.map(({ node, ...voter }) => ({ voter: node, ...voter })),
      );
      sayWhoHoldsNothing(output, brokers);
      return exitCodes.done;
    }),
};

export const clusterElectVerb: Verb = {
  positionals: ['<topic/partition>'],
  options: [
    { name: 'leader', value: 'NODE', meaning: 'Who is to lead (default the preferred replica).' },
    { name: 'dry-run', meaning: 'Only show what each replica would lack.' },
    { name: 'unclean', meaning: 'Accept the loss that --dry-run shows.' },
    ...clusterOptions,
  ],
  examples: [
    'highwater cluster elect orders/3',
    'highwater cluster elect orders/3 --leader 2',
    'highwater cluster elect orders/3 --leader 2 --unclean --dry-run',
  ],
  run: (input) =>
    withClient(input, async (client) => {
      const target = partitionArgument(input);
      const leader = wholeNumber(input, 'leader', 1);
      const before = await partitionOf(client, target, input);
      checkElection(input, target, before, leader);
      const { candidates, hindrance } = await client.admin.elect(target, {
        unclean: input.has('unclean'),
        dryRun: input.has('dry-run'),
        signal: input.signal,
        ...(leader === undefined ? {} : { leader }),
      });
      const isPreview = input.has('dry-run') && before?.leader === undefined;
      if (isPreview || candidates.length > 0) tellCandidates(input, target, before, candidates);
      else if (input.has('dry-run')) tellHandOver(input, target, before, { leader, hindrance });
      else tellElection(input, target, before, leader);
      // The table is that of the dry run: by itself it does not say that the loss was accepted.
      if (candidates.length > 0 && !input.has('dry-run')) await tellLeader(client, target, input);
      return exitCodes.done;
    }),
};

export const clusterReassignVerb: Verb = {
  positionals: ['<topic/partition>', '[nodes]'],
  options: [{ name: 'cancel', meaning: 'Cancel a running move.' }, ...clusterOptions],
  examples: [
    'highwater cluster reassign orders/3 2,3,4',
    'highwater cluster reassign orders/3 --cancel',
  ],
  run: (input) =>
    withClient(input, async (client) => {
      const target = partitionArgument(input);
      const nodes = input.positionals[1];
      if ((nodes === undefined) !== input.has('cancel'))
        throw new UsageError('give the nodes in preference order, or --cancel');
      const replicas = nodes === undefined ? [] : nodeList(nodes, 'nodes');
      await client.admin.reassign(target, replicas, { signal: input.signal });
      const what = nodes === undefined ? 'is taken back' : 'has begun';
      input.output.say(`${target.topic}/${target.partition}: the move ${what}`);
      return exitCodes.done;
    }),
};

export const clusterFeaturesVerb: Verb = {
  positionals: ['[finalise]', '[level]'],
  options: clusterOptions,
  examples: ['highwater cluster features', 'highwater cluster features finalise'],
  run: (input) =>
    withClient(input, async (client) => {
      const [action, level] = input.positionals;
      const limits = { signal: input.signal };
      if (action === undefined) {
        const { featureLevel } = await client.admin.describeCluster(limits);
        input.output.value({ featureLevel });
        return exitCodes.done;
      }
      if (action !== 'finalise') throw new UsageError('expected: finalise [level], or nothing');
      const wanted = level === undefined ? 0 : wholeText(level, 'level', 1);
      const answer = await client.admin.finaliseFeatures(wanted, limits);
      input.output.value({ featureLevel: answer.level });
      return exitCodes.done;
    }),
};

/** A broker that has joined gets replicas of new topics by itself, and of older ones when it is asked for. */
function sayWhoHoldsNothing(output: Output, brokers: readonly BrokerInfo[]): void {
  const isFull = brokers.some(({ replicas }) => replicas > 1);
  const empty = brokers.filter(({ state, replicas }) => state === 'active' && replicas === 0);
  if (!isFull || empty.length === 0) return;
  const nodes = empty.map(({ node }) => node).join(', ');
  output.say('');
  output.say(`No replica is on node ${nodes} yet: highwater cluster spread moves some there.`);
}

/** The partition as it is before anything is asked for. */
async function partitionOf(
  client: Client,
  { topic, partition }: PartitionRef,
  { signal }: VerbInput,
): Promise<PartitionInfo | undefined> {
  const { partitions } = await client.admin.describeTopic(topic, { signal });
  return partitions.find((one) => one.partition === partition);
}

/** A mistyped node is a mistake of usage; one that is not in sync yet is waited for, and so is a leader. */
function checkElection(
  input: VerbInput,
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

async function tellLeader(client: Client, target: PartitionRef, input: VerbInput): Promise<void> {
  const leader = (await partitionOf(client, target, input))?.leader;
  if (leader === undefined) return;
  input.output.say(`\nnode ${leader} leads ${target.topic}/${target.partition} now`);
}

/** What each would lack is counted among those that have answered: the others may have more than all of them. */
function tellCandidates(
  input: VerbInput,
  { topic, partition }: PartitionRef,
  before: PartitionInfo | undefined,
  candidates: readonly LossPreviewInfo[],
): void {
  if (candidates.length > 0)
    input.output.rows(
      ['node', 'verifiedEpoch', 'storedEnd', 'recordsLostAtLeast', 'suspect', 'why'],
      candidates.map((candidate) => ({ ...candidate })),
    );
  const silent = before?.replicas.filter((id) => !candidates.some(({ node }) => node === id)) ?? [];
  if (silent.length === 0 || !input.has('dry-run')) return;
  input.output.note(
    `${topic}/${partition} has no leader, and node ${silent.join(', ')} has not answered: what is only there is not counted, and an unclean election loses it.`,
  );
}

/** What an election of a partition would do that has a leader: nobody loses anything. */
function tellHandOver(
  { output }: VerbInput,
  target: PartitionRef,
  before: PartitionInfo | undefined,
  asked: { readonly leader: number | undefined; readonly hindrance: string | undefined },
): void {
  const { leader, replicas = [], isr = [] } = before ?? {};
  const { leader: wanted = replicas[0], hindrance } = asked;
  const isInSync = wanted !== undefined && isr.includes(wanted);
  const facts = { ...target, leader, wanted, isInSync };
  output.value(hindrance === undefined ? facts : { ...facts, hindrance });
  if (wanted === leader)
    output.say(`node ${wanted} leads ${target.topic}/${target.partition} already`);
  else if (hindrance !== undefined)
    output.say(`There is a leader, and it would not hand over: node ${wanted} ${hindrance}.`);
  else if (isInSync) output.say('There is a leader: it hands over in order, and nothing is lost.');
  else output.say('There is a leader, and this node is not in sync: it would be waited for.');
}

function tellElection(
  { output }: VerbInput,
  { topic, partition }: PartitionRef,
  before: PartitionInfo | undefined,
  leader: number | undefined,
): void {
  const wanted = leader ?? before?.replicas[0];
  if (wanted === before?.leader) output.say(`node ${wanted} leads ${topic}/${partition} already`);
  else output.say(`an election of ${topic}/${partition} has begun`);
}

/** Asks again until nothing is left, and tells how far it has come. */
export async function untilNone(
  input: VerbInput,
  ask: () => Promise<number>,
  progress: (left: number) => string,
): Promise<number> {
  let told = -1;
  for (;;) {
    const left = await ask();
    if (left === 0) return left;
    if (left !== told) input.output.note(progress(left));
    told = left;
    await pause(clockOf(input), 500, input.signal);
  }
}

export function nodeArgument(input: VerbInput): number {
  return nodeText(input.positionals[0] ?? '', 'node');
}

function partitionArgument(input: VerbInput): PartitionRef {
  const [word = ''] = input.positionals;
  const at = word.lastIndexOf('/');
  if (at < 1) throw new UsageError(`${JSON.stringify(word)}: expected topic/partition`);
  return { topic: word.slice(0, at), partition: wholeText(word.slice(at + 1), 'partition', 0) };
}
