/** `highwater cluster voters`: who decides, and changing that one at a time. */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Client } from '../../client.ts';
import { sleep } from '../../waiting.ts';
import { clusterOptions, parseNodeId, withClient } from '../cluster-option.ts';
import { type Command, type CommandContext, clockOf, exitCodes, UsageError } from '../command.ts';
import { noteAge } from './topic.ts';

export const clusterVotersCommand: Command = {
  positionals: ['[list|add|remove|transfer]', '[node]'],
  options: [
    {
      name: 'address',
      value: 'HOST:PORT',
      description: 'Where an added node listens for its peers; needed for one that is no broker.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater cluster voters',
    'highwater cluster voters add 4',
    'highwater cluster voters add 4 --address 10.0.0.4:9093',
    'highwater cluster voters remove 1',
    'highwater cluster voters transfer 2',
  ],
  run: (input) =>
    withClient(input, async (client) => {
      const [action = 'list', node] = input.positionals;
      if (action !== 'list') await change(input, client, action, node);
      else if (node !== undefined) throw new UsageError('list takes no node');
      const { voters, controller } = await client.admin.describeCluster({ signal: input.signal });
      noteAge(input.output, 'quorum', controller);
      input.output.rows(
        ['node', 'address', 'isActive', 'isLearner', 'hasLostStorage', 'storageId'],
        voters.map((voter) => ({ ...voter })),
      );
      for (const { node: id, hasLostStorage } of voters)
        if (hasLostStorage)
          input.output.note(
            `node ${id} has another storage than it votes with, and does not count: remove it from the voters, then add it`,
          );
      return exitCodes.ok;
    }),
};

/** An election with a successor at hand takes less. */
const seenMsMax = 5_000;
const lookMs = 50;

async function change(
  input: CommandContext,
  client: Client,
  action: string,
  node: string | undefined,
): Promise<void> {
  const limits = { signal: input.signal };
  if (node === undefined) {
    if (action !== 'transfer') throw new UsageError('expected: list, add, remove or transfer');
    return moveTo(input, client, await anotherVoter(input, client));
  }
  const id = parseNodeId(node, 'node');
  const address = input.option('address');
  switch (action) {
    case 'add':
      input.output.note(`node ${id} catches up, then it votes`);
      return awaitChange(
        input,
        client.admin.addVoter(id, {
          ...limits,
          ...(address === undefined ? {} : { address }),
        }),
      );
    case 'remove':
      await expectVoter(input, client, id);
      return awaitChange(input, client.admin.removeVoter(id, limits));
    case 'transfer':
      await expectVoter(input, client, id);
      return moveTo(input, client, id);
    default:
      throw new UsageError('expected: list, add, remove or transfer');
  }
}

/** The active controller goes on with what it was asked for, whether or not anybody waits. */
async function awaitChange(
  { signal, output }: CommandContext,
  changed: Promise<void>,
): Promise<void> {
  try {
    await changed;
  } catch (caught) {
    if (signal.aborted)
      output.note(
        'Only the wait has ended: the change may still be made. highwater cluster voters shows who votes.',
      );
    throw caught;
  }
}

/** Resolves once the broker that is asked knows it too; fails if it does not, as when another voter was elected. */
async function moveTo(input: CommandContext, client: Client, node: number): Promise<void> {
  const { output, signal } = input;
  const clock = clockOf(input);
  await client.admin.transferController(node, { signal });
  const giveUpMs = clock.now() + seenMsMax;
  while ((await client.admin.describeCluster({ signal })).controller !== node) {
    if (clock.now() >= giveUpMs)
      throw new HighwaterError(
        'DEADLINE_EXCEEDED',
        `node ${node} was asked to be the active controller, and is not seen as it`,
      );
    await sleep(clock, lookMs, signal);
  }
  output.note(`node ${node} is the active controller`);
}

/** Nobody removes a voter by a slip of the finger and is told that it went well. */
async function expectVoter({ signal }: CommandContext, client: Client, id: number): Promise<void> {
  const { voters } = await client.admin.describeCluster({ signal });
  if (voters.some(({ node }) => node === id)) return;
  const nodes = voters.map(({ node }) => node).join(', ');
  throw new UsageError(`node ${id} is no voter; the voters are ${nodes}`);
}

/** One that is known to be down, or not to count, only if there is no better one: the controller says why not. */
async function anotherVoter({ signal }: CommandContext, client: Client): Promise<number> {
  const { voters, brokers } = await client.admin.describeCluster({ signal });
  const others = voters.filter(({ isActive, isLearner }) => !isActive && !isLearner);
  const down = brokers.filter(({ state }) => !state.startsWith('active')).map(({ node }) => node);
  const fit = others.find(({ node, hasLostStorage }) => !hasLostStorage && !down.includes(node));
  const other = fit ?? others[0];
  if (other === undefined) throw new UsageError('there is no other voter to hand over to');
  return other.node;
}
