/** Mutants of the rules for slow, full and flapping brokers. */
import type { Mutant } from '../patch.ts';

export const degradationMutants: readonly Mutant[] = [
  {
    name: 'degradation/degrade-at-once',
    rule: 'degrade-on-lasting-evidence',
    breaks: 'One slow flush degrades a broker.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: 'seen.scores[each] === 1',
        replace: 'seen.scores[each] > 0',
      },
    ],
  },
  {
    name: 'degradation/ignore-slow-peers',
    rule: 'degrade-on-lasting-evidence',
    breaks: 'A broker is degraded although every disk is slow.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: '(disk?.flushMs ?? Infinity) < fastMs',
        replace: 'true',
      },
    ],
  },
  {
    name: 'degradation/ignore-full-peers',
    rule: 'degrade-on-lasting-evidence',
    breaks: 'A broker is degraded although every disk is full.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: 'other.disk?.diskFull === false',
        replace: 'true',
      },
    ],
  },
  {
    name: 'degradation/ignore-flapping-peers',
    rule: 'degrade-on-lasting-evidence',
    breaks: 'A broker is blamed for leases that most brokers lose.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: 'recent(other).length < losses / 2',
        replace: 'true',
      },
    ],
  },
  {
    name: 'degradation/count-shards',
    rule: 'degrade-on-lasting-evidence',
    breaks: 'The shards of one slow machine pass for a majority.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: 'broker.machine ?? nodeId',
        replace: 'nodeId',
      },
    ],
  },
  {
    name: 'degradation/sideline-below-min-isr',
    rule: 'sideline-degraded-replicas',
    breaks: 'A degraded replica leaves an ISR that needs it for min ISR or k.',
    patches: [
      {
        file: 'proto/metadata/eligibility.ts',
        find: 'Math.max(copiesForWrites({ topic, partition }), 2)',
        replace: '2',
      },
    ],
  },
  {
    name: 'degradation/sideline-to-one-copy',
    rule: 'sideline-degraded-replicas',
    breaks: 'A degraded replica leaves a single copy behind.',
    patches: [
      {
        file: 'proto/metadata/eligibility.ts',
        find: 'Math.max(copiesForWrites({ topic, partition }), 2)',
        replace: 'copiesForWrites({ topic, partition })',
      },
    ],
  },
  {
    name: 'degradation/sideline-on-stale-isr',
    rule: 'sideline-degraded-replicas',
    breaks: 'A leader counts copies that have already left the ISR.',
    patches: [
      {
        file: 'broker/replication/core/proposals.ts',
        find: 'metadata.partitionEpoch !== committed.partitionEpoch',
        replace: 'false',
      },
    ],
  },
  {
    name: 'degradation/count-disconnected-copy',
    rule: 'sideline-degraded-replicas',
    breaks: 'A leader relies on a follower that has no stream.',
    patches: [
      {
        file: 'broker/replication/core/proposals.ts',
        find: 'areConnected && kept.length',
        replace: 'kept.length',
      },
    ],
  },
  {
    name: 'degradation/rejoin-while-sidelined',
    rule: 'sideline-degraded-replicas',
    breaks: 'A degraded replica leaves and rejoins the ISR forever.',
    patches: [
      {
        file: 'broker/replication/core/joining.ts',
        find: 'isSidelinedIn(state.metadata, nodeId)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'degradation/count-stopping-copy',
    rule: 'keep-needed-replicas',
    breaks: 'A degraded replica stays out while another broker stops.',
    patches: [
      { file: 'proto/metadata/eligibility.ts', find: 'isServing(image, other)', replace: 'true' },
    ],
  },
  {
    name: 'degradation/stop-before-rejoin',
    rule: 'keep-needed-replicas',
    breaks: 'A controlled shutdown takes a partition below min ISR.',
    patches: [
      {
        file: 'controller/state/core/brokers/heartbeat.ts',
        find: '!awaitsDegradedReplica(image, context, nodeId)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'degradation/transfer-to-degraded',
    rule: 'lead-from-healthy-brokers',
    breaks: 'Degraded brokers pass leadership back and forth.',
    patches: [
      {
        file: 'controller/state/core/elections/successor.ts',
        find: '!isImpaired(image, avoided, node)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'degradation/prefer-degraded-leader',
    rule: 'lead-from-healthy-brokers',
    breaks: 'Leader balancing returns leadership to a degraded broker.',
    patches: [
      {
        file: 'controller/state/core/elections/transfers.ts',
        find: 'isImpaired(image, transfers, preferred)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'degradation/skip-probation',
    rule: 'restore-after-probation',
    breaks: 'A broker is restored as soon as its symptom has gone.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: 'seen.servedProbationMs < (current?.probationMs ?? 0)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'degradation/fixed-probation',
    rule: 'restore-after-probation',
    breaks: 'Probation does not grow with relapses.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: '2 * last.probationMs',
        replace: 'last.probationMs',
      },
    ],
  },
  {
    name: 'degradation/recover-unmeasured',
    rule: 'restore-after-probation',
    breaks: 'An idle disk counts as fast.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: 'if (disk.flushMs === undefined) return;',
        replace: "if (disk.flushMs === undefined) return weigh('slow-disk', rates.recovery);",
      },
    ],
  },
  {
    name: 'degradation/short-join-window',
    rule: 'keep-needed-replicas',
    breaks: 'A slow replica that is needed never catches up with the high watermark.',
    patches: [
      {
        file: 'broker/replication/core/joining.ts',
        find: 'Math.max(joinWindowMs, metadata.settings.maxLagTimeMs)',
        replace: 'joinWindowMs',
      },
    ],
  },
  {
    name: 'degradation/no-wait-for-slow-voter',
    rule: 'slow-controller-hands-over',
    breaks: 'A majority that needs a slow voter cannot keep a leader.',
    patches: [
      {
        file: 'controller/raft/core/step-context.ts',
        find: 'input.slack ?? noSlack',
        replace: 'noSlack',
      },
    ],
  },
  {
    name: 'degradation/slow-controller-stays',
    rule: 'slow-controller-hands-over',
    breaks: 'The active controller keeps its role although its disk is slow.',
    patches: [
      {
        file: 'broker/main/controller-role.ts',
        find: 'if (successor === undefined) return;',
        replace: 'return;',
      },
    ],
  },
  {
    name: 'degradation/full-follower-stays-closed',
    rule: 'full-disk-still-deletes',
    breaks: 'A follower that a full disk has stopped never hears of deletions.',
    patches: [
      {
        file: 'broker/replication/log-maintenance.ts',
        find: '() => this.#reopenForDeletions()',
        replace: '() => undefined',
      },
    ],
  },
  {
    name: 'degradation/append-before-deleting',
    rule: 'full-disk-still-deletes',
    breaks: 'A full follower stops at its first append, before it applies a deletion.',
    patches: [
      {
        file: 'broker/replication/follower/replica-receiver.ts',
        find: 'this.#followLogStart(slot, response.logStartOffset);',
        replace: ';',
      },
    ],
  },
  {
    name: 'degradation/stale-leaderless-replica',
    rule: 'announce-returning-brokers',
    breaks: 'A failed replica keeps waiting for a broker that has returned.',
    patches: [
      {
        file: 'broker/replication/leader/leader-refresher.ts',
        find: 'driver.state.metadata?.leader === undefined',
        replace: 'false',
      },
    ],
  },
  {
    name: 'degradation/forget-stalls',
    rule: 'degrade-on-lasting-evidence',
    breaks: 'A disk that stalls for half of the time is never degraded.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: 'betweenStalls: -1 / 9',
        replace: 'betweenStalls: -2',
      },
    ],
  },
  {
    name: 'degradation/ignore-stalling-peers',
    rule: 'degrade-on-lasting-evidence',
    breaks: 'Busy disks that take turns at stalling are all degraded.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: 'stalls.share <= share / 2',
        replace: 'true',
      },
    ],
  },
  {
    name: 'degradation/probation-between-stalls',
    rule: 'restore-after-probation',
    breaks: 'A pause between two stalls starts a probation.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: 'stalls.calmMs > 2 * stalls.longestCalmMs',
        replace: 'true',
      },
    ],
  },
  {
    name: 'degradation/crash-ends-degradation',
    rule: 'degrade-on-lasting-evidence',
    breaks: 'A crash ends the degradation of a broker that keeps crashing.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: "cause !== 'full-disk' && !cleanStop",
        replace: 'false',
      },
    ],
  },
  {
    name: 'degradation/shutdown-is-crash',
    rule: 'degrade-on-lasting-evidence',
    breaks: 'A few planned restarts degrade a broker.',
    patches: [
      {
        file: 'controller/state/core/brokers/degradation.ts',
        find: "seen.isShuttingDown ? 'shutdown' : 'crash'",
        replace: "'crash'",
      },
    ],
  },
];
