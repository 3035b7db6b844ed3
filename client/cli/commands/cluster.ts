/** `highwater cluster …`: what the cluster looks like, and moving things in it. */

import type { BrokerInfo, PartitionRef } from '../../admin/cluster-admin.ts';
import { sleep } from '../../waiting.ts';
import { clusterOptions, parseInteger, parseNodeId, withClient } from '../cluster-option.ts';
import { type Command, type CommandContext, clockOf, exitCodes, UsageError } from '../command.ts';
import type { Output } from '../output.ts';
import { nodeList, noteAge } from './topic.ts';

export const clusterDescribeCommand: Command = {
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
      output.print('');
      output.rows(
        ['node', 'address', 'rack', 'state', 'leaders', 'replicas'],
        brokers.map((broker) => ({ ...broker })),
      );
      output.print('');
      output.rows(
        ['voter', 'address', 'isActive', 'isLearner'],
        voters.map(({ node, ...voter }) => ({ voter: node, ...voter })),
      );
      sayWhoHoldsNothing(output, brokers);
      return exitCodes.ok;
    }),
};

export const clusterReassignCommand: Command = {
  positionals: ['<topic/partition>', '[nodes]'],
  options: [{ name: 'cancel', description: 'Cancel a running move.' }, ...clusterOptions],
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
      input.output.print(`${target.topic}/${target.partition}: the move ${what}`);
      return exitCodes.ok;
    }),
};

export const clusterFeaturesCommand: Command = {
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
        return exitCodes.ok;
      }
      if (action !== 'finalise') throw new UsageError('expected: finalise [level], or nothing');
      const wanted = level === undefined ? 0 : parseInteger(level, 'level', 1);
      const answer = await client.admin.finaliseFeatures(wanted, limits);
      input.output.value({ featureLevel: answer.level });
      if (answer.hindrance !== undefined)
        input.output.note(`Some nodes speak a higher level, but ${answer.hindrance}.`);
      return exitCodes.ok;
    }),
};

/** A broker that has joined gets replicas of new topics by itself, and of older ones when it is asked for. */
function sayWhoHoldsNothing(output: Output, brokers: readonly BrokerInfo[]): void {
  const isFull = brokers.some(({ replicas }) => replicas > 1);
  const empty = brokers.filter(({ state, replicas }) => state === 'active' && replicas === 0);
  if (!isFull || empty.length === 0) return;
  const nodes = empty.map(({ node }) => node).join(', ');
  output.print('');
  output.print(`No replica is on node ${nodes} yet: highwater cluster spread moves some there.`);
}

/** Asks again until nothing is left, and tells how far it has come. */
export async function untilNone(
  input: CommandContext,
  ask: () => Promise<number>,
  progress: (left: number) => string,
): Promise<number> {
  let told = -1;
  for (;;) {
    const left = await ask();
    if (left === 0) return left;
    if (left !== told) input.output.note(progress(left));
    told = left;
    await sleep(clockOf(input), 500, input.signal);
  }
}

export function nodeArgument(input: CommandContext): number {
  return parseNodeId(input.positionals[0] ?? '', 'node');
}

export function partitionArgument(input: CommandContext): PartitionRef {
  const [word = ''] = input.positionals;
  const at = word.lastIndexOf('/');
  if (at < 1) throw new UsageError(`${JSON.stringify(word)}: expected topic/partition`);
  return { topic: word.slice(0, at), partition: parseInteger(word.slice(at + 1), 'partition', 0) };
}
