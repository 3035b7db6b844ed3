/** Mutants of the Raft core of the controller quorum. */
import { type Mutant, withoutAssertions } from '../patch.ts';

export const raftMutants: readonly Mutant[] = [
  {
    name: 'raft/forget-vote',
    rule: 'durable-term-and-vote',
    breaks: 'A voter does not record its vote, so it can vote twice in a term.',
    patches: [
      {
        file: 'controller/raft/core/election.ts',
        find: 'persistHardState(ctx, { ...hard, vote: message.from });',
        replace: '',
      },
    ],
  },
  {
    name: 'raft/vote-before-flush',
    rule: 'durable-term-and-vote',
    breaks: 'A vote is sent before it is flushed.',
    patches: [
      {
        file: 'controller/raft/core/election.ts',
        find: "send(ctx, message.from, { kind: 'vote-response', isGranted })",
        replace: "sendBeforeFlush(ctx, message.from, { kind: 'vote-response', isGranted })",
      },
    ],
  },
  {
    name: 'raft/vote-for-stale-log',
    rule: 'raft-quorum',
    breaks: 'A candidate gets votes although its log is behind.',
    patches: [
      {
        file: 'controller/raft/core/election.ts',
        find: 'isUpToDate(candidateLast, log.last)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'raft/vote-with-damaged-log',
    rule: 'damaged-voter-never-leads',
    breaks: 'A member with a damaged log votes and campaigns.',
    patches: [
      {
        file: 'controller/raft/core/election.ts',
        find: 'if (hard.damage !== undefined && !coversLoss) return false;',
        replace: '',
      },
      {
        file: 'controller/raft/core/election.ts',
        find: 'state.hard.damage === undefined',
        replace: 'true',
      },
    ],
  },
  {
    name: 'raft/skip-pre-vote',
    rule: 'pre-vote-changes-nothing',
    breaks: 'A member that returns from a network partition deposes a healthy leader.',
    patches: [
      {
        file: 'controller/raft/core/election.ts',
        find: "if (reason === 'transfer') return becomeCandidate(ctx, true);",
        replace: "return becomeCandidate(ctx, reason === 'transfer');",
      },
    ],
  },
  {
    name: 'raft/commit-earlier-term',
    rule: 'commit-only-current-term',
    breaks: 'Entries of earlier terms are committed by counting replicas.',
    patches: [
      {
        file: 'controller/raft/core/commit.ts',
        find: 'if (index < role.termStart) return;',
        replace: '',
      },
    ],
  },
  {
    name: 'raft/count-unflushed-entries',
    rule: 'flush-entries-before-ack',
    breaks: 'Entries count towards a majority before they are flushed.',
    patches: [
      {
        file: 'controller/raft/core/commit.ts',
        find: 'state.flushedIndex',
        replace: 'state.log.lastIndex',
      },
      {
        file: 'controller/raft/core/follower.ts',
        find: 'export function reply(',
        replace: "import { sendBeforeFlush } from './step-context.ts'; $&",
      },
      {
        file: 'controller/raft/core/follower.ts',
        find: 'send(ctx, to, body)',
        replace: 'sendBeforeFlush(ctx, to, body)',
      },
    ],
  },
  {
    name: 'raft/keep-conflicting-entries',
    rule: 'raft-quorum',
    breaks: 'A follower keeps entries that conflict with the leader.',
    patches: [
      {
        file: 'controller/raft/core/follower.ts',
        find: 'truncate(ctx, from);',
        replace: 'return;',
      },
    ],
  },
  {
    name: 'raft/change-voters-early',
    rule: 'one-voter-change-at-a-time',
    breaks: 'A leader changes the voters before it has committed an entry in its term.',
    patches: [
      withoutAssertions('controller/raft/core/membership.ts'),
      {
        file: 'controller/raft/core/membership.ts',
        find: 'state.commitIndex < role.termStart',
        replace: 'false',
      },
    ],
  },
  {
    name: 'raft/overlap-voter-changes',
    rule: 'one-voter-change-at-a-time',
    breaks: 'Two voter changes are in flight at once.',
    patches: [
      withoutAssertions('controller/raft/core/membership.ts'),
      { file: 'controller/raft/core/membership.ts', find: 'if (isPending)', replace: 'if (false)' },
    ],
  },
  {
    name: 'raft/read-without-majority',
    rule: 'reads-need-a-majority',
    breaks: 'A leader serves a read without confirming its leadership.',
    patches: [
      {
        file: 'controller/raft/core/read-index.ts',
        find: 'if (commitIndex < role.termStart) return; const round = role.round + 1;',
        replace: 'const { round } = role;',
      },
      {
        file: 'controller/raft/core/read-index.ts',
        find: '{ round, index: commitIndex }',
        replace: '{ round: 0, index: commitIndex }',
      },
    ],
  },
  {
    name: 'raft/lead-without-majority',
    rule: 'step-down-without-majority',
    breaks: 'A leader that cannot reach a majority never steps down.',
    patches: [
      {
        file: 'controller/raft/core/leader.ts',
        find: "becomeFollower(ctx, 'majority-unreachable');",
        replace: '',
      },
    ],
  },
];
