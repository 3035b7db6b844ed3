/** `highwater cluster drain`: transfers all partition leaderships away from a broker. */

import type { DecommissionProgress, DrainProgress } from '../../../client/admin/reassignments.ts';
import type { Client } from '../../../client/client.ts';
import { nodeArgument } from '../../lib/command-line/arguments.ts';
import { type Command, type CommandContext, exitCodes } from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { plural } from '../../lib/command-line/output.ts';
import { pollUntilZero } from '../../lib/command-line/progress.ts';

/** Consecutive blocked polls to tolerate, since a replica may be about to rejoin the ISR. */
const maxBlockedPolls = 20;

export const clusterDrainCommand: Command = {
  positionals: ['<node>'],
  options: [
    { name: 'undo', description: 'Cancel the drain, so that the node can lead partitions again.' },
    ...clusterOptions,
  ],
  examples: ['highwater cluster drain 2', 'highwater cluster drain 2 --undo'],
  run: (context) =>
    withClient(context, async (client) => {
      const nodeId = nodeArgument(context);
      const { signal } = context;
      const { leadersLeft, blockedLeaderships, isRequested } = context.has('undo')
        ? {
            ...(await client.admin.drainBroker(nodeId, { signal, undo: true })),
            isRequested: false,
          }
        : await drainAndWait(client, nodeId, context);
      const state =
        leadersLeft === 0 ? 'is drained and leads no partitions' : 'is not fully drained';
      context.output.result(
        `Node ${nodeId} ${isRequested ? state : 'is no longer being drained'}.`,
        {
          nodeId,
          leadersLeft,
        },
      );
      if (context.has('undo')) return exitCodes.ok;
      if (!isRequested) {
        context.output.note(
          `The drain was cancelled by another client. Node ${nodeId} can lead again.`,
        );
        return exitCodes.failed;
      }
      if (leadersLeft === 0) return exitCodes.ok;
      context.output.note(
        `Node ${nodeId} still leads, or may be re-elected for, these partitions because no other in-sync replica can take over:`,
      );
      for (const { topic, partition, replicas, isr } of blockedLeaderships)
        context.output.note(
          `  ${topic}/${partition}: replicas on ${replicas.join(', ')}; ISR ${isr.join(', ')}`,
        );
      context.output.note('Leadership transfers automatically once another replica is eligible.');
      return exitCodes.failed;
    }),
};

type Drain = DrainProgress & Pick<DecommissionProgress, 'isRequested'>;

/** Starts the drain and waits until it completes, is blocked or is cancelled. */
async function drainAndWait(
  { admin }: Client,
  nodeId: number,
  context: CommandContext,
): Promise<Drain> {
  const { signal } = context;
  let progress: Drain | undefined;
  let blockedPolls = 0;
  const countRemaining = async (): Promise<number> => {
    // Request the drain only once. Repeating it would override another operator's --undo.
    progress =
      progress === undefined
        ? { ...(await admin.drainBroker(nodeId, { signal })), isRequested: true }
        : await admin.decommissionProgress(nodeId, { signal });
    const { leadersLeft, blockedLeaderships, isRequested } = progress;
    if (!isRequested) return 0;
    blockedPolls = blockedLeaderships.length < leadersLeft ? 0 : blockedPolls + 1;
    return blockedPolls > maxBlockedPolls ? 0 : leadersLeft;
  };
  try {
    await pollUntilZero(
      context,
      countRemaining,
      (count) => `node ${nodeId} still leads ${plural(count, 'partition')}`,
    );
  } catch (caught) {
    const hint = `The drain continues in the background. To cancel it, run "highwater cluster drain ${nodeId} --undo".`;
    if (progress !== undefined) context.output.note(hint);
    throw caught;
  }
  return progress ?? { leadersLeft: 0, blockedLeaderships: [], isRequested: true };
}
