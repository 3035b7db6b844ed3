/** Mutants of consumer group assignment and offset commits. */
import type { Mutant } from '../patch.ts';

export const groupMutants: readonly Mutant[] = [
  {
    name: 'group/accept-stale-commit',
    rule: 'commits-are-fenced',
    breaks: 'A member commits an offset for a partition that it no longer owns.',
    patches: [
      {
        file: 'broker/coordinator/group/core/offsets.ts',
        find: "isStale ? 'STALE_GENERATION' : undefined",
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'group/accept-non-member-commit',
    rule: 'commits-are-fenced',
    breaks: 'A non-member commits offsets for a group that has members.',
    patches: [
      {
        file: 'broker/coordinator/group/core/offsets.ts',
        find: "isBlocked ? 'GROUP_NOT_EMPTY' : undefined",
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'group/accept-evicted-transaction',
    rule: 'commits-are-fenced',
    breaks: 'An evicted member commits offsets in a transaction by leaving out its member ID.',
    patches: [
      {
        file: 'broker/coordinator/group/core/offsets.ts',
        find: "commit.generation < 0 && commit.memberId === ''",
        replace: "commit.memberId === ''",
      },
    ],
  },
  {
    name: 'group/assign-before-release',
    rule: 'consumer-groups',
    breaks: 'A partition is assigned before its previous owner has released it.',
    patches: [
      {
        file: 'broker/coordinator/group/core/reconcile.ts',
        find: 'for (const key of held.keys()) taken.add(key);',
        replace: '{}',
      },
    ],
  },
  {
    name: 'group/accept-stale-release',
    rule: 'consumer-groups',
    breaks: 'A report from an earlier generation releases a partition assigned since.',
    patches: [
      {
        file: 'broker/coordinator/group/core/membership.ts',
        find: 'revoked !== undefined && revoked <= owned.generation',
        replace: 'true',
      },
    ],
  },
];
