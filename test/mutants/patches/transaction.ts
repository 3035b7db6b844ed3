import type { Mutant } from '../patch.ts';

export const transactionMutants: readonly Mutant[] = [
  {
    name: 'transaction/accept-late-end',
    rule: 'S27',
    breaks: "A delayed EndTxn ends the producer's next transaction (KAFKA-17754).",
    patches: [
      {
        file: 'broker/coordinator/transaction/core/connection-fence.ts',
        find: 'return connectedMs === newestMs',
        replace: 'return true',
      },
    ],
  },
  {
    name: 'transaction/read-open-transaction',
    rule: 'S28',
    breaks: 'A committed read continues up to the high watermark.',
    patches: [
      {
        file: 'broker/replication/core/reading.ts',
        find: 'request.lastStableOffset ?? Infinity',
        replace: 'Infinity',
      },
    ],
  },
  {
    name: 'transaction/compact-by-aborted-keys',
    rule: 'S28',
    breaks: 'Compaction lets an aborted record supersede a committed one.',
    patches: [
      {
        file: 'broker/storage/cleaner/offset-map-builder.ts',
        find: 'dirty.aborted.find(batch.header) === undefined',
        replace: 'true',
      },
    ],
  },
  {
    name: 'transaction/stable-before-replicated',
    rule: 'S29',
    breaks: 'The LSO passes a transaction whose marker is above the high watermark.',
    patches: [
      {
        file: 'broker/storage/core/transaction-index.ts',
        find: 'ended?.firstOffset ?? Infinity',
        replace: 'Infinity',
      },
    ],
  },
  {
    name: 'transaction/forget-aborts-at-checkpoint',
    rule: 'S28',
    breaks: 'A producer snapshot is saved without the aborts below it.',
    patches: [
      {
        file: 'broker/storage/log-store.ts',
        find: 'snapshot.transactions?.unsavedAborts ?? []',
        replace: '[]',
      },
    ],
  },
  {
    name: 'transaction/drop-committed-offsets',
    rule: 'S30',
    breaks: 'A transaction commits its output without its offsets.',
    patches: [
      {
        file: 'broker/coordinator/group/core/pending-offsets.ts',
        find: 'if (!isCommit)',
        replace: 'if (true)',
      },
    ],
  },
  {
    name: 'transaction/never-time-out',
    rule: 'L11',
    breaks: 'The transaction of a crashed producer stays open.',
    patches: [
      {
        file: 'broker/coordinator/transaction/transaction-coordinator.ts',
        find: 'clock.now() < atMs',
        replace: 'true',
      },
    ],
  },
];
