/** `highwater cluster remove`: reassigns all replicas of a broker and then unregisters it. */

import { nodeList } from '../../../client/admin/blockers.ts';
import {
  type DecommissionProgress,
  isBlocked,
  type RemovalProgress,
} from '../../../client/admin/reassignments.ts';
import type { Client } from '../../../client/client.ts';
import { nodeArgument } from '../../lib/command-line/arguments.ts';
import { type Command, type CommandContext, exitCodes } from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { plural } from '../../lib/command-line/output.ts';
import { pollUntilZero } from '../../lib/command-line/progress.ts';

/** Consecutive blocked polls to tolerate, since a fenced node may be about to return. */
const maxBlockedPolls = 20;
/** Consecutive polls without progress before the slow reassignments are listed. */
const maxIdlePolls = 30;
const maxListed = 5;

export const clusterRemoveCommand: Command = {
  positionals: ['<node>'],
  options: clusterOptions,
  examples: ['highwater cluster remove 4'],
  run: (context) =>
    withClient(context, async (client) => {
      const nodeId = nodeArgument(context);
      const { output } = context;
      const { replicasLeft, blockedReplicas, isRequested } = await removeAndWait(
        client,
        nodeId,
        context,
      );
      output.result(`Node ${nodeId} has ${plural(replicasLeft, 'replica')} left.`, {
        nodeId,
        replicasLeft,
      });
      if (!isRequested) {
        output.note(
          `The removal was cancelled by another client. Node ${nodeId} keeps its remaining replicas.`,
        );
        return exitCodes.failed;
      }
      if (replicasLeft === 0) return exitCodes.ok;
      output.note(`These replicas cannot be moved off node ${nodeId}:`);
      for (const { topic, partition, replicas, waitingFor, blockedReason } of blockedReplicas) {
        const fenced =
          waitingFor.length === 0 ? [] : [`is waiting for fenced ${nodeList(waitingFor)}`];
        const reason =
          fenced.concat(blockedReason ?? []).join('; ') || 'no other node is available';
        output.note(`  ${topic}/${partition}: replicas on ${replicas.join(', ')}; ${reason}`);
      }
      reportRemovalContinues(context, nodeId);
      return exitCodes.failed;
    }),
};

type Removal = RemovalProgress & Pick<DecommissionProgress, 'isRequested'>;

/** Starts the removal and waits until it completes, is blocked or is cancelled. */
async function removeAndWait(
  client: Client,
  nodeId: number,
  context: CommandContext,
): Promise<Removal> {
  const { signal } = context;
  let progress: Removal | undefined;
  let blockedPolls = 0;
  let idlePolls = 0;
  const countRemaining = async (): Promise<number> => {
    const before = progress?.replicasLeft;
    // Request the removal only once. Repeating it would override another operator's cancellation.
    progress =
      progress === undefined
        ? { ...(await client.admin.removeBroker(nodeId, { signal })), isRequested: true }
        : await client.admin.decommissionProgress(nodeId, { signal });
    const { replicasLeft, blockedReplicas, isRequested } = progress;
    if (!isRequested) return 0;
    const isStuck =
      replicasLeft === before && blockedReplicas.length > 0 && !(await isCopying(client, signal));
    blockedPolls = isStuck ? blockedPolls + 1 : 0;
    idlePolls = replicasLeft === before ? idlePolls + 1 : 0;
    const isIdle = idlePolls > 0 && idlePolls % maxIdlePolls === 0;
    if (isIdle && (await isOnlyDrained(client, nodeId, signal))) {
      progress = { ...progress, isRequested: false };
      return 0;
    }
    if (idlePolls === maxIdlePolls) await reportSlowReassignments(client, context);
    return blockedPolls > maxBlockedPolls ? 0 : replicasLeft;
  };
  try {
    await pollUntilZero(
      context,
      countRemaining,
      (count) => `node ${nodeId} still holds ${plural(count, 'replica')}`,
    );
  } catch (caught) {
    if (progress === undefined) throw caught;
    reportRemovalContinues(context, nodeId);
    throw caught;
  }
  return progress ?? { replicasLeft: 0, blockedReplicas: [], isRequested: true };
}

/**
 * Detects a removal that was cancelled and replaced by a drain between two polls. The metadata
 * stream shows both as `draining`.
 */
async function isOnlyDrained(
  { admin }: Client,
  nodeId: number,
  signal: AbortSignal,
): Promise<boolean> {
  const { brokers } = await admin.describeCluster({ signal });
  return brokers.some((broker) => broker.nodeId === nodeId && broker.state.endsWith('drain'));
}

/**
 * Whether any reassignment is making progress. Blocked ones can occupy all reassignment slots, so
 * the remaining replicas may look movable and yet never start.
 */
async function isCopying(client: Client, signal: AbortSignal): Promise<boolean> {
  const reassignments = await client.admin.listReassignments({ signal });
  return !reassignments.every(isBlocked);
}

/**
 * Lists the reassignments being waited for. The command keeps waiting, because the metadata cannot
 * distinguish a long copy from a replica that cannot reach its leader.
 */
async function reportSlowReassignments(
  { admin }: Client,
  { output, signal }: CommandContext,
): Promise<void> {
  // This is only a diagnostic, so errors must not fail the command.
  const reassignments = await admin.listReassignments({ signal }).catch(() => []);
  const copying = reassignments
    .filter((reassignment) => !isBlocked(reassignment))
    .slice(0, maxListed);
  let hasReported = false;
  for (const { topic, partition } of copying) {
    const described = await admin.describeTopic(topic, { signal }).catch(() => undefined);
    const { leader, waitingFor = '' } = described?.partitions[partition] ?? {};
    if (leader === undefined || waitingFor === '') continue;
    output.note(`  ${topic}/${partition} (leader ${leader}) is waiting for ${waitingFor}`);
    hasReported = true;
  }
  if (hasReported)
    output.note(
      'Large partitions take time to copy. A node that cannot reach the leader never catches up: check its log for link-failed.',
    );
}

function reportRemovalContinues({ output }: CommandContext, nodeId: number): void {
  output.note(
    `The removal continues in the background. To cancel it and keep the remaining replicas, run "highwater cluster drain ${nodeId} --undo".`,
  );
}
