/**
 * The randomized tests, scenarios and simulators that can kill a mutant. Only their types are
 * imported here: their code is bundled on demand, together with the patched product.
 */

import { deepStrictEqual, ok } from 'node:assert';
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import type * as Lease from '../../broker/cluster/core/random-lease-run.ts';
import type * as Readiness from '../../broker/cluster/core/readiness-cases.ts';
import type * as Group from '../../broker/coordinator/group/core/commit-simulation.ts';
import type * as Failovers from '../../broker/coordinator/group/failover-run.ts';
import type * as Migration from '../../broker/coordinator/group/migration-run.ts';
import type * as TailLoss from '../../broker/replication/exhaustive/tail-loss.ts';
import type * as Leaderless from '../../broker/replication/leader/leaderless-replica.ts';
import type * as Lag from '../../broker/replication/scenarios/random-lag-run.ts';
import type * as Partition from '../../broker/replication/scenarios/random-partition-run.ts';
import type * as Transcript from '../../broker/replication/scenarios/transcript.ts';
import type * as Interrupted from '../../broker/storage/interrupted-recovery.ts';
import type * as Spilling from '../../broker/storage/log/spilling-producers.ts';
import type * as Log from '../../broker/storage/randomized/randomized-log-run.ts';
import type * as VerifiedEnd from '../../broker/storage/verified-end.ts';
import type * as Transform from '../../client/consumer/transform-scenarios.ts';
import type * as Producer from '../../client/producer/core/randomized-producer.ts';
import type * as RaftStore from '../../controller/raft/randomized-store.ts';
import type * as Raft from '../../controller/raft/scenarios/randomized.ts';
import type * as Degradation from '../../controller/state/core/brokers/degradation-rules.ts';
import type * as Repair from '../../controller/state/core/repair/repair-rules.ts';
import type * as History from '../../controller/state/randomized-history.ts';
import type * as Connections from '../../proto/runtime/node/connection-rules.ts';
import type * as BackupSim from '../../sim/backup/simulate.ts';
import type * as ClusterSim from '../../sim/cluster/simulate.ts';
import type * as QuorumSim from '../../sim/quorum/simulate.ts';
import type * as Authority from '../../sim/scenarios/authority.ts';
import type * as Backups from '../../sim/scenarios/backups.ts';
import type * as Offsets from '../../sim/scenarios/committed-offsets.ts';
import type * as DamagedBatches from '../../sim/scenarios/damaged-batches.ts';
import type * as DamagedLeader from '../../sim/scenarios/damaged-leader.ts';
import type * as DamagedQuorum from '../../sim/scenarios/damaged-quorum.ts';
import type * as Degraded from '../../sim/scenarios/degraded-brokers.ts';
import type * as Descriptors from '../../sim/scenarios/descriptors.ts';
import type * as Distant from '../../sim/scenarios/distant-nodes.ts';
import type * as EndedSessions from '../../sim/scenarios/ended-sessions.ts';
import type * as FeatureLevels from '../../sim/scenarios/feature-levels.ts';
import type * as SessionModel from '../../sim/scenarios/fetch-session-model.ts';
import type * as FetchSessions from '../../sim/scenarios/fetch-sessions.ts';
import type * as Forks from '../../sim/scenarios/forks.ts';
import type * as IdleIds from '../../sim/scenarios/idle-transactional-ids.ts';
import type * as Sequences from '../../sim/scenarios/kafka-sequences.ts';
import type * as KnownDamage from '../../sim/scenarios/known-damage.ts';
import type * as Locks from '../../sim/scenarios/lock-contention.ts';
import type * as LostState from '../../sim/scenarios/lost-coordinator-state.ts';
import type * as LostLogs from '../../sim/scenarios/lost-logs.ts';
import type * as Switches from '../../sim/scenarios/mirror-switches.ts';
import type * as Mirrors from '../../sim/scenarios/mirrors.ts';
import type * as Controls from '../../sim/scenarios/queue-controls.ts';
import type * as Prefetch from '../../sim/scenarios/queue-prefetch.ts';
import type * as QueueSettings from '../../sim/scenarios/queue-settings.ts';
import type * as QueueStorage from '../../sim/scenarios/queue-storage.ts';
import type * as Workers from '../../sim/scenarios/queue-workers.ts';
import type * as Queues from '../../sim/scenarios/queue-workload.ts';
import type * as Topic from '../../sim/scenarios/replicated-topic.ts';
import type * as Restored from '../../sim/scenarios/restored-features.ts';
import type * as Schedules from '../../sim/scenarios/schedule-faults.ts';
import type * as SlowCommits from '../../sim/scenarios/slow-commits.ts';
import type * as StateQuotas from '../../sim/scenarios/state-quotas.ts';
import type * as TransactionFailovers from '../../sim/scenarios/transaction-failovers.ts';
import type * as Unreadable from '../../sim/scenarios/unreadable-state.ts';
import type * as VitalRows from '../../sim/scenarios/vital-rows.ts';
import { importMutant } from './mutants.ts';

