/** Mutants of the accounting of client state. */
import type { Mutant } from '../patch.ts';

export const stateMutants: readonly Mutant[] = [
  {
    name: 'state/unlimited-growth',
    rule: 'state-quotas-hold',
    breaks: 'A principal adds state beyond its quota.',
    patches: [
      { file: 'proto/metadata/state-pool.ts', find: 'bytes <= limitBytes', replace: 'true' },
    ],
  },
  {
    name: 'state/unlimited-assignment',
    rule: 'state-quotas-hold',
    breaks: "A growing topic enlarges a group beyond its owner's quota.",
    patches: [
      {
        file: 'broker/coordinator/group/core/reconcile.ts',
        find: 'catalog.affordablePartitions?.(wanted) ?? wanted',
        replace: 'wanted',
      },
    ],
  },
  {
    name: 'state/refuse-updates',
    rule: 'quotas-never-block-cleanup',
    breaks: 'A principal over its quota cannot update what it has.',
    patches: [
      { file: 'proto/metadata/state-pool.ts', find: 'addedBytes <= 0', replace: 'addedBytes < 0' },
    ],
  },
  {
    name: 'state/refuse-stored-queue-partitions',
    rule: 'quotas-never-block-cleanup',
    breaks: "A new leader needs room for a queue's existing partitions.",
    patches: [
      {
        file: 'broker/queue/core/share-store.ts',
        find: 'if (store.heads.has(share)) return 0;',
        replace: '',
      },
    ],
  },
  {
    name: 'state/forget-group-owner',
    rule: 'state-keeps-its-owner',
    breaks: 'A group loses its owner when its coordinator reloads.',
    patches: [
      {
        file: 'broker/coordinator/group/record-codec.ts',
        find: 'record.owner === anonymousName',
        replace: 'true',
      },
    ],
  },
];
