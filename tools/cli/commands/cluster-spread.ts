/** `highwater cluster spread`: rebalances replicas, bytes and preferred leaders. */

import type { SpreadPlan } from '../../../client/admin/core/spread-plan.ts';
import type { Client } from '../../../client/client.ts';
import { abbreviateList, formatPartition } from '../../../client/metadata/cluster-view.ts';
import { integerOption } from '../../lib/command-line/arguments.ts';
import { type Command, type CommandContext, exitCodes } from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { type Output, plural } from '../../lib/command-line/output.ts';
import { ReassignmentRunner } from '../reassignment-runner.ts';

const balancedMessage = 'Nothing to reassign: the active brokers are balanced.';
/** Later plans ignore sizes, or the command could chase growing partitions for ever. */
const maxPlansBySize = 3;

export const clusterSpreadCommand: Command = {
  options: [
    {
      name: 'dry-run',
      description: 'Show the plan and the resulting distribution without applying it.',
    },
    { name: 'ignore-sizes', description: 'Balance only the numbers of replicas and leaders.' },
    {
      name: 'moves',
      value: 'COUNT',
      description: 'Maximum number of concurrent reassignments.',
      default: '10',
    },
    ...clusterOptions,
  ],
  examples: ['highwater cluster spread --dry-run', 'highwater cluster spread --moves 3'],
  run(context) {
    const maxConcurrent = integerOption(context, 'moves', 1) ?? 1;
    return withClient(context, async (client) => {
      if (context.has('dry-run')) {
        const options = { signal: context.signal, ignoreSizes: context.has('ignore-sizes') };
        printPlan(context.output, await client.admin.planSpread(options));
        return exitCodes.ok;
      }
      const runner = new ReassignmentRunner(
        client,
        context.output,
        maxConcurrent,
        '"highwater cluster spread"',
      );
      try {
        return await spread(client, runner, context);
      } catch (caught) {
        runner.reportUnfinished();
        throw caught;
      }
    });
  },
};

/** Plans and executes until the plan is empty, since topics and brokers may change meanwhile. */
async function spread(
  client: Client,
  runner: ReassignmentRunner,
  context: CommandContext,
): Promise<number> {
  const { output, signal } = context;
  let rejectedPlanKey = '';
  for (let plans = 0; ; plans++) {
    const ignoreSizes = context.has('ignore-sizes') || plans >= maxPlansBySize;
    const plan = await client.admin.planSpread({ signal, ignoreSizes });
    const planKey = JSON.stringify(plan.moves);
    // This exact plan was already rejected, and the errors have been printed.
    if (planKey === rejectedPlanKey) return exitCodes.failed;
    const startedBefore = runner.startedCount;
    const outcome = await runner.execute(plan.moves, context);
    if (outcome === 'blocked') return exitCodes.failed;
    if (plan.moves.length === 0) {
      // The plan assumed that running reassignments complete, but they may have been cancelled.
      if (outcome === 'waited') continue;
      printResult(output, plan, runner.startedCount);
      return plan.leaderless.length === 0 ? exitCodes.ok : exitCodes.failed;
    }
    // Nothing started. Plan once more, since another client may have made the same changes.
    if (runner.startedCount === startedBefore) rejectedPlanKey = planKey;
  }
}

function printPlan(output: Output, plan: SpreadPlan): void {
  const { moves, brokers } = plan;
  if (moves.length > 0) {
    output.rows(
      ['topic', 'partition', 'from', 'to'],
      moves.map((move) => ({ ...move })),
    );
    output.print('');
  }
  output.rows(
    [
      'nodeId',
      'isServing',
      'replicas',
      'replicasAfter',
      'preferred',
      'preferredAfter',
      'bytes',
      'bytesAfter',
    ],
    brokers.map((broker) => ({ ...broker })),
  );
  output.print('');
  if (moves.length === 0) printConclusion(output, plan, balancedMessage);
  else output.print(`${plural(moves.length, 'reassignment')} planned. Nothing was changed.`);
}

function printResult(output: Output, plan: SpreadPlan, moved: number): void {
  output.rows(
    ['nodeId', 'isServing', 'replicas', 'preferred', 'bytes'],
    plan.brokers.map(({ nodeId, isServing, replicas, preferred, bytes }) => ({
      nodeId,
      isServing,
      replicas,
      preferred,
      bytes,
    })),
  );
  output.print('');
  printConclusion(
    output,
    plan,
    moved === 0 ? balancedMessage : `Done after ${plural(moved, 'reassignment')}.`,
  );
}

/** An empty plan means a balanced cluster only if no leaderless partition was left out. */
function printConclusion(
  output: Output,
  { leaderless, brokers }: SpreadPlan,
  successMessage: string,
): void {
  if (brokers.some(({ bytes }) => bytes === undefined))
    output.print(
      'Only counts were weighed, because no broker reported the size of some partitions.',
    );
  for (const { nodeId, isServing } of brokers)
    if (!isServing)
      output.print(
        `Broker ${nodeId} was skipped: it is fenced, degraded, drained or being removed.`,
      );
  if (leaderless.length === 0) return output.print(successMessage);
  output.note(
    `The cluster is not balanced: ${abbreviateList(leaderless.map(formatPartition))} cannot be reassigned without a leader. Run "highwater cluster elect --leaderless --dry-run" to inspect the replicas.`,
  );
}
