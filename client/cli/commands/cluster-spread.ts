/** `highwater cluster spread`: a new broker takes its share of what is there, some partitions at a time. */
import type { SpreadPlan } from '../../admin/core/spread-plan.ts';
import type { Client } from '../../client.ts';
import { abbreviateList, formatPartition } from '../../metadata/cluster-view.ts';
import { sleep } from '../../waiting.ts';
import { clusterOptions, integerOption, withClient } from '../cluster-option.ts';
import { type Command, type CommandContext, clockOf, exitCodes } from '../command.ts';
import type { Output } from '../output.ts';
import { MovesUnderWay } from './moves-under-way.ts';

const everyMs = 500;
const nothingToMove = 'Nothing to move: each broker that serves holds its share.';
/** So many looks in a row at which all moves are held up: a node may be about to come back. */
const stuckLooksMax = 20;

export const clusterSpreadCommand: Command = {
  options: [
    { name: 'dry-run', description: 'Only show what would move, and what each broker would hold.' },
    {
      name: 'moves',
      value: 'COUNT',
      description: 'How many partitions are on the way at a time.',
      default: '10',
    },
    ...clusterOptions,
  ],
  examples: ['highwater cluster spread --dry-run', 'highwater cluster spread --moves 3'],
  run(input) {
    const atOnceMax = integerOption(input, 'moves', 1) ?? 1;
    return withClient(input, async (client) => {
      if (input.has('dry-run')) {
        showPlan(input.output, await client.admin.planSpread({ signal: input.signal }));
        return exitCodes.ok;
      }
      const moves = new MovesUnderWay(client, input.output, atOnceMax);
      try {
        return await spread(client, moves, input);
      } catch (caught) {
        input.output.status('');
        moves.tellWhatGoesOn();
        throw caught;
      }
    });
  },
};

/** Plans again until there is nothing to move: meanwhile topics and brokers may have come and gone. */
async function spread(
  client: Client,
  moves: MovesUnderWay,
  input: CommandContext,
): Promise<number> {
  const { output, signal } = input;
  let refused = '';
  for (;;) {
    const plan = await client.admin.planSpread({ signal });
    const wanted = JSON.stringify(plan.moves);
    // Each refusal was told, and the same ones would come again.
    if (wanted === refused) return exitCodes.failed;
    const begunBefore = moves.begun;
    moves.plan(plan.moves);
    let stuckLooks = 0;
    let hasWaited = false;
    while (await moves.goOn(signal)) {
      hasWaited = true;
      stuckLooks = moves.isStuck ? stuckLooks + 1 : 0;
      if (stuckLooks > stuckLooksMax) {
        output.status('');
        moves.tellWhatGoesOn();
        return exitCodes.failed;
      }
      await sleep(clockOf(input), everyMs, signal);
    }
    output.status('');
    if (plan.moves.length === 0) {
      // It has counted on moves that ran, and these may have been cancelled.
      if (hasWaited) continue;
      showEnd(output, plan, moves.begun);
      return plan.leaderless.length === 0 ? exitCodes.ok : exitCodes.failed;
    }
    // Somebody else may have made these moves meanwhile.
    if (moves.begun === begunBefore) refused = wanted;
  }
}

function showPlan(output: Output, plan: SpreadPlan): void {
  const { moves, brokers } = plan;
  if (moves.length > 0) {
    output.rows(
      ['topic', 'partition', 'from', 'to'],
      moves.map((move) => ({ ...move })),
    );
    output.print('');
  }
  output.rows(
    ['node', 'isServing', 'replicas', 'replicasAfter', 'preferred', 'preferredAfter'],
    brokers.map((broker) => ({ ...broker })),
  );
  output.print('');
  if (moves.length === 0) tellRest(output, plan, nothingToMove);
  else output.print(`${moves.length} moves. Nothing was changed.`);
}

function showEnd(output: Output, plan: SpreadPlan, moved: number): void {
  output.rows(
    ['node', 'isServing', 'replicas', 'preferred'],
    plan.brokers.map(({ node, isServing, replicas, preferred }) => ({
      node,
      isServing,
      replicas,
      preferred,
    })),
  );
  output.print('');
  tellRest(output, plan, moved === 0 ? nothingToMove : `Done after ${moved} moves.`);
}

/** A plan without moves says that all is well only if it leaves none out. */
function tellRest(output: Output, { leaderless }: SpreadPlan, allIsWell: string): void {
  if (leaderless.length === 0) return output.print(allIsWell);
  output.note(
    `Not every broker holds its share: ${abbreviateList(leaderless.map(formatPartition))} cannot move without a leader. highwater cluster elect --leaderless --dry-run tells what their replicas have.`,
  );
}
