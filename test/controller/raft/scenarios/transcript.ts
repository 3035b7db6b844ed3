/**
 * Runs Raft transcripts. A line starting with `>` is a command, the indented lines below it are its
 * expected output, and lines starting with `#` are comments.
 */
import { nodeIdOf } from '../../../../controller/raft/core/voter.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { logIndex, term as makeTerm } from '../../../../proto/model/offset.ts';
import { crc32c } from '../../../../proto/records/crc32c.ts';
import { CoreCluster, diskWith, voterOf } from './core-cluster.ts';

/** Runs the commands and returns the transcript with their actual output. */
export function runTranscript(transcript: string): string {
  const cluster = new CoreCluster();
  const lines: string[] = [];
  for (const line of transcript.split('\n')) {
    if (line.startsWith('#') || line.trim() === '') lines.push(line);
    else if (line.startsWith('> ')) {
      lines.push(line);
      run(cluster, line.slice(2).trim().split(/\s+/));
      lines.push(...cluster.output.splice(0).map((outcome) => `  ${outcome}`));
    }
  }
  return lines.join('\n');
}

function damageFrom(cluster: CoreCluster, number: number, lostTo: number) {
  return { term: cluster.members.get(number)?.disk.hard.term ?? makeTerm(0), lostTo };
}

function run(cluster: CoreCluster, [command = '', ...words]: readonly string[]): void {
  const numbers = words.map(Number);
  const [first = 0, second = 0] = numbers;
  const action = actions[command];
  if (action === undefined) throw new Error(`unknown transcript command "${command}"`);
  action(cluster, { words, numbers, first, second });
}

interface Arguments {
  readonly words: readonly string[];
  readonly numbers: readonly number[];
  readonly first: number;
  readonly second: number;
}

type Action = (cluster: CoreCluster, words: Arguments) => void;

const actions: Readonly<Record<string, Action>> = {
  // voters 1 2 3: bootstraps a quorum
  voters: (cluster, { numbers }) => cluster.form(numbers),
  // empty 4: adds a node with an empty store
  empty: (cluster, { first }) => cluster.add(first, diskWith([], [])),
  // log 1 term 6 entries 1 1 4: sets node 1's term and the terms of its entries after the first
  log: (cluster, { first, words }) => {
    const [, , term = '', , ...terms] = words;
    cluster.preset(first, terms.map(Number), Number(term));
  },
  timeout: (cluster, { first }) => cluster.timeout(first),
  wait: (cluster, { first }) => cluster.wait(first),
  gone: (cluster, { first, second }) => {
    cluster.input(first, { kind: 'peer-gone', peer: voterOf(second).id });
    cluster.wait(100);
  },
  propose: (cluster, { first, words }) => cluster.propose(first, words[1] ?? ''),
  read: (cluster, { first }) => cluster.request(first, (id) => ({ kind: 'read', id })),
  transfer: (cluster, { first, second }) =>
    cluster.request(first, (id) => ({ kind: 'transfer', id, to: nodeId(second) })),
  add: (cluster, { first, second }) =>
    cluster.request(first, (id) => ({
      kind: 'change-voters',
      id,
      change: { kind: 'add', voter: voterOf(second) },
    })),
  remove: (cluster, { first, second }) =>
    cluster.request(first, (id) => ({
      kind: 'change-voters',
      id,
      change: { kind: 'remove', id: voterOf(second).id },
    })),
  snapshot: (cluster, { first, second }) => {
    const data = Buffer.from(`state at ${second}`);
    const index = logIndex(second);
    cluster.input(first, { kind: 'snapshot-taken', index, data, checksum: crc32c(data) });
  },
  // deliver [1 2]: delivers all messages, or those between the given nodes
  deliver: (cluster, { numbers }) => cluster.deliver(between(numbers)),
  // one 1 2: delivers only the oldest message between these nodes
  one: (cluster, { numbers }) => cluster.deliver(between(numbers), 1),
  // votes 1 2, pre-votes 1 2: delivers only election messages
  votes: (cluster, { numbers }) => deliverKinds(cluster, numbers, /vote/),
  'pre-votes': (cluster, { numbers }) => deliverKinds(cluster, numbers, /^pre-vote/),
  // narrow: members started from now on send one entry per message
  narrow: (cluster) => {
    cluster.maxAppendBytes = 1;
  },
  drop: (cluster, { numbers }) => cluster.drop(between(numbers)),
  hold: (cluster, { first }) => cluster.hold(first),
  flush: (cluster, { first }) => cluster.flush(first),
  crash: (cluster, { first }) => cluster.crash(first),
  restart: (cluster, { first }) => cluster.restart(first),
  // damage 1 5: restarts node 1 without its entries from index 5 on
  damage: (cluster, { first, second }) =>
    cluster.restart(first, damageFrom(cluster, first, second)),
  // damage-unseen 1 5: the same, before its peers notice the restart
  'damage-unseen': (cluster, { first, second }) =>
    cluster.restartUnseen(first, damageFrom(cluster, first, second)),
  logs: (cluster) => {
    for (const [number, { state, isDown }] of cluster.members) {
      const terms = Array.from({ length: state.log.lastIndex - state.log.base.index }, (_, at) =>
        state.log.termAt(logIndex(state.log.base.index + at + 1)),
      );
      const base = state.log.base.index > 0 ? `..${state.log.base.index} ` : '';
      const role = isDown ? 'down' : state.role.kind;
      cluster.output.push(
        `${number} ${role} term ${state.hard.term} log ${base}${terms.join(' ')} commit ${state.commitIndex}`,
      );
    }
  },
  messages: (cluster) => {
    for (const { from, to, body } of cluster.messages) {
      cluster.output.push(`${nodeIdOf(from)}>${nodeIdOf(to)} ${body.kind}`);
    }
  },
};

function deliverKinds(cluster: CoreCluster, numbers: readonly number[], kinds: RegExp): void {
  const isBetween = between(numbers);
  cluster.deliver((from, to, { body }) => isBetween(from, to) && kinds.test(body.kind));
}

/** Matches all messages (no IDs), those to or from one node, or those among several nodes. */
function between(numbers: readonly number[]): (from: number, to: number) => boolean {
  if (numbers.length === 0) return () => true;
  if (numbers.length === 1) return (from, to) => numbers.includes(from) || numbers.includes(to);
  return (from, to) => numbers.includes(from) && numbers.includes(to);
}
