/** Mutants of queue delivery. */
import type { Mutant } from '../patch.ts';

const file = 'broker/queue/core/share-partition.ts';

export const queueMutants: readonly Mutant[] = [
  {
    name: 'queue/forget-acknowledgement',
    rule: 'finished-jobs-never-return',
    breaks: 'A leader confirms an acknowledgement without storing it.',
    patches: [
      {
        file,
        find: 'row.status = Status.finished; this.#markChanged(row.offset);',
        replace: 'row.status = Status.finished;',
      },
    ],
  },
  {
    name: 'queue/store-acquired-as-finished',
    rule: 'no-job-is-skipped',
    breaks: 'The stored state omits acquired records, so a failover loses them.',
    patches: [
      {
        file,
        find: 'const { status } = row;',
        replace: 'const { status } = row; if (status === Status.acquired) continue;',
      },
    ],
  },
  {
    name: 'queue-controls/ignore-pause',
    rule: 'paused-queue-delivers-nothing',
    breaks: 'A paused queue delivers records.',
    patches: [
      { file, find: 'if (this.#policy.paused) return 0;', replace: '' },
      { file, find: 'if (this.#policy.paused) return [];', replace: '' },
    ],
  },
  {
    name: 'queue-controls/confirm-pause-early',
    rule: 'paused-queue-delivers-nothing',
    breaks: 'A pause is confirmed before the leaders know of it.',
    patches: [
      {
        file: 'broker/queue/queue-progress.ts',
        find: 'if (revision !== undefined)',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'queue-controls/whole-rate-per-partition',
    rule: 'queue-rate-holds',
    breaks: 'Every partition delivers at the rate of the whole queue.',
    patches: [
      {
        file: 'broker/queue/core/rate-limiter.ts',
        find: 'spacingMs * partitions',
        replace: 'spacingMs',
      },
    ],
  },
  {
    name: 'queue-controls/reuse-turns',
    rule: 'queue-rate-holds',
    breaks: 'A new leader uses the turns of its predecessor again.',
    patches: [
      {
        file: 'broker/queue/core/rate-limiter.ts',
        find: 'this.#lastUsed = this.#turnAt(nowMs);',
        replace: 'this.#lastUsed = -Infinity;',
      },
    ],
  },
  {
    name: 'queue-controls/cancel-unblocks-key',
    rule: 'cancellation-finishes-job',
    breaks: 'Cancelling a blocked record lets the next of its key overtake.',
    patches: [{ file, find: 'if (row.status === Status.blocked) this.#unlink(row);', replace: '' }],
  },
  {
    name: 'queue-controls/confirm-cancel-early',
    rule: 'cancellation-finishes-job',
    breaks: 'A cancellation is confirmed before it is stored.',
    patches: [
      {
        file: 'broker/queue/share-jobs.ts',
        find: 'await leader.commit(); if (outcome',
        replace: 'if (outcome',
      },
    ],
  },
  {
    name: 'queue-controls/redrive-every-queue',
    rule: 'redrive-at-most-once',
    breaks: "A queue runs the copy of another queue's dead letter.",
    patches: [
      {
        file: 'broker/queue/record-source.ts',
        find: 'return isCopy &&',
        replace: 'return false &&',
      },
    ],
  },
  {
    name: 'queue-controls/forget-single-retry',
    rule: 'redrive-at-most-once',
    breaks: 'A redrive copies a dead job that was retried on its own.',
    patches: [
      {
        file: 'client/admin/queues/redrive.ts',
        find: 'metadata: settled.metadata',
        replace: "metadata: ''",
      },
    ],
  },
  {
    name: 'queue-controls/expire-redrive-offsets',
    rule: 'redrive-at-most-once',
    breaks: 'The record of settled dead letters expires like idle offsets.',
    patches: [
      {
        file: 'proto/model/coordination/delivery.ts',
        find: 'group.endsWith(redriveGroupSuffix)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'queue-settings/keep-session',
    rule: 'settings-apply-to-waiting-jobs',
    breaks: 'A leader carries on with the rows that it scanned under the old settings.',
    patches: [
      {
        file: 'broker/queue/share-leader.ts',
        find: 'isSameRules(queue.settings, this.#queue.settings)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'queue-settings/keep-key-hashes',
    rule: 'settings-apply-to-waiting-jobs',
    breaks: 'Key order does not apply to the records that were already scanned.',
    patches: [
      {
        file: 'broker/queue/core/scan-rules.ts',
        find: 'revised.keyHash = record.keyHash;',
        replace: '',
      },
    ],
  },
  {
    name: 'queue-settings/keep-due-times',
    rule: 'settings-apply-to-waiting-jobs',
    breaks: 'Delays do not apply to the records that were already scanned.',
    patches: [
      {
        file: 'broker/queue/core/scan-rules.ts',
        find: 'return Math.max(storedMs, headerMs);',
        replace: 'return storedMs;',
      },
    ],
  },
  {
    name: 'queue-settings/retry-overtakes',
    rule: 'settings-apply-to-waiting-jobs',
    breaks: 'A job that was running when key order was turned on is retried out of turn.',
    patches: [
      {
        file,
        find: 'if (this.#overtaking.delete(row.offset)) { row.timeMs',
        replace: 'if (false) { row.timeMs',
      },
    ],
  },
  {
    name: 'queue-settings/overtaker-unblocks-key',
    rule: 'settings-apply-to-waiting-jobs',
    breaks: 'Finishing a job that ran out of turn lets the next of its key overtake.',
    patches: [
      { file, find: 'if (this.#overtaking.delete(row.offset)) this.#unlink(row);', replace: '' },
    ],
  },
  {
    name: 'queue-settings/forget-overtaker',
    rule: 'settings-apply-to-waiting-jobs',
    breaks: 'A new leader takes a job that runs out of turn away from its worker.',
    patches: [
      { file, find: 'this.#overtaking.has(row.offset) || undefined', replace: 'undefined' },
    ],
  },
  {
    name: 'queue-settings/retry-early',
    rule: 'settings-apply-to-waiting-jobs',
    breaks: 'A job that was running when delays were turned on is retried before its time.',
    patches: [
      {
        file,
        find: 'Math.max(wantedMs, this.#missedDueMs.get(row.offset) ?? 0)',
        replace: 'wantedMs',
      },
    ],
  },
  {
    name: 'queue-settings/deliver-open-transaction',
    rule: 'settings-apply-to-waiting-jobs',
    breaks:
      'A job that was scanned before the change to read_committed does not wait for its transaction.',
    patches: [{ file, find: '&& at < this.#readableEnd', replace: '' }],
  },
  {
    name: 'queue-settings/add-partitions',
    rule: 'settings-apply-to-waiting-jobs',
    breaks: 'A topic gets partitions while a queue with key order has jobs in it.',
    patches: [
      {
        file: 'broker/api/queue/added-partitions.ts',
        find: 'if (unfinished === undefined) continue;',
        replace: 'continue;',
      },
    ],
  },
  {
    name: 'lost-state/ignore-unclean-election',
    rule: 'lost-progress-skips-no-job',
    breaks: 'After an unclean election in __queues, a queue starts as a new one.',
    patches: [
      {
        file: 'broker/queue/core/lost-progress.ts',
        find: '...queues().map(markLoss),',
        replace: '',
      },
    ],
  },
  {
    name: 'lost-state/repair-as-new',
    rule: 'lost-progress-skips-no-job',
    breaks: 'A queue whose whole progress a repair has skipped starts as a new one.',
    patches: [
      { file: 'broker/queue/queue-salvage.ts', find: '...queues.map(markLoss),', replace: '' },
    ],
  },
  {
    name: 'lost-state/trust-stale-block',
    rule: 'lost-progress-skips-no-job',
    breaks: 'A repair keeps a block that a lost record may have replaced.',
    patches: [
      {
        file: 'broker/queue/core/lost-progress.ts',
        find: 'if (startOffset === scanOffset) return true;',
        replace: 'return true;',
      },
    ],
  },
  {
    name: 'lost-state/skip-while-replica-down',
    rule: 'skip-only-lost-state',
    breaks: 'A repair discards records that a stopped replica still has.',
    patches: [
      {
        file: 'broker/coordinator/runtime/core/skipping.ts',
        find: 'for (const range of ranges) {',
        replace: 'for (const range of ranges.slice(0, 0)) {',
      },
    ],
  },
  {
    name: 'queue/ignore-key-order',
    rule: 'jobs-on-time-and-in-order',
    breaks: 'A record does not wait for the previous one of its key.',
    patches: [{ file, find: 'if (previous === undefined) return', replace: 'return' }],
  },
  {
    name: 'queue/skip-delay-behind-key',
    rule: 'jobs-on-time-and-in-order',
    breaks: 'A record that has waited for its key is delivered before its due time.',
    patches: [
      { file, find: 'this.#schedule(next, next.timeMs)', replace: 'this.#schedule(next, 0)' },
    ],
  },
  {
    name: 'queue/expire-all-locks',
    rule: 'jobs-on-time-and-in-order',
    breaks: 'The expiry of one lock ends all others too.',
    patches: [{ file, find: 'if (row.timeMs > nowMs)', replace: 'if (false)' }],
  },
  {
    name: 'queue/reclaim-not-stored',
    rule: 'store-deliveries-first',
    breaks: 'A delivery is made before its holder is stored.',
    patches: [
      {
        file,
        find: 'isUnclaimed: false }); this.#markChanged(row.offset);',
        replace: 'isUnclaimed: false });',
      },
    ],
  },
  {
    name: 'queue/reclaim-without-grace',
    rule: 'store-deliveries-first',
    breaks: 'A new leader frees held records at once.',
    patches: [{ file, find: 'Math.min(this.#policy.lockMs, reclaimGraceMs)', replace: '0' }],
  },
  {
    name: 'queue/reclaim-too-late',
    rule: 'store-deliveries-first',
    breaks: 'A worker with a long lock renews it only after the grace period.',
    patches: [
      { file: 'client/queue/acquisition.ts', find: 'reclaimGraceMs / 5', replace: 'Infinity' },
    ],
  },
  {
    name: 'queue/reclaim-by-anyone',
    rule: 'only-holder-reclaims',
    breaks: 'Any worker that knows the number of a delivery can reclaim it.',
    patches: [
      {
        file,
        find: 'row.holder === worker?.id',
        replace: '(row.holder === worker?.id || this.#holders.deliveryOf(row)?.isUnclaimed)',
      },
    ],
  },
  {
    name: 'queue/reclaim-any-delivery',
    rule: 'only-holder-reclaims',
    breaks: "An acknowledgement applies to another of the worker's deliveries.",
    patches: [{ file, find: 'return delivery === latest?.number;', replace: 'return true;' }],
  },
  {
    name: 'queue/reclaim-undoes-all-deliveries',
    rule: 'only-holder-reclaims',
    breaks: 'One lost response frees the records that the worker is running.',
    patches: [{ file, find: 'numbers.includes(number)', replace: 'true' }],
  },
  {
    name: 'queue/attempt-of-unclaimed-job',
    rule: 'undone-delivery-uses-no-attempt',
    breaks: 'A record that may never have been delivered loses its attempt.',
    patches: [
      {
        file,
        find: 'if (this.#holders.deliveryOf(row)?.isUnclaimed) return this.#takeBack(row);',
        replace: '',
      },
    ],
  },
  {
    name: 'queue/attempt-of-lost-delivery',
    rule: 'undone-delivery-uses-no-attempt',
    breaks: 'A record whose response was lost waits for its lock, and loses its attempt.',
    patches: [
      {
        file: 'broker/api/queue/delivery-api.ts',
        find: 'share.undoDeliveries(memberId, deliveries)',
        replace: 'share',
      },
    ],
  },
  {
    name: 'queue/crowd-out-lost-delivery',
    rule: 'lost-deliveries-are-reported',
    breaks: 'Refused requests make a worker forget the one that had records.',
    patches: [
      {
        file: 'client/queue/core/lost-deliveries.ts',
        find: 'toSpliced(refused, 1)',
        replace: 'slice(0, -1)',
      },
    ],
  },
  {
    name: 'queue/confirm-undo-early',
    rule: 'lost-deliveries-are-reported',
    breaks: 'A leader that has not loaded its state lets a worker forget a lost delivery.',
    patches: [
      {
        file: 'broker/api/queue/delivery-api.ts',
        find: 'await confirmUndo(received)',
        replace: 'received',
      },
    ],
  },
  {
    name: 'queue/attempt-of-bystander',
    rule: 'crashes-narrow-down-suspects',
    breaks: 'Every suspect of a group is charged for the crash.',
    patches: [{ file, find: 'if (group?.wasShared)', replace: 'if (false)' }],
  },
  {
    name: 'queue/attempt-without-narrowing',
    rule: 'crashes-narrow-down-suspects',
    breaks: 'A crash does not shrink the group, so a record kills workers for ever.',
    patches: [
      {
        file: 'broker/queue/core/suspect-group.ts',
        find: 'halfOf(this.#peakSize)',
        replace: 'this.#peakSize',
      },
    ],
  },
  {
    name: 'queue/start-returned-job',
    rule: 'workers-return-waiting-jobs',
    breaks: 'A worker gives a job back, and starts it all the same.',
    patches: [
      {
        file: 'client/queue/acquisition.ts',
        find: 'this.lose(notHeldError(this.received, reason));',
        replace: "if (type !== 'return') this.lose(notHeldError(this.received, reason));",
      },
    ],
  },
  {
    name: 'queue-prefetch/never-give-back',
    rule: 'workers-return-waiting-jobs',
    breaks: 'A busy worker keeps its prefetched jobs.',
    patches: [
      { file: 'client/queue/held-records.ts', find: 'this.#giveBackIfDue(nowMs);', replace: '' },
    ],
  },
  {
    name: 'queue-prefetch/report-loss-when-free',
    rule: 'workers-return-waiting-jobs',
    breaks: 'Prefetched jobs whose response was lost wait until their worker is free.',
    patches: [
      {
        file: 'client/queue/receiver.ts',
        find: 'plan.set(leader, { needed: 0, prefetch: 1 });',
        replace: ';',
      },
    ],
  },
  {
    name: 'queue-prefetch/charge-unstarted',
    rule: 'prefetch-uses-no-attempts',
    breaks: 'A crash uses an attempt of the jobs that never started.',
    patches: [{ file, find: 'offsets.length >= needed)', replace: 'false)' }],
  },
  {
    name: 'queue-prefetch/renew-as-running',
    rule: 'prefetch-uses-no-attempts',
    breaks: 'A renewal makes a job count as started.',
    patches: [
      {
        file: 'client/queue/acquisition.ts',
        find: 'isStarted ? undefined : true',
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'queue-prefetch/never-suspect',
    rule: 'prefetch-uses-no-attempts',
    breaks: 'A prefetched job is never suspected, so it kills workers for ever.',
    patches: [
      {
        file,
        find: 'const group = this.#holders.of(row)?.suspects.get(row.offset)?.group;',
        replace:
          'if (this.#holders.deliveryOf(row)?.isPrefetched) return this.#takeBack(row); const group = this.#holders.of(row)?.suspects.get(row.offset)?.group;',
      },
    ],
  },
  {
    name: 'queue-prefetch/blame-other-partition',
    rule: 'prefetch-uses-no-attempts',
    breaks: 'A job loses its last attempt to a prefetched one from another partition.',
    patches: [{ file, find: 'isUnreported ||', replace: '' }],
  },
  {
    name: 'queue-prefetch/forget-blocking',
    rule: 'workers-return-waiting-jobs',
    breaks: 'A worker whose handlers block the event loop keeps prefetched jobs every time.',
    patches: [{ file: 'client/queue/core/prefetch.ts', find: 'ms < minBlockMs', replace: 'true' }],
  },
  {
    name: 'queue-prefetch/starve-suspects',
    rule: 'prefetch-uses-no-attempts',
    breaks: 'A worker goes on prefetching, so it never has a free handler for a suspect.',
    patches: [
      { file: 'client/queue/core/prefetch.ts', find: 'advice?.hasSuspects', replace: 'false' },
    ],
  },
  {
    name: 'queue-prefetch/write-overtakes',
    rule: 'share-writes-stay-in-order',
    breaks: 'The coordinator applies a state write before the previous one, which is then lost.',
    patches: [
      {
        file: 'broker/queue/core/share-store.ts',
        find: 'if (sequence > head.sequence + 1) throw fenced();',
        replace: '',
      },
    ],
  },
  {
    name: 'queue/never-expire-locks',
    rule: 'queues-finish-every-job',
    breaks: 'A record stays with a worker that has vanished.',
    patches: [{ file, find: 'this.#time.nowMs + lockMs', replace: 'Infinity' }],
  },
];
