/** Mutants of the budget for file descriptors. */
import type { Mutant } from '../patch.ts';

const pool = 'broker/storage/segment/handle-pool.ts';

export const descriptorMutants: readonly Mutant[] = [
  {
    name: 'descriptors/exceed-budget',
    rule: 'descriptor-budget',
    breaks: 'A file is opened however many are open.',
    patches: [
      {
        file: pool,
        find: 'if (this.#waiters.length > 0 || this.#used >= this.#maxOpen) return false;',
        replace: '',
      },
    ],
  },
  {
    name: 'descriptors/close-unflushed-file',
    rule: 'descriptor-budget',
    breaks: 'A file is closed to make room without being flushed.',
    patches: [
      {
        file: 'broker/storage/segment/segment.ts',
        find: 'lease === undefined || !this.#isDirty',
        replace: 'true',
      },
    ],
  },
  {
    name: 'descriptors/ignore-failed-flush',
    rule: 'descriptor-budget',
    breaks: 'The node carries on after the flush before closing a file has failed.',
    patches: [{ file: pool, find: 'this.#budget?.onFatal(', replace: 'void (' }],
  },
  {
    name: 'descriptors/keep-written-files',
    rule: 'descriptor-budget',
    breaks: 'No file is taken back from a writer, so the other logs wait for its checkpoint.',
    patches: [{ file: pool, find: 'this.#offered.set(writer, pooled);', replace: '' }],
  },
  {
    name: 'descriptors/fail-without-descriptor',
    rule: 'descriptor-budget',
    breaks: 'EMFILE fails the operation, which stops the node.',
    patches: [
      {
        file: 'broker/storage/descriptor-shortage.ts',
        find: 'error.lacksDescriptor',
        replace: 'false',
      },
    ],
  },
  {
    name: 'descriptors/shortage-is-hung-disk',
    rule: 'descriptor-budget',
    breaks: 'A long wait for a descriptor stops the node, as a hung disk does.',
    patches: [
      {
        file: 'broker/storage/flush/io-watchdog.ts',
        find: 'this.#options.isExcused?.() !== true',
        replace: 'true',
      },
    ],
  },
];
