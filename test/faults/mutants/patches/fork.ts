/** Mutants of the prevention and detection of a metadata fork, and of the recovery from one. */
import type { Mutant } from '../patch.ts';

export const forkMutants: readonly Mutant[] = [
  {
    name: 'fork/vote-after-rollback',
    rule: 'detect-rolled-back-voters',
    breaks: 'A voter that is known to have had a longer log still votes.',
    patches: [
      {
        file: 'controller/raft/quorum.ts',
        find: 'index > this.#state.log.lastIndex',
        replace: 'false',
      },
    ],
  },
  {
    name: 'fork/forget-commit-index',
    rule: 'halt-on-forks',
    breaks: 'A restarted voter lets a leader replace its committed entries.',
    patches: [
      {
        file: 'controller/raft/core/raft.ts',
        find: 'options.commitIndex ?? 0',
        replace: '0',
      },
    ],
  },
  {
    name: 'fork/ignore-broker-history',
    rule: 'halt-on-forks',
    breaks: 'A broker forgets its history when it restarts.',
    patches: [
      {
        file: 'broker/cluster/cluster-member.ts',
        find: 'this.#registration.history ?? emptyHistory',
        replace: 'emptyHistory',
      },
    ],
  },
  {
    name: 'fork/ignore-voter-history',
    rule: 'halt-on-forks',
    breaks: 'A voter installs a snapshot of another history.',
    patches: [
      {
        file: 'controller/state/fork-guard.ts',
        find: 'isChosen || this.agreesWith(nodeIdOf(from), history)',
        replace: 'true',
      },
      {
        file: 'controller/state/fork-guard.ts',
        find: 'haveForked(this.#history, history)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'fork/forget-fork',
    rule: 'halt-on-forks',
    breaks: 'A restart ends the halt.',
    patches: [
      {
        file: 'controller/state/fork-guard.ts',
        find: 'encodeStored(Fork, fork)',
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'fork/adopt-history-at-shutdown',
    rule: 'halt-on-forks',
    breaks: 'A broker stores the chosen history before all its abandoned logs are in quarantine.',
    patches: [
      {
        file: 'broker/cluster/cluster-member.ts',
        find: 'if (this.#isClosed) return;',
        replace: '',
      },
    ],
  },
  {
    name: 'fork/keep-abandoned-logs',
    rule: 'halt-on-forks',
    breaks: 'Logs of the history that was given up take part in elections and replication.',
    patches: [
      {
        file: 'proto/metadata/history.ts',
        find: 'if (!spansQuorumRecovery(own, current)) return false;',
        replace: 'return false;',
      },
    ],
  },
];
