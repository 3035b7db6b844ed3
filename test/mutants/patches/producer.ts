/** Mutants of idempotence and ordering in the producer client. */
import type { Mutant } from '../patch.ts';

export const producerMutants: readonly Mutant[] = [
  {
    name: 'producer/exceed-max-in-flight',
    rule: 'B6.5',
    breaks: 'More batches are in flight than the broker can deduplicate.',
    patches: [
      {
        file: 'client/producer/core/partition-queue.ts',
        find: '(this.#isIdempotent ? limits.maxProducerInFlight : 1) - taken',
        replace: 'Infinity',
      },
    ],
  },
  {
    name: 'producer/send-after-rejection',
    rule: 'B6.5',
    breaks: 'After a rejection, the producer sends without waiting for in-flight batches.',
    patches: [
      {
        file: 'client/producer/core/partition-queue.ts',
        find: 'if (this.#isSettling) return undefined;',
        replace: '',
      },
    ],
  },
  {
    name: 'producer/resend-under-new-epoch',
    rule: 'B6.3',
    breaks: 'A batch that may have been written is resent under a new producer epoch.',
    patches: [
      {
        file: 'client/producer/core/partition-queue.ts',
        find: '!batch.mayBeWritten && !isExpired',
        replace: '!isExpired',
      },
    ],
  },
];
