/**
 * `highwater cluster elect --leaderless`: unclean elections of all partitions that wait, after nodes were lost for good.
 *
 * Nobody looks at each of a thousand partitions, and one may wait only for a node that is restarting. So none is elected
 * unless each of its replicas has answered, or is on a node that the operator has given up by name.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import type { LossPreviewInfo } from '../../admin/cluster-admin.ts';
import type { PartitionInfo } from '../../admin/topic-admin.ts';
import type { Client } from '../../client.ts';
import { withClient } from '../cluster-option.ts';
import { type CommandContext, exitCodes, UsageError } from '../command.ts';
import type { Output } from '../output.ts';
import { belowMinimum } from './below-minimum.ts';
import { nodeList } from './topic.ts';

const electionsAtOnce = 32;

/** A partition that had no leader, as it is after the attempt. */
interface Attempt {
  readonly topic: string;
  readonly state: PartitionInfo;
  readonly candidates: readonly LossPreviewInfo[];
  /** Replicas that have not answered, and are not given up. */
  readonly awaited: readonly number[];
  readonly isElected: boolean;
}

export function electLeaderless(input: CommandContext): Promise<number> {
  const givenUp = checkedGivenUp(input);
  const { output, signal } = input;
  const [named] = input.positionals;
  return withClient(input, async (client) => {
    const topics =
      named === undefined
        ? (await client.admin.listTopics({ signal })).filter(({ offline }) => offline > 0)
        : [await client.admin.describeTopic(named, { signal })];
    const attempts: Attempt[] = [];
    try {
      for (const { name: topic } of topics) {
        output.status(`electing in ${topic}`);
        attempts.push(...(await electIn(client, topic, givenUp, input)));
      }
    } catch (caught) {
      if (!input.has('dry-run'))
        output.note('Some may be elected: highwater cluster events tells. Asking again goes on.');
      throw caught;
    } finally {
      output.status('');
    }
    const left = attempts.filter(({ state }) => state.leader === undefined);
    if (attempts.length === 0)
      output.print(`Every partition of ${named ?? 'the cluster'} has a leader.`);
    else if (input.has('dry-run')) tellCandidates(output, left);
    else tellLeaders(output, attempts);
    tellLeft(output, left);
    return input.has('dry-run') || left.length === 0 ? exitCodes.ok : exitCodes.failed;
  });
}

function checkedGivenUp(input: CommandContext): number[] {
  if (!input.has('dry-run') && !input.has('unclean'))
    throw new UsageError(
      '--leaderless goes with --dry-run or --unclean: what can be elected without a loss is so by itself',
    );
  if (input.has('leader') || input.positionals.some((word) => word.includes('/')))
    throw new UsageError('--leaderless takes a topic or nothing, and no partition or --leader');
  return givenUpNodes(input) ?? [];
}

/** Those of `--without`, if that is given. */
export function givenUpNodes(input: CommandContext): number[] | undefined {
  const nodes = input.option('without');
  return nodes === undefined ? undefined : nodeList(nodes, '--without');
}

async function electIn(
  { admin }: Client,
  topic: string,
  givenUp: readonly number[],
  input: CommandContext,
): Promise<Attempt[]> {
  const { signal } = input;
  const attempt = async (state: PartitionInfo): Promise<Attempt> => {
    const target = { topic, partition: state.partition };
    const { candidates } = await admin.elect(target, { dryRun: true, signal });
    const answered = candidates.map(({ node }) => node);
    // Only silent ones are given up: an election that expects nobody would wait for all that run.
    const expectedCandidates = state.replicas.filter(
      (id) => answered.includes(id) || !givenUp.includes(id),
    );
    const awaited = expectedCandidates.filter((id) => !answered.includes(id));
    const seen = { topic, state, candidates, awaited, isElected: false };
    if (input.has('dry-run') || awaited.length > 0 || candidates.length === 0) return seen;
    try {
      // One that has found a leader meanwhile is answered without candidates.
      const election = await admin.elect(target, { unclean: true, expectedCandidates, signal });
      return { ...seen, ...election, isElected: election.candidates.length > 0 };
    } catch (caught) {
      if (HighwaterError.from(caught).facts['silent'] === undefined) throw caught;
      // A node has gone down since the dry run.
      return attempt(state);
    }
  };
  const few = new Semaphore(electionsAtOnce);
  const { partitions } = await admin.describeTopic(topic, { signal });
  const waiting = partitions.filter(({ leader }) => leader === undefined);
  const made = await Promise.all(waiting.map((state) => few.run(() => attempt(state))));
  const after = await admin.describeTopic(topic, { signal });
  const attempts = made.map((one) => ({
    ...one,
    state: after.partitions[one.state.partition] ?? one.state,
  }));
  const elected = attempts.filter(({ isElected }) => isElected);
  const survivors = elected.map(({ state, candidates }) => ({
    state,
    answered: candidates.length,
  }));
  const lack = belowMinimum(after, survivors);
  if (lack !== undefined) input.output.note(lack);
  return attempts;
}

function tellCandidates(output: Output, left: readonly Attempt[]): void {
  const rows = left.flatMap(({ topic, state: { partition }, candidates }) =>
    candidates.map((candidate) => ({ topic, partition, ...candidate })),
  );
  if (rows.length > 0) output.rows(['topic', 'partition', ...candidateColumns], rows);
}

/** Of a dry run. */
export const candidateColumns = [
  'node',
  'verifiedEpoch',
  'storedEnd',
  'recordsLostAtLeast',
  'suspect',
  'why',
];

function tellLeaders(output: Output, attempts: readonly Attempt[]): void {
  output.rows(
    ['topic', 'partition', 'leader', 'unclean', 'storedEnd'],
    attempts.map(({ topic, state: { partition, leader }, candidates, isElected }) => ({
      topic,
      partition,
      leader,
      unclean: isElected,
      storedEnd: candidates.find(({ node }) => node === leader)?.storedEnd,
    })),
  );
}

/** Why partitions go on waiting, or would. */
function tellLeft(output: Output, left: readonly Attempt[]): void {
  const named = ([first, ...more]: readonly Attempt[]): string =>
    `${first?.topic}/${first?.state.partition}${more.length > 0 ? ` and ${more.length} more` : ''}`;
  const unanswered = left.filter(({ candidates }) => candidates.length === 0);
  if (unanswered.length > 0)
    output.note(
      `No replica of ${named(unanswered)} has answered: one has to be up to be elected, be it with an empty disk.`,
    );
  const held = left.filter(
    ({ candidates, awaited }) => candidates.length > 0 && awaited.length > 0,
  );
  if (held.length === 0) return;
  const nodes = [...new Set(held.flatMap(({ awaited }) => awaited))].toSorted((a, b) => a - b);
  output.note(
    `Node ${nodes.join(', ')} has not answered for ${named(held)}: what is only there is not counted. No leader is elected there unless the node is named in --without, which loses that.`,
  );
}