/** Runs one seed, and throws or rejects on a violation. */
export type SeedRunner = (seed: number) => unknown;

export interface Harness {
  readonly name: string;
  /** The areas whose mutants a search tries in this harness. */
  readonly areas: readonly string[];
  /** Set if the harness has only this many distinct runs. */
  readonly lastSeed?: number;
  /** Loads the harness with the named mutant, or unpatched. */
  load(mutant: string | undefined): Promise<SeedRunner>;
}

const threeReplicas = { replicas: 3, semiSyncReplicas: 2, minInsyncReplicas: 2, steps: 400 };
const realController = { steps: 600, isProduction: true, maxRecords: 30 };

/** In search order, so the expensive simulators come last. */
export const harnesses: readonly Harness[] = [
  partitionHarness('partition', {}),
  partitionHarness('partition-replaced-disks', { replacesDisks: true }),
  partitionHarness('partition-sessions', { hasSessions: true, maxRecords: 20 }),
  partitionHarness('partition-excess-faults', { isOverBudget: true, maxRecords: 20 }),
  partitionHarness('partition-slow-truncation', { truncatesSlowly: true, maxRecords: 20 }),
  partitionHarness('controller', realController),
  partitionHarness('controller-replaced-disks', { ...realController, replacesDisks: true }),
  partitionHarness('controller-isolated-leaders', { ...realController, isolatesLeaders: true }),
  raftHarness('raft', { voters: 5, spares: 0, steps: 200 }),
  raftHarness('raft-voter-changes', { voters: 3, spares: 2, steps: 300 }),
  raftHarness('raft-bare-majorities', { voters: 5, spares: 0, steps: 200, isThin: true }),
  raftHarness('raft-voter-removal', {
    voters: 4,
    spares: 0,
    steps: 150,
    isThin: true,
    removes: true,
  }),
  {
    name: 'raft-store',
    areas: ['raft-store'],
    load: loader<typeof RaftStore>('test/controller/raft/randomized-store.ts', (module, seed) =>
      module.runRandomizedStore(seed),
    ),
  },
  {
    name: 'controller-history',
    areas: ['controller'],
    load: loader<typeof History>('test/controller/state/randomized-history.ts', (module, seed) =>
      module.runRandomizedHistory(seed, { steps: 150 }),
    ),
  },
  {
    name: 'repair-rules',
    areas: ['repair'],
    lastSeed: 1,
    load: loader<typeof Repair>('test/controller/state/core/repair/repair-rules.ts', (module) => {
      for (const check of Object.values(module.repairRules)) check();
    }),
  },
  {
    name: 'follower-lag',
    areas: ['replication'],
    load: loader<typeof Lag>(
      'test/broker/replication/scenarios/random-lag-run.ts',
      (module, seed) => module.runRandomLagTest(seed, { steps: 300 }),
    ),
  },
  {
    name: 'readiness',
    areas: ['readiness'],
    lastSeed: 1,
    load: loader<typeof Readiness>('test/broker/cluster/core/readiness-cases.ts', (module) => {
      for (const check of Object.values(module.readinessCases)) check();
    }),
  },
  {
    name: 'degradation-rules',
    areas: ['degradation'],
    lastSeed: 1,
    load: loader<typeof Degradation>(
      'test/controller/state/core/brokers/degradation-rules.ts',
      (module) => {
        for (const check of Object.values(module.degradationRules)) check();
      },
    ),
  },
  {
    name: 'leaderless-replica',
    areas: ['degradation'],
    lastSeed: 1,
    load: loader<typeof Leaderless>(
      'test/broker/replication/leader/leaderless-replica.ts',
      (module) => module.expectRepairSourceNoticed(),
    ),
  },
  scenarioHarness<typeof Degraded>('degradation', 'test/sim/scenarios/degraded-brokers.ts', [
    (module) => module.expectFullFollowerDeletes(1n),
    (module) => module.expectNeededReplicaJoins(),
    (module) => module.expectWritesRecover('the active controller', 300),
    (module) => module.expectSlowVoterSuffices(),
  ]),
  scenarioHarness<typeof SlowCommits>('lease', 'test/sim/scenarios/slow-commits.ts', [
    (module) => module.expectNoLeaseDuringFence(),
  ]),
  scenarioHarness<typeof Distant>('distance', 'test/sim/scenarios/distant-nodes.ts', [
    (module) => module.expectKillNoticed(200),
    (module) => module.expectUnrefusedDeathNoticed(1),
    (module) => module.expectDistantLogWins(),
    (module) => module.expectResetsHarmless(module.oneVoter, 140, 3),
    (module) => module.expectResetsHarmless(module.threeVoters, 300, 12),
    (module) => module.expectMemberKeepsPartitions(300),
    (module) => module.expectSecondResetHarmless(140),
    (module) => module.expectFullLinksHarmless(),
  ]),
  {
    name: 'lease',
    areas: ['lease'],
    load: loader<typeof Lease>('test/broker/cluster/core/random-lease-run.ts', (module, seed) =>
      module.runRandomLeaseTest(seed, { steps: 400 }),
    ),
  },
  {
    name: 'group',
    areas: ['group'],
    load: loader<typeof Group>(
      'test/broker/coordinator/group/core/commit-simulation.ts',
      (module, seed) => module.runCommitSimulation(seed, { steps: 200 }),
    ),
  },
  {
    name: 'producer',
    areas: ['producer', 'storage'],
    load: loader<typeof Producer>(
      'test/client/producer/core/randomized-producer.ts',
      (module, seed) => module.runRandomizedProducer(seed, { steps: 150 }),
    ),
  },
  {
    name: 'spilling-producers',
    areas: ['producer-memory'],
    load: loader<typeof Spilling>('test/broker/storage/log/spilling-producers.ts', (module, seed) =>
      module.runSpillingProducers(seed),
    ),
  },
  scenarioHarness<typeof Transform>('transform', 'test/client/consumer/transform-scenarios.ts', [
    (module) => module.expectOneResultEach(1),
    (module) => module.expectOutputAheadAborted(),
    (module) => module.expectLateSendIgnored(),
    (module) => module.expectOnlyCulpritBlamed(),
  ]),
  {
    name: 'tail-loss',
    areas: ['election', 'controller'],
    lastSeed: 2,
    load: loader<typeof TailLoss>(
      'test/broker/replication/exhaustive/tail-loss.ts',
      (module, seed) => {
        const acks = seed === 1 ? 'all' : 'semi-sync';
        assertNoViolation(
          module.searchTailLoss({ acks, replicas: 3, copies: 2, maxRecords: 1, maxEpoch: 2 }),
        );
      },
    ),
  },
  {
    name: 'shortened-log',
    areas: ['storage'],
    lastSeed: 1,
    load: loader<typeof VerifiedEnd>('test/broker/storage/verified-end.ts', async (module) => {
      const { damage } = (await module.recoverBelowVerifiedEnd()).integrity;
      ok(
        damage,
        'rule replica-eligibility: a log that lost verified records is not marked as damaged',
      );
    }),
  },
  scenarioHarness<typeof Interrupted>('storage', 'test/broker/storage/interrupted-recovery.ts', [
    (module) => module.expectDamageToOutlastCrashes(),
  ]),
  logHarness('log'),
  {
    name: 'replication-transcripts',
    areas: ['replication', 'election'],
    lastSeed: 1,
    load: loader<typeof Transcript>(
      'test/broker/replication/scenarios/transcript.ts',
      replayTranscripts,
    ),
  },
  {
    name: 'linearizable-read',
    areas: ['replication'],
    lastSeed: 1,
    load: loader<typeof Topic>('test/sim/scenarios/replicated-topic.ts', async (module) => {
      const values = await module.readAfterSemiSyncWrite();
      ok(
        values.includes('second'),
        'rule read-records-stay-readable: a linearizable read missed an acknowledged record',
      );
    }),
  },
  {
    name: 'reassign-and-back',
    areas: ['replication'],
    lastSeed: 1,
    load: loader<typeof Topic>('test/sim/scenarios/replicated-topic.ts', async (module) => {
      const { ends } = await module.moveAwayAndBack();
      const count = module.movedRecordCount;
      ok(
        ends.every((end) => end === count),
        `rule add-before-removing: ${count} records were acknowledged, but the logs end at ${ends.join(', ')}`,
      );
    }),
  },
  {
    name: 'damaged-leader',
    areas: ['replication'],
    lastSeed: 1,
    load: loader<typeof DamagedLeader>('test/sim/scenarios/damaged-leader.ts', (module) =>
      module.expectRepairFromElr('all', 'flipped bit'),
    ),
  },
  scenarioHarness<typeof DamagedQuorum>('raft-repair', 'test/sim/scenarios/damaged-quorum.ts', [
    (module) => module.expectEntriesCombined(),
    (module) => module.expectWaitWithoutCopy(),
  ]),
  scenarioHarness<typeof Forks>('fork', 'test/sim/scenarios/forks.ts', [
    (module) => module.expectRollbackNoticed('metadata'),
    (module) => module.expectCommittedEntriesKept(),
    (module) => module.expectBrokerRevealsFork(),
    (module) => module.expectForkHalts(true),
    (module) => module.expectChosenHistoryReturns(2),
    (module) => module.expectQuarantineResumed(),
    (module) => module.expectTieredRecordsKept(1),
  ]),
  scenarioHarness<typeof KnownDamage>('known-damage', 'test/sim/scenarios/known-damage.ts', [
    (module) => module.expectRepairBeforeRemoval('leader'),
    (module) => module.expectRepairBeforeRemoval('follower'),
    (module) => module.expectRemovalHeldUntilRepair(),
    (module) => module.expectReplacementStillHeld(),
    (module) => module.expectLossRemembered('power loss'),
    (module) => module.expectScrubContinued('shutdown'),
    (module) => module.expectScrubContinued('power loss'),
  ]),
  scenarioHarness<typeof VitalRows>('known-damage', 'test/sim/scenarios/vital-rows.ts', [
    (module) => module.expectRecordsAfterRecovery('log-node/journal-floor'),
    (module) => module.expectRecordsAfterRecovery('log-node/journal-floor', { isIdle: true }),
    (module) => module.expectRecordsAfterRecovery('log-node/journal-floor', { rounds: 18 }),
    (module) => module.expectRecordsAfterRecovery('log-node/journal-floor', { rounds: 24 }),
    (module) => module.expectRecordsAfterRecovery('log-node/journal-floor', { rounds: 27 }),
  ]),
  scenarioHarness<typeof DamagedBatches>('batch-repair', 'test/sim/scenarios/damaged-batches.ts', [
    (module) => module.expectScatteredDamageRepaired('shutdown'),
    (module) => module.expectScatteredDamageRepaired('crash'),
    (module) => module.expectForeignBatchesReplaced(),
    (module) => module.expectNothingBroughtBack(),
    (module) => module.expectTombstoneNotLost(),
    (module) => module.expectLossReported(),
    (module) => module.expectUncommittedTailDropped(),
    (module) => module.expectEpochStartRepaired(),
    (module) => module.expectRollbackRevivesNothing(),
    (module) => module.expectOldSegmentReplaced('stopped'),
    (module) => module.expectLastCopyKept('end'),
    (module) => module.expectLastCopyKept('journal', { 'cleanup.policy': 'compact' }),
    (module) => module.expectEndFoundPastForeignBatches(),
    (module) => module.expectElectionAwaitsRepair(),
    (module) => module.expectForeignBatchesReplaced(true),
    (module) => module.expectOverlappingBlockReplaced('4096'),
    (module) => module.expectLostStartCopied(),
    (module) => module.expectAbortsOfMissingSegmentKept('deleted'),
    (module) => module.expectForeignBlockNotCopied('all'),
    (module) => module.expectSlowLogScrubbed(),
    (module) => module.expectForeignBlockNotServed(),
    (module) => module.expectBatchAfterWrongEpochKept(),
    (module) => module.expectDamagedSequenceIgnored(),
    (module) => module.expectForeignBlockNotPreferred('batch'),
    (module) => module.expectForeignBlockNotPreferred('segment'),
    (module) => module.expectForeignSegmentReportedLost(),
    (module) => module.expectForeignBlockNotCopied('most'),
    (module) => module.expectBatchOfNewEpochKept(),
    (module) => module.expectElectionAwaitsOutsider(),
    (module) => module.expectSurplusBytesRemoved(),
    (module) => module.expectOldSegmentReplaced('stopped', 'log-compaction'),
    (module) => module.expectForeignBlockNotServedMeanwhile(),
    (module) => module.expectForeignBlockSpliced(),
    (module) => module.expectBatchAfterForeignBlockKept(),
    (module) => module.expectPartlyCommittedTailRestored(),
    (module) => module.expectBatchInTornRecordDropped('follower', [[41, 42]]),
  ]),
  {
    name: 'lost-logs',
    areas: ['lost-logs'],
    lastSeed: 7,
    load: loader<typeof LostLogs>('test/sim/scenarios/lost-logs.ts', (module, seed) =>
      module.lostLogRuns[seed - 1]?.(),
    ),
  },
  {
    name: 'kafka-sequences',
    areas: ['sequence'],
    lastSeed: 1,
    load: loader<typeof Sequences>('test/sim/scenarios/kafka-sequences.ts', async (module) => {
      for (const run of Object.values(module.sequenceScenarios)) await run();
    }),
  },
  scenarioHarness<typeof FeatureLevels>('feature-levels', 'test/sim/scenarios/feature-levels.ts', [
    (module) => module.expectRefusalUntilFinalized(),
  ]),
  scenarioHarness<typeof Offsets>('offsets', 'test/sim/scenarios/committed-offsets.ts', [
    (module) => module.expectNegativeOffsetKept(-2, 'commit'),
    (module) => module.expectRetentionTimeKept(),
  ]),
  scenarioHarness<typeof QueueStorage>('queue-storage', 'test/sim/scenarios/queue-storage.ts', [
    (module) => module.expectLocalJobsRunInOutage(8_000),
    (module) => module.expectRecreatedTopicIsReadInFull(),
    (module) => module.expectDelayedJobOutlivesRetention('disk'),
    (module) => module.expectDelayedJobOutlivesRetention('bucket'),
    (module) => module.expectUnknownProgressHolds(),
    (module) => module.expectSlowestQueueHolds(),
    (module) => module.expectLongDelayIsRefusedAlone(),
    (module) => module.expectCompactionWaits(),
    (module) => module.expectReceiveSkipsUnreadableJob(),
  ]),
  {
    name: 'group-migration',
    areas: ['group-migration'],
    load: loader<typeof Migration>(
      'test/broker/coordinator/group/migration-run.ts',
      (module, seed) => module.runMigration(seed),
    ),
  },
  {
    name: 'group-failovers',
    areas: ['group-session'],
    lastSeed: 1,
    load: loader<typeof Failovers>('test/broker/coordinator/group/failover-run.ts', (module) =>
      module.runFailovers('native', 2_000),
    ),
  },
  {
    name: 'transaction-failovers',
    areas: ['transaction'],
    lastSeed: 12,
    load: loader<typeof TransactionFailovers>(
      'test/sim/scenarios/transaction-failovers.ts',
      (module, seed) => Object.values(module.transactionFailovers)[seed - 1]?.(),
    ),
  },
  scenarioHarness<typeof IdleIds>('idle-ids', 'test/sim/scenarios/idle-transactional-ids.ts', [
    (module) => module.expectIdleIdsFence('failover'),
    (module) => module.expectIdleIdKeepsConnection(),
    (module) => module.expectIdleIdsListedUntilExpiry(),
  ]),
  {
    name: 'transaction-simulator',
    areas: ['transaction'],
    load: loader<typeof ClusterSim>('test/sim/cluster/simulate.ts', async (module, seed) =>
      assertNoViolation(await module.simulateCluster(seed, { variants: ['transactions'] })),
    ),
  },
  {
    name: 'machine-simulator',
    areas: ['placement'],
    load: loader<typeof ClusterSim>('test/sim/cluster/simulate.ts', async (module, seed) =>
      assertNoViolation(
        await module.simulateCluster(seed, {
          variants: ['machines'],
          reduction: { faults: undefined, leftOut: ['readers', 'groups', 'writers', 'partitions'] },
        }),
      ),
    ),
  },
  {
    name: 'quorum-simulator',
    areas: ['raft'],
    load: loader<typeof QuorumSim>('test/sim/quorum/simulate.ts', async (module, seed) =>
      assertNoViolation(await module.simulateQuorum(seed)),
    ),
  },
  {
    name: 'kafka-groups-simulator',
    areas: ['kafka-group', 'group-migration'],
    load: loader<typeof ClusterSim>('test/sim/cluster/simulate.ts', async (module, seed) =>
      assertNoViolation(await module.simulateCluster(seed, { variants: ['kafka-groups'] })),
    ),
  },
  scenarioHarness<typeof Workers>('queue', 'test/sim/scenarios/queue-workers.ts', [
    (module) => module.expectVerdictsFollowLeader(),
    (module) => module.expectLostDeliveryReturns(),
    (module) => module.expectUnclaimedJobReturns(5),
    (module) => module.expectPoisonDiesAlone(5),
    (module) => module.expectOneStart('a frozen leader', 20_000),
    (module) => module.expectOnlyHolderReclaims(),
    (module) => module.expectLossOutlastsRefusals(),
    (module) => module.expectLossOutlastsFailedLoad(),
  ]),
  scenarioHarness<typeof Prefetch>('queue-prefetch', 'test/sim/scenarios/queue-prefetch.ts', [
    (module) => module.expectGivenBack(1),
    (module) => module.expectCrashKeepsAttempts(),
    (module) => module.expectCrashChargesOnlyRunning(),
    (module) => module.expectLostPrefetchReturns(),
    (module) => module.expectPrefetchedPoisonDies(1, 1),
    (module) => module.expectSuspectNotStarved(),
    (module) => module.expectOverlappingWritesKeepOrder(),
    (module) => module.expectOtherPartitionsSurvive(1),
    (module) => module.expectBlockingStopsPrefetch(),
  ]),
  {
    name: 'queue-workload',
    areas: ['queue'],
    load: loader<typeof Queues>('test/sim/scenarios/queue-workload.ts', (module, seed) =>
      module.simulateQueueWorkload(seed),
    ),
  },
  {
    name: 'queue-settings-workload',
    areas: ['queue-settings'],
    load: loader<typeof Queues>('test/sim/scenarios/queue-workload.ts', (module, seed) =>
      module.simulateQueueWorkload(seed, true),
    ),
  },
  scenarioHarness<typeof QueueSettings>('queue-settings', 'test/sim/scenarios/queue-settings.ts', [
    (module) => module.expectBacklogInKeyOrder('nothing'),
    (module) => module.expectHeldJobsJoinOrder('nothing'),
    (module) => module.expectHeldJobsJoinOrder('a change of leader'),
    (module) => module.expectBacklogDelayed('nothing'),
    (module) => module.expectOpenTransactionHeldBack('commit'),
    (module) => module.expectPartitionsWaitForBacklog(),
  ]),
  scenarioHarness<typeof LostState>('lost-state', 'test/sim/scenarios/lost-coordinator-state.ts', [
    (module) => module.expectDiscardedQueueRestarts(),
    (module) => module.expectRepairSkipsNoJob('every state'),
    (module) => module.expectStaleBlockSkipsNoJob(),
    (module) => module.expectRepairWaitsForReplica(),
  ]),
  scenarioHarness<typeof Controls>('queue-controls', 'test/sim/scenarios/queue-controls.ts', [
    (module) => module.expectPauseHolds(),
    (module) => module.expectRateHolds(),
    (module) => module.expectCancelHolds(),
    (module) => module.expectRedriveRunsOnce(),
  ]),
  scenarioHarness<typeof Unreadable>('format', 'test/sim/scenarios/unreadable-state.ts', [
    (module) => module.expectUnreadableRefused(),
    (module) => module.expectJobSurvivesRepair('block'),
  ]),
  {
    name: 'schedule-faults',
    areas: ['schedule'],
    load: loader<typeof Schedules>('test/sim/scenarios/schedule-faults.ts', (module, seed) =>
      module.simulateScheduleFaults(seed),
    ),
  },
  {
    name: 'lock-contention',
    areas: ['lock'],
    load: loader<typeof Locks>('test/sim/scenarios/lock-contention.ts', (module, seed) =>
      module.simulateLockContention(seed),
    ),
  },
  {
    name: 'lock-simulator',
    areas: ['lock'],
    load: loader<typeof ClusterSim>('test/sim/cluster/simulate.ts', async (module, seed) =>
      assertNoViolation(await module.simulateCluster(seed, { variants: ['locks'] })),
    ),
  },
  {
    name: 'tiered-simulator',
    areas: ['tiering'],
    load: loader<typeof ClusterSim>('test/sim/cluster/simulate.ts', async (module, seed) => {
      const leftOut = [
        'readers',
        'groups',
        'writers',
        'topics',
        'partitions',
        'churn',
        'compacted',
        'nodes',
      ] as const;
      const reduction = { faults: undefined, leftOut };
      assertNoViolation(await module.simulateCluster(seed, { variants: ['tiered'], reduction }));
    }),
  },
  scenarioHarness<typeof Backups>('backup', 'test/sim/scenarios/backups.ts', [
    (module) => module.expectOutputsInPoint(),
    (module) => module.expectQueueContinues(),
    (module) => module.expectDeletedInputsReturn(),
    (module) => module.expectTokensRise(),
    (module) => module.expectIncompleteRestoreResumes(),
    (module) => module.expectFormerOwnerChangesNothing(),
    (module) => module.expectYoungTopicSurvivesDeletion(),
    (module) => module.expectDeletedKeyStaysDeleted(),
    (module) => module.expectErasedRecordsLeave(),
    (module) => module.expectEmptyLeaderErasesNothing(),
    (module) => module.expectOffsetsFollowHistory(module.tiered),
    (module) => module.expectOffsetsFollowHistory(module.compacted),
    (module) => module.expectEndsFollowOffsets(),
  ]),
  scenarioHarness<typeof Restored>('backup', 'test/sim/scenarios/restored-features.ts', [
    (module) => module.expectProgressPrecedesEnds(),
    (module) => module.expectDeadJobsListed(false),
    (module) => module.expectPartialPointSkipsNothing(false),
    (module) => module.expectNoTickSkipped('highwater.schedules', 1_800),
    (module) => module.expectNoTickSkipped('billing.state', 10_000),
    (module) => module.expectPartialPointSkipsNothing(true),
    (module) => module.expectNewPositionsReported(),
  ]),
  {
    name: 'backup-simulator',
    areas: ['backup'],
    load: loader<typeof BackupSim>('test/sim/backup/simulate.ts', async (module, seed) =>
      assertNoViolation(await module.simulateDisaster(seed)),
    ),
  },
  scenarioHarness<typeof Mirrors>('mirror', 'test/sim/scenarios/mirrors.ts', [
    (module) => module.expectAbortsLeftOut(),
    (module) => module.expectDeletedPrefixPassed(),
    (module) => module.expectOtherTopicsUntouched(),
    (module) => module.expectLateMirrorFenced(),
    (module) => module.expectForcedPromotionSkipsNothing(),
    (module) => module.expectMovedGroupKeepsOffsets(),
    (module) => module.expectSourceDecidesRetention(),
    (module) => module.expectPromotionWaitsForQuiet(),
    (module) => module.expectTruncationStops({}, false),
  ]),
  scenarioHarness<typeof Switches>('mirror', 'test/sim/scenarios/mirror-switches.ts', [
    (module) => module.expectNoPlanAllowsTooMuch(),
    (module) => module.expectUncopiedDenialGrantsNothing(),
    (module) => module.expectNeededDenialKept(),
    (module) => module.expectDenialBeforeRecords(),
    (module) => module.expectDenialOnEveryBroker(),
    (module) => module.expectRevocationAfterCrash(),
    (module) => module.expectPromotedRightsKept(),
    (module) => module.expectPromotionReconciles(),
    (module) => module.expectDeletedOffsetsRemoved(false),
    (module) => module.expectRefusedSettingBlocks(),
    (module) => module.expectDeletedTopicStaysDenied(),
    (module) => module.expectPromotedTopicStaysDenied(),
  ]),
  scenarioHarness<typeof Descriptors>('descriptors', 'test/sim/scenarios/descriptors.ts', [
    (module) => module.expectWideWritesSurvive('os'),
    (module) => module.expectFailedCloseIsFatal(),
    (module) => module.expectShortageSurvived('EMFILE'),
  ]),
  scenarioHarness<typeof FetchSessions>('fetch-session', 'test/sim/scenarios/fetch-sessions.ts', [
    (module) => module.expectHeaviestPrincipalEvicted(),
    (module) => module.expectEpochsChecked(),
    (module) => module.expectPartitionsTakeTurns(),
    (module) => module.expectEvictedConsumerResumes(),
    (module) => module.expectQuotaOnlyDelays(),
    (module) => module.expectTieredPartitionFollowed(),
    (module) => module.expectIdlePartitionsUnread(true),
  ]),
  {
    name: 'fetch-session-model',
    areas: ['fetch-session'],
    load: loader<typeof SessionModel>('test/sim/scenarios/fetch-session-model.ts', (module, seed) =>
      module.runSessionModel(seed),
    ),
  },
  scenarioHarness<typeof StateQuotas>('state', 'test/sim/scenarios/state-quotas.ts', [
    (module) => module.expectQuotaHolds('groups'),
    (module) => module.expectQuotaHolds('transactional-ids'),
    (module) => module.expectQueuePartitionsLimited(),
    (module) => module.expectAssignmentLimited(),
  ]),
  scenarioHarness<typeof Authority>('access', 'test/sim/scenarios/authority.ts', [
    (module) => module.expectRouteStops('write topic dead', 'grant'),
    (module) => module.expectSeparateRequestIds(),
  ]),
  scenarioHarness<typeof EndedSessions>('session', 'test/sim/scenarios/ended-sessions.ts', [
    (module) => module.expectNotServed('Kafka fetch', 'its token is removed'),
    (module) => module.expectNotServed('gRPC fetch', 'its token is removed'),
    (module) => module.expectNotServed('Kafka join', 'its SASL session expires'),
    (module) => module.expectNotAppended('its transaction'),
  ]),
  scenarioHarness<typeof Connections>('access', 'test/proto/runtime/node/connection-rules.ts', [
    async (module) => {
      for (const check of Object.values(module.connectionRules)) await check();
    },
  ]),
  {
    name: 'tiered-queue-simulator',
    areas: ['queue-storage'],
    load: loader<typeof ClusterSim>('test/sim/cluster/simulate.ts', async (module, seed) =>
      assertNoViolation(
        await module.simulateCluster(seed, { variants: ['transactions', 'queues', 'tiered'] }),
      ),
    ),
  },
  {
    name: 'acl-simulator',
    areas: ['access'],
    load: loader<typeof ClusterSim>('test/sim/cluster/simulate.ts', async (module, seed) =>
      assertNoViolation(await module.simulateCluster(seed, { variants: ['acls'] })),
    ),
  },
  {
    name: 'cluster-simulator',
    areas: ['replication', 'election', 'controller', 'raft'],
    load: loader<typeof ClusterSim>('test/sim/cluster/simulate.ts', async (module, seed) =>
      assertNoViolation(await module.simulateCluster(seed)),
    ),
  },
];

