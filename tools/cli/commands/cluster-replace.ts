/**
 * `highwater cluster replace`: restores the vote of a node that has returned with an empty data
 * directory, and waits until it has copied its replicas.
 */

import type { ClusterInfo, VoterInfo } from '../../../client/admin/cluster-admin.ts';
import type { Client } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { retry } from '../../../proto/runtime/retry.ts';
import { integerOption, parseNodeList } from '../../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  commandClock,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { plural } from '../../lib/command-line/output.ts';
import { pollIntervalMs, pollUntilZero } from '../../lib/command-line/progress.ts';

/** Consecutive polls to tolerate in which no lagging replica has a leader, as in an election. */
const maxLeaderlessPolls = 20;

export const clusterReplaceCommand: Command = {
  positionals: ['<nodes>'],
  options: [
    {
      name: 'address',
      value: 'HOST:PORT',
      description: 'Peer address of a controller-only node, if it has changed.',
    },
    {
      name: 'wait-timeout',
      value: 'MS',
      description: 'How long to wait for each new node to join. Copying has no time limit.',
      default: '60000',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater cluster replace 3',
    'highwater cluster replace 3,3001,3002',
    'highwater cluster replace 3 --address 10.0.0.7:9093',
  ],
  run: (context) =>
    withClient(context, async (client) => {
      const nodes = parseNodeList(context.positionals[0] ?? '', 'nodes');
      if (nodes.length > 1 && context.has('address'))
        throw new UsageError('--address requires a single node');
      const cluster = await client.admin.describeCluster({ signal: context.signal });
      const members = nodes.map((nodeId) => findMember(cluster, nodeId));
      for (const member of members) await waitToJoin(client, context, member);
      for (const { nodeId, voter } of members) {
        await waitForReplicas(client, context, nodeId);
        const isVoter = voter !== undefined;
        context.output.result(
          `Node ${nodeId} is in sync, and is ${isVoter ? 'a' : 'not a'} voter.`,
          {
            nodeId,
            isVoter,
          },
        );
      }
      return exitCodes.ok;
    }),
};

/** The roles that a node had when the command started. */
interface Member {
  readonly nodeId: number;
  readonly isBroker: boolean;
  readonly voter: VoterInfo | undefined;
}

function findMember({ brokers, voters }: ClusterInfo, nodeId: number): Member {
  const isBroker = brokers.some((broker) => broker.nodeId === nodeId);
  const voter = voters.find((candidate) => candidate.nodeId === nodeId);
  if (isBroker || voter !== undefined) return { nodeId, isBroker, voter };
  throw new UsageError(
    `node ${nodeId} is neither a broker nor a voter. Run "highwater cluster describe" to list them.`,
  );
}

/** Retries while the new node is starting, and prints each new reason for the wait. */
async function waitToJoin(client: Client, context: CommandContext, member: Member): Promise<void> {
  const clock = commandClock(context);
  const deadlineMs = clock.now() + (integerOption(context, 'wait-timeout', 0) ?? 0);
  let reported = '';
  await retry(() => join(client, context, member), {
    clock,
    deadlineMs,
    signal: context.signal,
    backoff: { minMs: pollIntervalMs, maxMs: pollIntervalMs },
    isRetriable: ({ code, retriable }) => retriable || code === 'INVALID_VOTERS',
    onRetry: ({ message }) => {
      if (message !== reported) context.output.note(`Waiting: ${message}`);
      reported = message;
    },
  });
}

async function join(
  { admin }: Client,
  context: CommandContext,
  { nodeId, isBroker, voter }: Member,
): Promise<void> {
  const { signal } = context;
  const { brokers } = await admin.describeCluster({ signal });
  if (
    isBroker &&
    !brokers.some((broker) => broker.nodeId === nodeId && broker.state.startsWith('active'))
  )
    throw new HighwaterError(
      'BROKER_FENCED',
      `node ${nodeId} is down; start its replacement with node-id ${nodeId} and an empty data directory`,
    );
  if (voter === undefined) return;
  // The controller takes a broker's address from its new registration.
  const address = context.option('address') ?? (isBroker ? '' : voter.address);
  await admin.addVoter(nodeId, { replace: true, address, signal });
}

/** Throws if only replicas remain that have no leader to copy from. */
function waitForReplicas(
  { admin }: Client,
  context: CommandContext,
  nodeId: number,
): Promise<void> {
  let leaderlessPolls = 0;
  const countLagging = async (): Promise<number> => {
    const lagging = await admin.laggingReplicas(nodeId, { signal: context.signal });
    leaderlessPolls = lagging.some(({ leader }) => leader !== undefined) ? 0 : leaderlessPolls + 1;
    const [first] = lagging;
    if (first === undefined || leaderlessPolls <= maxLeaderlessPolls) return lagging.length;
    throw new HighwaterError(
      'INVALID_REASSIGNMENT',
      `node ${nodeId} has joined, but has no leader to copy ${plural(lagging.length, 'partition')} from; start with "highwater cluster elect ${first.topic}/${first.partition} --dry-run"`,
    );
  };
  return pollUntilZero(
    context,
    countLagging,
    (count) => `node ${nodeId} is still copying ${plural(count, 'replica')}`,
  );
}
