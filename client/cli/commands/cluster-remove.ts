/** `highwater cluster remove`: waits for replicas to move, and not for those that cannot. */
import type { RemovalProgress } from '../../admin/cluster-admin.ts';
import type { LeavingProgress } from '../../admin/leaving.ts';
import { isHeldUp } from '../../admin/reassignments.ts';
import type { Client } from '../../client.ts';
import { clusterOptions, withClient } from '../cluster-option.ts';
import { type Command, type CommandContext, exitCodes } from '../command.ts';
import { nodeArgument, untilNone } from './cluster.ts';

/** So many answers in a row: a node may be about to come back. */
const hopelessAnswersMax = 20;
/** So many in a row with as many replicas left, before the moves are named. */
const quietAnswersMax = 30;
const namedMax = 5;

export const clusterRemoveCommand: Command = {
  positionals: ['<node>'],
  options: clusterOptions,
  examples: ['highwater cluster remove 4'],
  run: (input) =>
    withClient(input, async (client) => {
      const node = nodeArgument(input);
      const { output } = input;
      const { replicasLeft, kept, isLeaving } = await removed(client, node, input);
      output.value({ node, replicasLeft });
      if (!isLeaving) {
        output.note(`Somebody has ended the removal: node ${node} stays, with what has not moved.`);
        return exitCodes.failed;
      }
      if (replicasLeft === 0) return exitCodes.ok;
      output.note(`node ${node} keeps what no other node can take:`);
      for (const { topic, partition, replicas, waitsFor, hindrance } of kept) {
        const fenced = waitsFor.length === 0 ? [] : [`waits for ${waitsFor.join(', ')}`];
        const why = fenced.concat(hindrance ?? []).join('; ') || 'needs another node';
        output.note(`  ${topic}/${partition}: replicas on ${replicas.join(', ')}; ${why}`);
      }
      tellThatItGoesOn(input, node);
      return exitCodes.failed;
    }),
};

type Removal = RemovalProgress & Pick<LeavingProgress, 'isLeaving'>;

/** Resolves once the node is unregistered, or holds only what nobody else can take, or is to stay. */
async function removed(client: Client, node: number, input: CommandContext): Promise<Removal> {
  const { signal } = input;
  let progress: Removal | undefined;
  let hopelessAnswers = 0;
  let quietAnswers = 0;
  const leftToMove = async (): Promise<number> => {
    const before = progress?.replicasLeft;
    // Asked for once: another operator may end it.
    progress =
      progress === undefined
        ? { ...(await client.admin.remove(node, { signal })), isLeaving: true }
        : await client.admin.leaving(node, { signal });
    const { replicasLeft, kept, isLeaving } = progress;
    if (!isLeaving) return 0;
    const isHopeless =
      replicasLeft === before && kept.length > 0 && !(await isCopying(client, signal));
    hopelessAnswers = isHopeless ? hopelessAnswers + 1 : 0;
    quietAnswers = replicasLeft === before ? quietAnswers + 1 : 0;
    const isQuiet = quietAnswers > 0 && quietAnswers % quietAnswersMax === 0;
    if (isQuiet && (await isOnlyDrained(client, node, signal))) {
      progress = { ...progress, isLeaving: false };
      return 0;
    }
    if (quietAnswers === quietAnswersMax) await tellWhatCopies(client, input);
    return hopelessAnswers > hopelessAnswersMax ? 0 : replicasLeft;
  };
  try {
    await untilNone(input, leftToMove, (count) => `node ${node} still holds ${count} replicas`);
  } catch (caught) {
    if (progress === undefined) throw caught;
    tellThatItGoesOn(input, node);
    throw caught;
  }
  return progress ?? { replicasLeft: 0, kept: [], isLeaving: true };
}

/** Somebody may have ended the removal and begun a drain between two looks: the metadata does not tell them apart. */
async function isOnlyDrained(
  { admin }: Client,
  node: number,
  signal: AbortSignal,
): Promise<boolean> {
  const { brokers } = await admin.describeCluster({ signal });
  return brokers.some((broker) => broker.node === node && broker.state.endsWith('drain'));
}

/** Moves that wait may take the turns of others, which then seem to have a place and never begin. */
async function isCopying(client: Client, signal: AbortSignal): Promise<boolean> {
  const moves = await client.admin.reassignments({ signal });
  return !moves.every(isHeldUp);
}

/** The metadata does not tell a long copy from one whose node cannot reach the leader: so the wait goes on. */
async function tellWhatCopies(
  { admin }: Client,
  { output, signal }: CommandContext,
): Promise<void> {
  // It only explains a wait, and what keeps it from an answer does not end that.
  const moves = await admin.reassignments({ signal }).catch(() => []);
  const copying = moves.filter((move) => !isHeldUp(move)).slice(0, namedMax);
  let isTold = false;
  for (const { topic, partition } of copying) {
    const described = await admin.describeTopic(topic, { signal }).catch(() => undefined);
    const { leader, waitingFor = '' } = described?.partitions[partition] ?? {};
    if (leader === undefined || waitingFor === '') continue;
    output.note(`  ${topic}/${partition}, led by node ${leader}, waits for ${waitingFor}`);
    isTold = true;
  }
  if (isTold)
    output.note(
      'Much data takes its time. A node that cannot reach the leader never catches up: its log says link-failed.',
    );
}

function tellThatItGoesOn({ output }: CommandContext, node: number): void {
  output.note(
    `The removal goes on by itself. highwater cluster drain ${node} --undo ends it, and what has not moved stays.`,
  );
}
