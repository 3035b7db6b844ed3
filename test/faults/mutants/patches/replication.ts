/** Mutants of partition replication: leaders, followers, the ISR and the high watermark. */
import { type Mutant, withoutAssertions } from '../patch.ts';

export const replicationMutants: readonly Mutant[] = [
  {
    name: 'replication/keep-role-during-election',
    rule: 'elections-compare-logs',
    breaks: 'A replica keeps working under the old epoch after its election report.',
    patches: [
      withoutAssertions('broker/replication/core/follower.ts'),
      {
        file: 'broker/replication/core/roles.ts',
        find: "leaveRole(state, effects); state.role = { kind: 'electing', epoch, electionReportLimit: limit };",
        replace: '',
      },
      {
        file: 'broker/replication/core/follower.ts',
        find: 'if (state.metadata?.leaderEpoch !== role.epoch) return;',
        replace: '',
      },
    ],
  },
  {
    name: 'replication/report-flush-during-election',
    rule: 'elections-compare-logs',
    breaks: 'A follower reports a flush to the old leader after its election report.',
    patches: [
      withoutAssertions('broker/replication/core/follower.ts'),
      {
        file: 'broker/replication/core/roles.ts',
        find: "leaveRole(state, effects); state.role = { kind: 'electing', epoch, electionReportLimit: limit };",
        replace: "if (state.role.kind !== 'follower') { $& }",
      },
    ],
  },
  {
    name: 'replication/report-last-record-epoch',
    rule: 'elections-compare-logs',
    breaks: 'An election report carries the epoch of the last record, not the verified epoch.',
    patches: [
      {
        file: 'broker/replication/core/roles.ts',
        find: 'brokerEpoch: state.brokerEpoch, verifiedEpoch: state.verifiedEpoch',
        replace: `brokerEpoch: state.brokerEpoch, verifiedEpoch:
          state.log.epochs.findLast((entry) => entry.startOffset < state.log.storedEnd)?.epoch
          ?? state.verifiedEpoch`,
      },
    ],
  },
  {
    name: 'replication/verify-epoch-early',
    rule: 'elections-compare-logs',
    breaks: 'A replica verifies an epoch before it has stored up to the epoch start.',
    patches: [
      {
        file: 'broker/replication/core/verified-epoch.ts',
        find: 'if (state.log.storedEnd < epochStart) return;',
        replace: '',
      },
    ],
  },
  {
    name: 'replication/count-unverified-replicas',
    rule: 'elections-compare-logs',
    breaks: 'Replicas count towards acknowledgements before they have verified the epoch.',
    patches: [
      {
        file: 'broker/replication/core/follower.ts',
        find: 'isVerified ? log.storedEnd : undefined',
        replace: 'log.storedEnd',
      },
      {
        file: 'broker/replication/core/progress.ts',
        find: 'if (storedEnd < role.epochStart) return;',
        replace: '',
      },
      {
        file: 'broker/replication/core/watermark.ts',
        find: 'isVerified ? state.log.storedEnd : undefined',
        replace: 'state.log.storedEnd',
      },
    ],
  },
  {
    name: 'replication/shrink-semi-sync-set-early',
    rule: 'elections-compare-logs',
    breaks: 'The semi-sync set shrinks before enough remaining members hold the records.',
    patches: [
      {
        file: 'broker/replication/core/semi-sync.ts',
        find: 'countIsrHolders(state, leader, leader.semiSync.acknowledgedEnd) >= needed',
        replace: 'true',
      },
    ],
  },
  {
    name: 'replication/ack-without-semi-sync-set',
    rule: 'elections-compare-logs',
    breaks: 'Semi-sync writes are acknowledged without a committed semi-sync set.',
    patches: [
      withoutAssertions('broker/replication/core/waiters.ts'),
      {
        file: 'broker/replication/core/semi-sync.ts',
        find: "isRequested ? 'open' : undefined",
        replace: 'undefined',
      },
      {
        file: 'broker/replication/core/semi-sync.ts',
        find: 'if (!committed.semiSyncMembers.includes(node)) return undefined;',
        replace: '',
      },
    ],
  },
  {
    name: 'replication/count-proposed-isr-member',
    rule: 'elections-compare-logs',
    breaks: 'Semi-sync acknowledgements count a replica that is only proposed for the ISR.',
    patches: [
      withoutAssertions('broker/replication/core/waiters.ts'),
      {
        file: 'broker/replication/core/semi-sync.ts',
        find: 'const candidate of committed.isr',
        replace: 'const candidate of pending?.maximalIsr ?? committed.isr',
      },
      {
        file: 'broker/replication/core/semi-sync.ts',
        find: 'leader.committed.isr) { const stored = memberEnd(',
        replace: 'leader.pending?.maximalIsr ?? $&',
      },
      {
        file: 'broker/replication/core/semi-sync.ts',
        find: 'if (!committed.semiSyncMembers.includes(node)) return undefined;',
        replace: '',
      },
    ],
  },
  {
    name: 'replication/ack-while-closing-semi-sync-set',
    rule: 'elections-compare-logs',
    breaks: 'Semi-sync writes are acknowledged while the set is being closed.',
    patches: [
      withoutAssertions('broker/replication/core/waiters.ts'),
      {
        file: 'broker/replication/core/semi-sync.ts',
        find: 'if (pending?.mayClose === true) return offset(0);',
        replace: '',
      },
    ],
  },
  {
    name: 'replication/propose-without-broker-epochs',
    rule: 'reject-ineligible-members',
    breaks: 'ISR proposals omit broker epochs, so a restarted broker joins on old progress.',
    patches: [
      {
        file: 'broker/replication/core/proposals.ts',
        find: 'if (node === state.self) return state.brokerEpoch;',
        replace: 'return brokerEpoch(0);',
      },
    ],
  },
  {
    name: 'replication/join-without-acked-records',
    rule: 'join-isr-when-caught-up',
    breaks: 'A follower joins the ISR without records that were acknowledged at semi-sync.',
    patches: [
      {
        file: 'broker/replication/core/joining.ts',
        find: 'if (storedEnd < joinsAt) continue;',
        replace: '',
      },
    ],
  },
  {
    name: 'replication/join-below-watermark',
    rule: 'join-isr-when-caught-up',
    breaks: 'A follower joins the ISR below the high watermark.',
    patches: [
      {
        file: 'broker/replication/core/joining.ts',
        find: 'requiredEnd = Math.max(state.highWatermark, leader.epochStart)',
        replace: 'requiredEnd = 0',
      },
    ],
  },
  {
    name: 'replication/ignore-maximal-isr',
    rule: 'watermark-is-lowest-stored-end',
    breaks: 'The high watermark does not wait for proposed ISR members.',
    patches: [
      {
        file: 'broker/replication/core/watermark.ts',
        find: 'pending?.maximalIsr ?? committed.isr',
        replace: 'committed.isr',
      },
    ],
  },
  {
    name: 'replication/advance-watermark-below-min-isr',
    rule: 'watermark-needs-min-isr',
    breaks: 'The high watermark advances below min ISR.',
    patches: [
      withoutAssertions('broker/replication/core/invariants.ts'),
      {
        file: 'broker/replication/core/watermark.ts',
        find: 'if (isBelowMinIsr(state, leader)) return;',
        replace: '',
      },
    ],
  },
  {
    name: 'replication/lower-watermark',
    rule: 'watermark-never-decreases',
    breaks: 'The high watermark decreases within an epoch.',
    patches: [
      withoutAssertions('broker/replication/core/invariants.ts'),
      {
        file: 'broker/replication/core/watermark.ts',
        find: 'reached <= state.highWatermark',
        replace: 'reached === state.highWatermark',
      },
    ],
  },
  {
    name: 'replication/count-stale-stream',
    rule: 'only-current-progress-counts',
    breaks: 'The leader counts reports from an earlier stream or incarnation.',
    patches: [
      {
        file: 'broker/replication/core/progress.ts',
        find: '|| !isCurrentStream(progress, reported)',
        replace: '',
      },
    ],
  },
  {
    name: 'replication/ignore-divergence',
    rule: 'find-divergence-by-epoch',
    breaks: 'Replication starts although the follower log has diverged.',
    patches: [
      {
        file: 'broker/replication/core/progress.ts',
        find: "agreement.kind === 'diverged'",
        replace: 'false',
      },
    ],
  },
  {
    name: 'replication/accept-reassigned-follower',
    rule: 'add-before-removing',
    breaks: 'A follower joins the ISR with a log that it is about to delete.',
    patches: [
      {
        file: 'broker/replication/core/progress.ts',
        find: 'mayDeleteItsLog(role, opened)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'replication/lead-while-truncating',
    rule: 'truncation-is-crash-safe',
    breaks: 'A new leader replicates records that it is still truncating.',
    patches: [
      withoutAssertions('broker/replication/core/invariants.ts'),
      {
        file: 'broker/replication/core/roles.ts',
        find: '!state.log.isTruncating',
        replace: 'true',
      },
    ],
  },
  {
    name: 'replication/resume-epoch-after-restart',
    rule: 'truncate-by-epoch',
    breaks: 'A restarted leader resumes its old epoch.',
    patches: [
      withoutAssertions('broker/replication/core/leader.ts'),
      {
        file: 'broker/replication/core/roles.ts',
        find: 'epoch > state.forfeitedEpoch',
        replace: 'true',
      },
    ],
  },
  {
    name: 'replication/abandon-requests-on-step-down',
    rule: 'step-down-fails-writes',
    breaks: 'Pending produce requests get no response when the leader steps down.',
    patches: [
      {
        file: 'broker/replication/core/leader.ts',
        find: "failAll(leader, 'LEADERSHIP_LOST', effects);",
        replace: '',
      },
    ],
  },
  {
    name: 'replication/ack-duplicate-immediately',
    rule: 'remember-five-batches',
    breaks: 'A duplicate batch is acknowledged before it meets its acks level.',
    patches: [
      {
        file: 'broker/replication/core/produce.ts',
        find: 'awaitAcks(state, leader, produce, range, effects);',
        replace:
          'return acknowledge(state, { token, ...range, isDuplicate: true }, false, effects);',
      },
    ],
  },
  {
    name: 'replication/reject-before-deduplicating',
    rule: 'idempotent-producers',
    breaks: 'A duplicate batch is rejected as not written.',
    patches: [
      {
        file: 'broker/replication/core/produce.ts',
        find: "if (verdict.kind === 'duplicate')",
        replace: "if (verdict.kind === 'duplicate' && !checkProduce(state, role, produce))",
      },
    ],
  },
  {
    name: 'replication/append-below-min-isr',
    rule: 'reject-below-min-isr',
    breaks: 'An acks=all batch is appended below min ISR.',
    patches: [
      {
        file: 'broker/replication/core/produce.ts',
        find: "if (acks === 'all' && isBelowMinIsr(state, leader)) return 'NOT_ENOUGH_REPLICAS';",
        replace: '',
      },
      {
        file: 'broker/replication/core/produce.ts',
        find: "isBelowMinIsr(state, leader)) return 'NOT_ENOUGH_REPLICAS_AFTER_APPEND';",
        replace: 'false);',
      },
    ],
  },
  {
    name: 'replication/keep-waiting-below-min-isr',
    rule: 'reject-below-min-isr',
    breaks: 'Pending acks=all requests do not fail when the ISR shrinks below min ISR.',
    patches: [
      {
        file: 'broker/replication/core/leader.ts',
        find: "failQueue(leader.waiting.all, 'NOT_ENOUGH_REPLICAS_AFTER_APPEND', effects);",
        replace: '',
      },
    ],
  },
  {
    name: 'replication/skip-epoch-history',
    rule: 'epoch-before-append',
    breaks: 'Records are appended under an epoch that is missing from the epoch history.',
    patches: [
      {
        file: 'broker/replication/core/produce.ts',
        find: 'lastEpoch(log) !== leader.epoch',
        replace: 'false',
      },
    ],
  },
  {
    name: 'replication/truncate-below-watermark',
    rule: 'never-truncate-committed',
    breaks: 'A follower truncates below its high watermark instead of halting.',
    patches: [
      withoutAssertions('broker/replication/core/follower.ts'),
      {
        file: 'broker/replication/core/follower.ts',
        find: 'point < highWatermark && !mayHaveMissedLoss(state, role)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'replication/apply-stale-metadata',
    rule: 'ignore-older-partition-epochs',
    breaks: 'Metadata and controller responses with an older partition epoch are applied.',
    patches: [
      {
        file: 'broker/replication/core/leader.ts',
        find: 'response.partitionEpoch <= committed.partitionEpoch',
        replace: 'false',
      },
      {
        file: 'broker/replication/core/roles.ts',
        find: 'metadata.partitionEpoch < before.partitionEpoch',
        replace: 'false',
      },
    ],
  },
  {
    name: 'replication/count-leader-stall-as-lag',
    rule: 'measuring-lag',
    breaks: 'A stall of the leader counts as follower lag.',
    patches: [
      {
        file: 'broker/replication/core/leader.ts',
        find: 'leader.nowMs = timer.nowMs; leader.servedMs += timer.ableToServeMs;',
        replace: 'leader.servedMs += timer.nowMs - leader.nowMs; leader.nowMs = timer.nowMs;',
      },
    ],
  },
  {
    name: 'replication/keep-disconnected-follower',
    rule: 'measuring-lag',
    breaks: 'A follower without a replication stream stays in the ISR.',
    patches: [
      {
        file: 'broker/replication/core/lag.ts',
        find: "if (progress.phase === 'closed') continue;",
        replace: '',
      },
      {
        file: 'broker/replication/core/lag.ts',
        find: "progress.phase !== 'closed' && (progress.storedEnd ?? -1) >= state.log.logEndOffset) return 0;",
        replace: '(progress.storedEnd ?? -1) >= state.log.logEndOffset) return 0;',
      },
    ],
  },
  {
    name: 'replication/ack-without-lease',
    rule: 'check-lease-after-stall',
    breaks: 'Writes at acks=leader and acks=none succeed without the broker lease.',
    patches: [
      {
        file: 'broker/replication/core/leader.ts',
        find: "failQueue(state.role.waiting.leader, 'LEASE_LOST', effects);",
        replace: '',
      },
      { file: 'broker/replication/core/produce.ts', find: '!isLeaseHeld', replace: 'false' },
    ],
  },
  {
    name: 'replication/yield-without-acked-records',
    rule: 'isolated-leader-yields',
    breaks: 'A leader yields to a replica that lacks acknowledged records.',
    patches: [
      {
        file: 'broker/replication/core/leadership-transfer.ts',
        find: 'Math.max(highWatermark, leader.semiSync.acknowledgedEnd, leader.soloAckEnd)',
        replace: 'highWatermark',
      },
    ],
  },
  {
    name: 'replication/serve-stale-latest-offset',
    rule: 'new-leader-withholds-end',
    breaks: 'A new leader returns a latest offset below one that clients have seen.',
    patches: [
      {
        file: 'broker/replication/core/reading.ts',
        find: 'isStale ? undefined : state.highWatermark',
        replace: 'state.highWatermark',
      },
    ],
  },
  {
    name: 'replication/read-above-watermark',
    rule: 'election-commits-nothing',
    breaks: 'Consumers read up to the log end offset.',
    patches: [
      {
        file: 'broker/replication/core/reading.ts',
        find: 'offset(Math.min(highWatermark, request.lastStableOffset ?? Infinity))',
        replace: 'log.logEndOffset',
      },
    ],
  },
  {
    name: 'replication/ignore-truncated-position',
    rule: 'positions-have-epochs',
    breaks: 'A consumer continues from a position that was truncated.',
    patches: [
      {
        file: 'broker/replication/core/reading.ts',
        find: "if (lost !== undefined) return { kind: 'position-lost', divergedAt: lost };",
        replace: '',
      },
    ],
  },
  {
    name: 'replication/ignore-session-token',
    rule: 'follower-reads',
    breaks: 'A replica serves a read although it is behind the session token.',
    patches: [
      {
        file: 'broker/replication/core/reading.ts',
        find: 'request.token.offset > highWatermark',
        replace: 'false',
      },
    ],
  },
  {
    name: 'replication/skip-linearizable-wait',
    rule: 'broker-leases',
    breaks: 'A linearizable read misses writes acknowledged above the high watermark.',
    patches: [
      {
        file: 'broker/api/fetch/leadership-prover.ts',
        find: 'leadership.epoch === request.leaderEpoch ? request.logEnd : leadership.epochStart',
        replace: 'leadership.epochStart',
      },
    ],
  },
  {
    name: 'replication/repair-only-from-isr',
    rule: 'replica-eligibility',
    breaks: 'A corrupt leader that is alone in the ISR never yields to an intact ELR member.',
    patches: [
      {
        file: 'broker/replication/log-maintenance.ts',
        find: 'isr.includes(nodeId) || elr.includes(nodeId)',
        replace: 'isr.includes(nodeId)',
      },
    ],
  },
];
