/** Mutants of the rule that two replicas never share a machine. */
import type { Mutant } from '../patch.ts';

export const placementMutants: readonly Mutant[] = [
  {
    name: 'placement/create-on-shared-machine',
    rule: 'one-replica-per-machine',
    breaks: 'A new partition gets two replicas on one machine.',
    patches: [
      {
        file: 'controller/state/core/topics/placement.ts',
        find: 'machine: machine ?? nodeId',
        replace: 'machine: nodeId',
      },
    ],
  },
  {
    name: 'placement/reassign-to-shared-machine',
    rule: 'one-replica-per-machine',
    breaks: 'A reassignment ends with two replicas on one machine.',
    patches: [
      {
        file: 'controller/state/core/reassignment.ts',
        find: 'if (shared !== undefined) return reject(shared);',
        replace: '',
      },
    ],
  },
];
