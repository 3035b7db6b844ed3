/** `highwater cluster drain`: waits for leaderships to move, and not for those that cannot. */
import type { DrainProgress } from '../../admin/cluster-admin.ts';
import type { LeavingProgress } from '../../admin/leaving.ts';
import type { Client } from '../../client.ts';
import { clusterOptions, withClient } from '../cluster-option.ts';
import { type Command, type CommandContext, exitCodes } from '../command.ts';
import { nodeArgument, untilNone } from './cluster.ts';

/** So many answers in a row: another replica may be about to come back into the in-sync set. */
const hopelessAnswersMax = 20;

export const clusterDrainCommand: Command = {
  positionals: ['<node>'],
  options: [{ name: 'undo', description: 'Let it lead again.' }, ...clusterOptions],
  examples: ['highwater cluster drain 2', 'highwater cluster drain 2 --undo'],
  run: (input) =>
    withClient(input, async (client) => {
      const node = nodeArgument(input);
      const { signal } = input;
      const { leadersLeft, withoutSuccessor, isLeaving } = input.has('undo')
        ? { ...(await client.admin.drain(node, { signal, undo: true })), isLeaving: false }
        : await drained(client, node, input);
      input.output.value({ node, leadersLeft });
      if (input.has('undo')) return exitCodes.ok;
      if (!isLeaving) {
        input.output.note(`Somebody has ended the drain: node ${node} may lead again.`);
        return exitCodes.failed;
      }
      if (leadersLeft === 0) return exitCodes.ok;
      input.output.note(
        `node ${node} goes on leading, or may be elected for, what no other node in sync can take:`,
      );
      for (const { topic, partition, replicas, isr } of withoutSuccessor)
        input.output.note(
          `  ${topic}/${partition}: replicas on ${replicas.join(', ')}; in sync ${isr.join(', ')}`,
        );
      input.output.note('Each moves by itself once another node can take it.');
      return exitCodes.failed;
    }),
};

type Drain = DrainProgress & Pick<LeavingProgress, 'isLeaving'>;

/** Resolves once the node leads nothing, or only what nobody else can take, or is to lead again. */
async function drained({ admin }: Client, node: number, input: CommandContext): Promise<Drain> {
  const { signal } = input;
  let progress: Drain | undefined;
  let hopelessAnswers = 0;
  const leftToMove = async (): Promise<number> => {
    // Asked for once: another operator may end it.
    progress =
      progress === undefined
        ? { ...(await admin.drain(node, { signal })), isLeaving: true }
        : await admin.leaving(node, { signal });
    const { leadersLeft, withoutSuccessor, isLeaving } = progress;
    if (!isLeaving) return 0;
    hopelessAnswers = withoutSuccessor.length < leadersLeft ? 0 : hopelessAnswers + 1;
    return hopelessAnswers > hopelessAnswersMax ? 0 : leadersLeft;
  };
  try {
    await untilNone(input, leftToMove, (count) => `node ${node} still leads ${count} partitions`);
  } catch (caught) {
    const goesOn = `The drain goes on by itself. highwater cluster drain ${node} --undo ends it.`;
    if (progress !== undefined) input.output.note(goesOn);
    throw caught;
  }
  return progress ?? { leadersLeft: 0, withoutSuccessor: [], isLeaving: true };
}
