/** `highwater cluster voters`: lists and changes the members of the controller quorum. */

import type { Client } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { parseNodeId } from '../../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  commandClock,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { warnIfStale } from '../../lib/command-line/progress.ts';

export const clusterVotersCommand: Command = {
  positionals: ['[list|add|remove|transfer]', '[node]'],
  options: [
    {
      name: 'address',
      value: 'HOST:PORT',
      description: 'Peer address of the node to add. Required if the node is not a broker.',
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
  run: (context) =>
    withClient(context, async (client) => {
      const [action = 'list', nodeId] = context.positionals;
      if (action !== 'list') await runAction(context, client, action, nodeId);
      else if (nodeId !== undefined) throw new UsageError('"list" takes no node argument');
      const { voters, status } = await client.admin.health({ signal: context.signal });
      if (status === 'unknown') warnIfStale(context.output, 'quorum', undefined);
      context.output.rows(
        ['nodeId', 'address', 'status', 'isActive', 'isLearner', 'hasLostStorage', 'storageId'],
        voters.map((voter) => ({ ...voter })),
      );
      for (const { nodeId: id, hasLostStorage } of voters)
        if (hasLostStorage)
          context.output.note(
            `node ${id} cannot vote because its storage ID has changed. Run "highwater cluster replace ${id}".`,
          );
      // A change that was applied has succeeded, even if an election follows it.
      return status === 'unknown' && action === 'list' ? exitCodes.unreachable : exitCodes.ok;
    }),
};

/** Longer than an election with a designated successor takes. */
const transferTimeoutMs = 5_000;
const controllerPollMs = 50;

async function runAction(
  context: CommandContext,
  client: Client,
  action: string,
  nodeId: string | undefined,
): Promise<void> {
  const limits = { signal: context.signal };
  if (nodeId === undefined) {
    if (action !== 'transfer')
      throw new UsageError('expected "list", "add NODE", "remove NODE" or "transfer [NODE]"');
    return transferController(context, client, await chooseSuccessor(context, client));
  }
  const id = parseNodeId(nodeId, 'node');
  const address = context.option('address');
  switch (action) {
    case 'add':
      context.output.note(`node ${id} will become a voter once it has caught up`);
      return awaitChange(
        context,
        client.admin.addVoter(id, {
          ...limits,
          ...(address === undefined ? {} : { address }),
        }),
      );
    case 'remove':
      await requireVoter(context, client, id);
      return awaitChange(context, client.admin.removeVoter(id, limits));
    case 'transfer':
      await requireVoter(context, client, id);
      return transferController(context, client, id);
    default:
      throw new UsageError(`unknown action "${action}": expected list, add, remove or transfer`);
  }
}

/** Warns on an interrupt, because the controller continues the change regardless. */
async function awaitChange(
  { signal, output }: CommandContext,
  changed: Promise<void>,
): Promise<void> {
  try {
    await changed;
  } catch (caught) {
    if (signal.aborted)
      output.note(
        'Interrupted, but the change may still be applied. Check with "highwater cluster voters".',
      );
    throw caught;
  }
}

/** Waits until the broker reports `node` as controller. Times out if another voter wins. */
async function transferController(
  context: CommandContext,
  client: Client,
  nodeId: number,
): Promise<void> {
  const { output, signal } = context;
  const clock = commandClock(context);
  await client.admin.transferController(nodeId, { signal });
  const deadlineMs = clock.now() + transferTimeoutMs;
  while ((await client.admin.describeCluster({ signal })).controller !== nodeId) {
    if (clock.now() >= deadlineMs)
      throw new HighwaterError(
        'DEADLINE_EXCEEDED',
        `node ${nodeId} was not reported as the active controller within ${transferTimeoutMs} ms of the transfer request`,
      );
    await sleep(clock, controllerPollMs, signal);
  }
  output.note(`node ${nodeId} is the active controller`);
}

/** Rejects a mistyped node ID, whose removal would otherwise appear to succeed. */
async function requireVoter({ signal }: CommandContext, client: Client, id: number): Promise<void> {
  const { voters } = await client.admin.describeCluster({ signal });
  if (voters.some(({ nodeId }) => nodeId === id)) return;
  const nodes = voters.map(({ nodeId }) => nodeId).join(', ');
  throw new UsageError(`node ${id} is not a voter; the voters are ${nodes}`);
}

/**
 * Prefers a healthy voter. Falls back to any other, so that the controller explains the problem.
 */
async function chooseSuccessor({ signal }: CommandContext, client: Client): Promise<number> {
  const { voters, brokers } = await client.admin.describeCluster({ signal });
  const others = voters.filter(({ isActive, isLearner }) => !isActive && !isLearner);
  const down = brokers
    .filter(({ state }) => !state.startsWith('active'))
    .map(({ nodeId }) => nodeId);
  const healthy = others.find(
    ({ nodeId, hasLostStorage }) => !hasLostStorage && !down.includes(nodeId),
  );
  const successor = healthy ?? others[0];
  if (successor === undefined)
    throw new UsageError('there is no other voter to transfer the controller role to');
  return successor.nodeId;
}
