/** Mutants of idempotence and ordering in the producer client, and in the broker's sequence checks. */
import type { Mutant } from '../patch.ts';

export const producerMutants: readonly Mutant[] = [
  {
    name: 'producer/exceed-max-in-flight',
    rule: 'five-batches-in-flight',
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
    rule: 'five-batches-in-flight',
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
    rule: 'reject-sequence-gaps',
    breaks: 'A batch that may have been written is resent under a new producer epoch.',
    patches: [
      {
        file: 'client/producer/core/partition-queue.ts',
        find: '!batch.mayBeWritten && !isExpired',
        replace: '!isExpired',
      },
    ],
  },
  {
    name: 'sequence/report-gap-without-lease',
    rule: 'reject-sequence-gaps',
    breaks: 'A deposed leader reports a gap in its stale log.',
    patches: [
      {
        file: 'broker/replication/core/produce.ts',
        find: "isCoveredByLease(state) ? verdict.code : 'LEASE_LOST'",
        replace: 'verdict.code',
      },
    ],
  },
  {
    name: 'sequence/report-gap-behind-refusal',
    rule: 'reject-sequence-gaps',
    breaks: 'The batch behind a refused one gets a sequence error.',
    patches: [
      {
        file: 'broker/api/produce/core/retry-order.ts',
        find: 'isGap ? retryInOrder : failure',
        replace: 'failure',
      },
    ],
  },
  {
    name: 'sequence/resume-behind-refusal',
    rule: 'reject-sequence-gaps',
    breaks: 'A batch overtakes one that was refused while its topic did not exist.',
    patches: [
      {
        file: 'broker/api/produce/core/retry-order.ts',
        find: '|| isUnknownTopicOrPartition(failure)',
        replace: '',
      },
    ],
  },
  {
    name: 'sequence/resume-at-first-attempt',
    rule: 'reject-sequence-gaps',
    breaks: 'A batch overtakes one that another broker refused.',
    patches: [
      {
        file: 'broker/api/produce/core/retry-order.ts',
        find: 'mayOvertake && seen !== sequence',
        replace: 'false',
      },
    ],
  },
  {
    name: 'sequence/acknowledge-aborted-duplicate',
    rule: 'remember-five-batches',
    breaks: 'New records are acknowledged as the retry of an aborted batch.',
    patches: [
      {
        file: 'broker/storage/core/producer-state.ts',
        find: "outcome === 'abort' && open !== undefined",
        replace: 'false',
      },
    ],
  },
];
