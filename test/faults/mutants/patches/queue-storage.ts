/** Mutants of the way in which queues meet retention, compaction and tiered storage. */
import type { Mutant } from '../patch.ts';

export const queueStorageMutants: readonly Mutant[] = [
  {
    name: 'queue-storage/expire-on-followers',
    rule: 'retention-waits-for-queues',
    breaks: 'Only the leader keeps unfinished jobs.',
    patches: [
      {
        file: 'broker/replication/replica-retention.ts',
        find: 'deletableEnd, this.queueHold()',
        replace: "deletableEnd, state.role.kind === 'leader' ? this.queueHold() : undefined",
      },
    ],
  },
  {
    name: 'queue-storage/expire-in-bucket',
    rule: 'retention-waits-for-queues',
    breaks: 'Retention in the bucket ignores queues.',
    patches: [
      {
        file: 'broker/tiering/core/tiering-policy.ts',
        find: 'extensionFor(hold, endOffset)',
        replace: '0',
      },
    ],
  },
  {
    name: 'queue-storage/expire-scanned-jobs',
    rule: 'retention-waits-for-queues',
    breaks: 'Retention waits only until a queue has scanned a job.',
    patches: [
      {
        file: 'broker/queue/queue-holds.ts',
        find: 'position.startOffset',
        replace: 'position.scanOffset',
      },
    ],
  },
  {
    name: 'queue-storage/unknown-is-finished',
    rule: 'retention-waits-for-queues',
    breaks: 'A queue whose coordinator does not respond holds nothing.',
    patches: [
      {
        file: 'broker/queue/queue-holds.ts',
        find: 'starts.get(key) ?? 0',
        replace: 'starts.get(key) ?? Infinity',
      },
    ],
  },
  {
    name: 'queue-storage/follow-fastest-queue',
    rule: 'retention-waits-for-queues',
    breaks: 'A job expires once any queue has finished it.',
    patches: [
      {
        file: 'broker/queue/queue-holds.ts',
        find: 'Math.min(...starts)',
        replace: 'Math.max(...starts)',
      },
    ],
  },
  {
    name: 'queue-storage/compact-unfinished',
    rule: 'retention-waits-for-queues',
    breaks: 'Compaction ignores queues.',
    patches: [
      {
        file: 'broker/storage/core/compaction-policy.ts',
        find: 'extensionFor(input.hold, segment.endOffset)',
        replace: '0',
      },
    ],
  },
  {
    name: 'queue-storage/accept-any-delay',
    rule: 'refuse-jobs-due-after-retention',
    breaks: 'A job is accepted although it expires before it is due.',
    patches: [
      {
        file: 'broker/api/produce/batch-validator.ts',
        find: 'checkDelay(inspection, settings, nowMs) ??',
        replace: '',
      },
    ],
  },
  {
    name: 'queue-storage/skip-recreated-topic',
    rule: 'no-job-is-skipped',
    breaks: 'A queue starts at the end of a recreated topic.',
    patches: [
      {
        file: 'broker/queue/core/share-store.ts',
        find: "isRecreated ? 'earliest' : settings.from",
        replace: 'settings.from',
      },
    ],
  },
  {
    name: 'queue-storage/discard-unreadable',
    rule: 'no-job-is-skipped',
    breaks: 'A job that the bucket fails to supply counts as compacted.',
    patches: [
      {
        file: 'broker/queue/record-source.ts',
        find: 'skipBelow = this.readableFrom;',
        replace: 'missing.push(at);',
      },
    ],
  },
  {
    name: 'queue-storage/never-strand',
    rule: 'queues-finish-every-job',
    breaks: 'Unreadable jobs stay ahead of local ones.',
    patches: [
      {
        file: 'broker/queue/share-leader.ts',
        find: 'share.setReadable(this.source.readableFrom, this.#endOffset);',
        replace: '',
      },
    ],
  },
  {
    name: 'queue-storage/load-needs-bucket',
    rule: 'queues-finish-every-job',
    breaks: 'A new leader looks up the start of the log even if the queue has a position.',
    patches: [
      {
        file: 'broker/queue/share-leader.ts',
        find: 'if (stored !== undefined) return stored;',
        replace: '',
      },
    ],
  },
];
