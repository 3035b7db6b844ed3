import type { Mutant } from '../patch.ts';

export const transactionMutants: readonly Mutant[] = [
  {
    name: 'transaction/accept-late-end',
    rule: 'one-outcome-per-transaction',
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
    rule: 'committed-reads-are-exact',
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
    rule: 'committed-reads-are-exact',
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
    rule: 'stable-offset-matches-log',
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
    rule: 'committed-reads-are-exact',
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
    rule: 'transform-exactly-once',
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
    rule: 'transactions-never-hang',
    breaks: 'The transaction of a crashed producer stays open.',
    patches: [
      {
        file: 'broker/coordinator/transaction/transaction-coordinator.ts',
        find: 'clock.now() < atMs',
        replace: 'true',
      },
    ],
  },
  {
    name: 'transaction/acknowledge-unrecorded-write',
    rule: 'ack-after-participant-commit',
    breaks: 'A write is acknowledged before the coordinator has recorded its partition.',
    patches: [
      {
        file: 'broker/api/produce/batch-appender.ts',
        find: 'this.#ackCheck(candidate)',
        replace: 'Promise.resolve()',
      },
    ],
  },
  {
    name: 'transaction/acknowledge-unrecorded-offsets',
    rule: 'ack-after-participant-commit',
    breaks: 'Offsets are acknowledged before the coordinator has recorded their group.',
    patches: [
      {
        file: 'broker/api/group/group-api.ts',
        find: 'guard.confirm(participant, transaction)',
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'transaction/acknowledge-inherited-write',
    rule: 'ack-after-participant-commit',
    breaks: 'A new leader assumes that the partition of a duplicate was recorded.',
    patches: [
      {
        file: 'broker/coordinator/transaction/participant-guard.ts',
        find: 'isAdmitted && admission.recordedNumber !== undefined',
        replace: '!isAdmitted || admission.recordedNumber !== undefined',
      },
    ],
  },
  {
    name: 'transaction/acknowledge-aborted-write',
    rule: 'ack-after-participant-commit',
    breaks: 'A write is acknowledged although it was aborted while it was unrecorded.',
    patches: [
      {
        file: 'broker/coordinator/transaction/participant-guard.ts',
        find: '!stillHolds(this.#slot(participant, claim), slot, writes)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'transaction/marker-passes-marker',
    rule: 'markers-stay-in-order',
    breaks: 'A marker ends the writes of an earlier transaction.',
    patches: [
      {
        file: 'broker/coordinator/transaction/core/producer-admission.ts',
        find: "? 'ignore' : 'too-early'",
        replace: "? 'ignore' : 'apply'",
      },
    ],
  },
  {
    name: 'transaction/write-passes-marker',
    rule: 'markers-stay-in-order',
    breaks: 'A write joins the unresolved writes of an earlier transaction.',
    patches: [
      {
        file: 'broker/coordinator/transaction/core/producer-admission.ts',
        find: 'openEpoch === producerEpoch &&',
        replace: '',
      },
    ],
  },
  {
    name: 'transaction/forget-earlier-transaction',
    rule: 'markers-stay-in-order',
    breaks: "The next transaction's record drops the markers that are outstanding.",
    patches: [
      {
        file: 'broker/coordinator/transaction/core/transitions.ts',
        find: 'participants, earlier, revision',
        replace: 'participants, revision',
      },
    ],
  },
  {
    name: 'transaction/ignore-unreplicated-marker',
    rule: 'markers-stay-in-order',
    breaks: 'A repeated marker is acknowledged while only the leader has the first copy.',
    patches: [
      {
        file: 'broker/coordinator/transaction/participant-guard.ts',
        find: 'return slot.store.waitUntilReplicated();',
        replace: 'return;',
      },
    ],
  },
  {
    name: 'transaction/overlap-in-one-epoch',
    rule: 'markers-stay-in-order',
    breaks: 'A TV1 transaction opens before the previous one has finished.',
    patches: [
      {
        file: 'broker/coordinator/transaction/core/transitions.ts',
        find: '!isSameProducer(earlier.writer, state.producer) &&',
        replace: '',
      },
    ],
  },
  {
    name: 'transaction/trust-deposed-coordinator',
    rule: 'admit-only-before-markers',
    breaks: "A deposed coordinator admits a write after its successor's marker.",
    patches: [
      {
        file: 'broker/coordinator/transaction/participant-guard.ts',
        find: 'Math.max(coordinator.leaderEpoch, markerEpoch)',
        replace: 'coordinator.leaderEpoch',
      },
    ],
  },
  {
    name: 'transaction/ignore-failed-verification',
    rule: 'transactions-never-hang',
    breaks: 'A write whose verification has failed blocks readers until the next regular sweep.',
    patches: [
      {
        file: 'broker/coordinator/transaction/participant-guard.ts',
        find: 'if (number === undefined) this.#options.onVerificationFailed();',
        replace: '',
      },
    ],
  },
  {
    name: 'transaction/wait-for-inherited-write',
    rule: 'transactions-never-hang',
    breaks: 'A new leader treats an unrecorded write like that of a healthy transaction.',
    patches: [
      {
        file: 'broker/coordinator/transaction/hanging-resolver.ts',
        find: "status !== 'unknown' &&",
        replace: '',
      },
    ],
  },
  {
    name: 'idle-ids/keep-first-state',
    rule: 'idle-ids-keep-state',
    breaks: 'An idle ID returns to the state with which it was created.',
    patches: [
      {
        file: 'broker/coordinator/transaction/transaction-table.ts',
        find: 'packed === undefined || !isUnfinished(state)',
        replace: 'packed === undefined',
      },
    ],
  },
  {
    name: 'idle-ids/forget-connection',
    rule: 'idle-ids-keep-state',
    breaks: "An ID forgets its producer's newest connection when it becomes idle.",
    patches: [
      {
        file: 'broker/coordinator/transaction/transaction-table.ts',
        find: 'previous?.readDoubleBE() ?? Number.NaN',
        replace: 'Number.NaN',
      },
    ],
  },
  {
    name: 'idle-ids/expire-early',
    rule: 'idle-ids-keep-state',
    breaks: 'An idle ID loses the time of its last update.',
    patches: [
      {
        file: 'broker/coordinator/transaction/transaction-table.ts',
        find: 'header.writeDoubleBE(state.updatedAtMs, updatedAt)',
        replace: 'header.writeDoubleBE(0, updatedAt)',
      },
    ],
  },
];
