/** Mutants of the rule that decides when a starting node is ready. */
import type { Mutant } from '../patch.ts';

const file = 'broker/cluster/core/readiness.ts';

export const readinessMutants: readonly Mutant[] = [
  {
    name: 'readiness/ignore-storage-id',
    rule: 'ready-when-replicas-are-back',
    breaks: 'A voter with a new disk is not told to replace its vote.',
    patches: [{ file, find: 'own.storageId === this.#node.storageId', replace: 'true' }],
  },
  {
    name: 'readiness/ready-during-replacement',
    rule: 'ready-when-replicas-are-back',
    breaks: 'A node is ready between the removal of its old vote and the addition of the new one.',
    patches: [{ file, find: 'this.#fullVoterCount = voters.length;', replace: '' }],
  },
  {
    name: 'readiness/count-learner',
    rule: 'ready-when-replicas-are-back',
    breaks: 'A learner passes for a voter.',
    patches: [{ file, find: 'members.filter(({ isLearner }) => !isLearner)', replace: 'members' }],
  },
  {
    name: 'readiness/ignore-raft-lag',
    rule: 'ready-when-replicas-are-back',
    breaks: 'A voter is ready before it has caught up.',
    patches: [{ file, find: 'hasCaughtUp && !isDamaged', replace: '!isDamaged' }],
  },
  {
    name: 'readiness/ignore-raft-damage',
    rule: 'ready-when-replicas-are-back',
    breaks: 'A voter is ready although its damaged log forbids it to vote.',
    patches: [{ file, find: 'hasCaughtUp && !isDamaged', replace: 'hasCaughtUp' }],
  },
  {
    name: 'readiness/ignore-missing-role',
    rule: 'ready-when-replicas-are-back',
    breaks: 'A voter is ready without the controller role.',
    patches: [
      { file, find: "this.#listed === 'no' ? undefined : lacksRole(nodeId)", replace: 'undefined' },
    ],
  },
  {
    name: 'readiness/wait-for-replica-again',
    rule: 'ready-when-replicas-are-back',
    breaks: 'A later ISR shrink makes a broker unready.',
    patches: [
      {
        file,
        find: 'this.#behind.delete(key);',
        replace: ';',
      },
    ],
  },
  {
    name: 'readiness/wait-for-probation',
    rule: 'ready-when-replicas-are-back',
    breaks: 'Probation blocks a rolling restart.',
    patches: [
      {
        file,
        find: 'isSidelined(this.#image, hosted, this.#self)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'readiness/ignore-backlog',
    rule: 'ready-when-replicas-are-back',
    breaks: 'A degraded broker is ready while its replicas are still empty.',
    patches: [{ file, find: 'this.#hasCopiedBacklog(partitionIdOf(hosted))', replace: 'true' }],
  },
  {
    name: 'readiness/ignore-full-disk',
    rule: 'ready-when-replicas-are-back',
    breaks: 'A broker is ready although its replicas cannot rejoin when the next node stops.',
    patches: [{ file, find: 'isFull ||', replace: '' }],
  },
];
