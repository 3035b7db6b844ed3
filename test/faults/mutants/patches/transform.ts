/** Mutants of the rules by which a transform commits when handlers fail. */
import type { Mutant } from '../patch.ts';

export const transformMutants: readonly Mutant[] = [
  {
    name: 'transform/commit-unfinished-output',
    rule: 'transform-commits-one-attempt',
    breaks: 'The output of a failed attempt is committed.',
    patches: [
      {
        file: 'client/consumer/core/transform-progress.ts',
        find: 'records.slice(count)',
        replace: 'records.slice(count + 1)',
      },
    ],
  },
  {
    name: 'transform/commit-output-ahead',
    rule: 'transform-commits-one-attempt',
    breaks: 'Output is committed without its offset, behind a record that failed.',
    patches: [
      {
        file: 'client/consumer/core/transform-progress.ts',
        find: 'records.slice(count)',
        replace: 'records.slice(count, count + 1)',
      },
    ],
  },
  {
    name: 'transform/retry-after-output',
    rule: 'transform-commits-one-attempt',
    breaks: 'A retry shares a transaction with the output of the failed attempt.',
    patches: [
      {
        file: 'client/consumer/core/transform-progress.ts',
        find: '!hasOutput &&',
        replace: '',
      },
    ],
  },
  {
    name: 'transform/accept-late-send',
    rule: 'transform-commits-one-attempt',
    breaks: 'A failed attempt can still send.',
    patches: [
      {
        file: 'client/consumer/transform-record.ts',
        find: 'part.discard();',
        replace: '',
      },
    ],
  },
  {
    name: 'transform/blame-whole-batch',
    rule: 'transform-commits-one-attempt',
    breaks: 'Records are dead-lettered because their output shared a batch with an invalid one.',
    patches: [
      {
        file: 'client/consumer/transform-record.ts',
        find: 'if (wasAlone)',
        replace: 'if (true)',
      },
    ],
  },
];
