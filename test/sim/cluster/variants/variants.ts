/** Variants are selected by a command-line flag and modify the configuration that a seed drew. */
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { aclGoals, kafkaGoals, kafkaGroupGoals, transactionGoals } from '../../goals.ts';
import { choose } from '../../world.ts';
import type { ClusterSwarm } from '../swarm.ts';
import { bridgedCuts } from './bridged.ts';
import { delayedMessages } from './delayed.ts';
import { distanceGoals, withDistances } from './distances.ts';
import { forgettingQuorum } from './forgetting.ts';
import { storageGoingBack } from './going-back.ts';
import { groupSettingGoals } from './group-settings.ts';
import { withLocks } from './locks.ts';
import { machineGoals, withSharedMachine } from './machines.ts';
import { beyondBudget } from './over-budget.ts';
import { queueGoals, queueSettingsGoals, tieredQueueGoals, withQueues } from './queues.ts';
import { skippingChanges } from './skipping.ts';
import { tieredGoals, withTiering } from './tiered.ts';
import { withTransactions } from './transactions.ts';
import { uncleanElections } from './unclean.ts';

interface VariantDefinition {
  readonly description: string;
  reshape(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm;
  /** Situations that a long run of this variant must reach. */
  readonly goals?: readonly string[];
  /** Goals of other variants that cannot be reached together with this one. */
  readonly precludes?: readonly string[];
}

export const variants = {
  kafka: {
    description: "add an idempotent producer and a consumer that use Kafka's protocol",
    reshape: (swarm, random) => ({
      ...swarm,
      usesKafka: true,
      // The small budgets hold no session, and one of a single partition.
      fetchSessionBytes: choose(random.fork('fetch sessions'), [0, 3_300, 1e6, 1e6]),
    }),
    goals: kafkaGoals,
  },
  'over-budget': {
    description: 'lose more disks than the guarantees cover; partitions must halt and log why',
    reshape: (swarm, random) => beyondBudget(swarm, random.fork('beyond budget')),
  },
  'going-back': {
    description: 'lose page caches and restore disks from snapshots',
    reshape: (swarm, random) => storageGoingBack(swarm, random.fork('going back')),
  },
  deleting: { description: 'delete records constantly', reshape: deletingRecords },
  forgetting: {
    description: 'lose all controllers and recover the quorum from a stale copy',
    reshape: (swarm, random) => forgettingQuorum(swarm, random.fork('forgetting')),
  },
  unclean: {
    description: 'elect lagging replicas uncleanly; only records they lack may be lost',
    reshape: (swarm, random) => uncleanElections(swarm, random.fork('unclean')),
  },
  delayed: {
    description: 'delay messages during leadership transfers; acks=leader writes must survive',
    reshape: (swarm, random) => delayedMessages(swarm, random.fork('delayed')),
  },
  skipping: {
    description: 'make nodes miss several elections and catch up by snapshot',
    reshape: (swarm, random) => skippingChanges(swarm, random.fork('skipping')),
  },
  transactions: {
    description: 'add transactions, a transform and committed readers, over both protocols',
    reshape: (swarm, random) => withTransactions(swarm, random.fork('transactions')),
    goals: transactionGoals,
  },
  bridged: {
    description: 'make a leader or the active controller reachable from only one broker',
    reshape: bridgedCuts,
  },
  machines: {
    description: 'run two brokers on one machine; no partition may be placed on both',
    reshape: withSharedMachine,
    goals: machineGoals,
  },
  'kafka-groups': {
    description: "add groups that use Kafka's classic and consumer (KIP-848) protocols",
    reshape: withKafkaGroups,
    goals: kafkaGroupGoals,
    // These groups expect every record from offset 0, so tiered topics keep everything.
    precludes: ['remote start raised'],
  },
  'group-settings': {
    description: "keep changing the settings of groups with a backlog, and add Kafka's groups",
    reshape: (swarm) => ({ ...withKafkaGroups(swarm), changesGroupSettings: true }),
    goals: groupSettingGoals,
    precludes: ['remote start raised'],
  },
  queues: {
    description: 'add a queue whose workers stall, vanish, retry and acknowledge late',
    reshape: withQueues,
    goals: queueGoals,
  },
  'queue-settings': {
    description: "with --queues, keep changing the queue's settings in half of the seeds",
    reshape: (swarm, random) => ({
      ...swarm,
      changesQueueSettings: random.fork('queue settings').below(2) === 0,
    }),
  },
  locks: {
    description: 'add clients that compete for a lock, pause, and write with stale tokens',
    reshape: withLocks,
    goals: [
      'lock fenced',
      'lock written',
      'lock refused',
      'lock expired',
      'lock held across a failover',
    ],
  },
  acls: {
    description: 'keep changing the ACLs of a tenant that probes every broker',
    reshape: (swarm) => ({ ...swarm, usesAcls: true }),
    goals: aclGoals,
  },
  tiered: {
    description: 'tier the topics to a faulty bucket, and change leaders during uploads',
    reshape: (swarm, random) => withTiering(swarm, random.fork('tiered')),
    goals: tieredGoals,
  },
  distances: {
    description: 'put nodes and clients on a preset or on random links, which may keep changing',
    reshape: (swarm, random) => withDistances(swarm, random.fork('distances')),
    goals: distanceGoals,
  },
} as const satisfies Record<string, VariantDefinition>;

export type Variant = keyof typeof variants;

/** Combined variants are applied in this order. */
export const variantNames = Object.keys(variants) as readonly Variant[];

/** The variants that add a feature and not a fault model. By default, `npm run suite -- sim` combines them. */
export const everyFeature: readonly Variant[] = [
  'kafka',
  'transactions',
  'kafka-groups',
  'group-settings',
  'queues',
  'queue-settings',
  'locks',
  'acls',
  'tiered',
  'distances',
];

export function variantGoals(names: readonly Variant[]): readonly string[] {
  const selected = names.map((name): VariantDefinition => variants[name]);
  const precluded = selected.flatMap(({ precludes = [] }) => precludes);
  const withQueuesAnd = (name: Variant, goals: readonly string[]) =>
    names.includes('queues') && names.includes(name) ? goals : [];
  const combined = [
    ...withQueuesAnd('tiered', tieredQueueGoals),
    ...withQueuesAnd('queue-settings', queueSettingsGoals),
  ];
  return [...selected.flatMap(({ goals = [] }) => goals), ...combined].filter(
    (goal) => !precluded.includes(goal),
  );
}

function withKafkaGroups(swarm: ClusterSwarm): ClusterSwarm {
  // These two fault models may lose committed group state, which the checker does not model.
  return { ...swarm, hasKafkaGroups: !swarm.isOverBudget && !swarm.unclean };
}

/** Deletes records constantly, usually up to the high watermark. All later records must survive. */
function deletingRecords(swarm: ClusterSwarm): ClusterSwarm {
  return {
    ...swarm,
    deletesRecords: true,
    operatorEveryMs: 50,
    // These workloads expect every record from offset 0.
    readers: [],
    groups: [],
    churn: undefined,
  };
}
