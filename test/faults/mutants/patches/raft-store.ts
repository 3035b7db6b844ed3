/** Mutants of recovery of the Raft log and snapshot from disk, and of their repair. */
import type { Mutant } from '../patch.ts';

export const raftStoreMutants: readonly Mutant[] = [
  {
    name: 'raft-store/load-corrupt-snapshot',
    rule: 'atomic-snapshots',
    breaks: 'A snapshot is restored without checking its length and checksum.',
    patches: [
      {
        file: 'controller/raft/store.ts',
        find: 'data.length === head.bytes && crc32c(data) === head.checksum',
        replace: 'true',
      },
    ],
  },
  {
    name: 'raft-store/keep-gap-before-snapshot',
    rule: 'atomic-snapshots',
    breaks: 'A log that ends before the snapshot is kept, which leaves a gap.',
    patches: [{ file: 'controller/raft/store.ts', find: 'last >= covered.index', replace: 'true' }],
  },
  {
    name: 'raft-store/skip-damage-marker',
    rule: 'damaged-voter-never-leads',
    breaks: 'A log that lost entries is not marked as damaged.',
    patches: [
      {
        file: 'controller/raft/store.ts',
        find: 'isDamaged ? withDamage(hard, lostTo, formerLast) : hard',
        replace: 'hard',
      },
    ],
  },
  {
    name: 'raft-store/ignore-recorded-end',
    rule: 'torn-tail-or-corruption',
    breaks: 'A log that ends before its recorded last index is considered intact.',
    patches: [
      {
        file: 'controller/raft/store.ts',
        find: 'Math.max(recordedTo, durableTo, coveredTo)',
        replace: 'Math.max(last, durableTo, coveredTo)',
      },
    ],
  },
  {
    name: 'raft-store/trust-stale-bounds',
    rule: 'torn-tail-or-corruption',
    breaks: 'A stale bounds row truncates entries that later rows show to be durable.',
    patches: [
      {
        file: 'controller/raft/store.ts',
        find: 'Math.max(recordedTo, durableTo, coveredTo)',
        replace: 'Math.max(recordedTo, coveredTo)',
      },
    ],
  },
  {
    name: 'raft-store/accept-stale-entry',
    rule: 'torn-tail-or-corruption',
    breaks: 'An entry that was replaced, and that a stale block has brought back, goes unnoticed.',
    patches: [
      {
        file: 'controller/raft/store.ts',
        find: '(previousTerm ?? before) !== before',
        replace: 'false',
      },
    ],
  },
  {
    name: 'raft-store/commit-stale-entry',
    rule: 'torn-tail-or-corruption',
    breaks: 'The stored commit index covers entries of a damaged log that may have been replaced.',
    patches: [{ file: 'controller/raft/store.ts', find: 'mayBeStale ? 0 :', replace: '' }],
  },
  {
    name: 'raft-repair/end-early',
    rule: 'voters-repair-without-leader',
    breaks: 'A damaged member leads before its log has reached its former end.',
    patches: [
      {
        file: 'controller/raft/core/repair.ts',
        find: 'isUpToDate(log.last, formerLast)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'raft-repair/discard-salvaged-entries',
    rule: 'voters-repair-without-leader',
    breaks:
      'The intact entries after a damaged one are not used, although they may be the last copy.',
    patches: [
      { file: 'controller/raft/core/repair.ts', find: 'attach(ctx, fragment);', replace: ';' },
    ],
  },
];