export function getHarness(name: string): Harness {
  const harness = harnesses.find((candidate) => candidate.name === name);
  if (harness !== undefined) return harness;
  const known = harnesses.map((candidate) => candidate.name).join(', ');
  throw new Error(`unknown harness "${name}"; expected one of ${known}`);
}

/** A harness named after its file, whose seed selects one of its scenarios. */
function scenarioHarness<Module>(
  area: string,
  path: string,
  scenarios: readonly ModuleRunner<Module>[],
): Harness {
  return {
    name: basename(path, '.ts'),
    areas: [area],
    lastSeed: scenarios.length,
    load: loader<Module>(path, (module, seed) => scenarios[seed - 1]?.(module, seed)),
  };
}

function partitionHarness(name: string, options: Partial<Partition.RandomRunOptions>): Harness {
  return {
    name,
    areas: ['replication', 'election', ...(options.isProduction === true ? ['controller'] : [])],
    load: loader<typeof Partition>(
      'test/broker/replication/scenarios/random-partition-run.ts',
      (module, seed) => module.runRandomPartitionTest(seed, { ...threeReplicas, ...options }),
    ),
  };
}

function raftHarness(name: string, options: Raft.QuorumRunOptions): Harness {
  return {
    name,
    areas: ['raft'],
    load: loader<typeof Raft>('test/controller/raft/scenarios/randomized.ts', (module, seed) =>
      module.runRandomizedQuorum(seed, options),
    ),
  };
}

function logHarness(name: string): Harness {
  return {
    name,
    areas: ['storage'],
    load: loader<typeof Log>(
      'test/broker/storage/randomized/randomized-log-run.ts',
      (module, seed) => new module.RandomizedLogRun(seed).run(250),
    ),
  };
}

function replayTranscripts({ parseTranscript, replay }: typeof Transcript): void {
  const folder = join(import.meta.dirname, '../../broker/replication/scenarios');
  for (const file of readdirSync(folder).filter((name) => name.endsWith('.txt'))) {
    const transcript = parseTranscript(readFileSync(join(folder, file), 'utf8'));
    const expected = transcript.lines.map((line) => line.expected);
    deepStrictEqual(replay(transcript), expected, `${file} did not produce its recorded results`);
  }
}

type ModuleRunner<Module> = (module: Module, seed: number) => unknown;

function loader<Module>(path: string, run: ModuleRunner<Module>): Harness['load'] {
  return async (mutant) => {
    const module = await importMutant<Module>(mutant, path);
    return (seed) => run(module, seed);
  };
}

function assertNoViolation({ violation }: { readonly violation?: string | undefined }): void {
  ok(violation === undefined, violation);
}
