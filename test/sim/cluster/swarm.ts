/**
 * The configuration that a seed draws for a cluster: nodes, latencies, topics, workloads and fault
 * kinds. Each run omits about a quarter of the fault kinds, because some faults mask the bugs that
 * others expose (swarm testing).
 */

import type { LogLimits } from '../../../broker/storage/log-config.ts';
import type { TieringLimits } from '../../../broker/tiering/tiering-context.ts';
import type { SnapshotSizes } from '../../../controller/raft/timing.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import type { NetworkDescription, NetworkPreset } from '../../../tools/testing/network.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { choose } from '../world.ts';

const clusterFaultKinds = [
  'kill',
  'kill-leader',
  'power',
  'power-all',
  'pause',
  'pause-leader',
  'cut-both',
  'cut-one-way',
  'isolate',
  'lose-connection',
  'restart',
  'slow-disk',
  'lose-disk',
  'jump-wall',
] as const;
/** The common fault kinds, plus those that only some seeds or variants use. */
export type ClusterFaultKind =
  | (typeof clusterFaultKinds)[number]
  | 'lose-disks'
  | 'full-disk'
  | 'sick-disk'
  | 'flap'
  | 'cut-off-leader'
  | 'lose-cache'
  | 'old-disk'
  | 'delay'
  | 'delay-controller'
  | 'restart-amid-delays'
  | 'bridged-cut'
  | 'leave-broker'
  | 'leave-standby';

export interface TopicPlan {
  readonly name: string;
  readonly partitions: number;
  readonly replicationFactor: number;
  readonly config: Readonly<Record<string, string>>;
}

export interface WriterPlan {
  /** One of them is drawn for each send. */
  readonly levels: readonly Acks[];
  readonly everyMs: number;
  readonly valueBytes: number;
}

export interface GroupPlan {
  readonly members: number;
  /** How long the coordinator waits for a silent member. */
  readonly sessionMs: number;
  /** Mean time for which a member lives. */
  readonly lifeMs: number;
}

export interface TransactionsPlan {
  readonly topics: readonly TopicPlan[];
  /** Mean time between two transactions of one producer. */
  readonly everyMs: number;
  readonly timeoutMs: number;
  /** Mean time for which a client process lives. */
  readonly lifeMs: number;
  /** Tiny, so that producers often run out of epochs and get a new ID. */
  readonly maxProducerEpoch: number;
  readonly hangingCheckMs: number;
}

/** The size of each coordinator's internal topic. */
export interface CoordinatorsPlan {
  readonly partitions: number;
  readonly segmentBytes: number;
}

export interface UncleanPlan {
  readonly rounds: number;
  /**
   * Unavailable brokers may lose their disks. `unclean.recovery=longest` then elects automatically.
   */
  readonly losesDisks: boolean;
}

export interface DistancesPlan {
  readonly preset: NetworkPreset;
  /** How many random links change the preset before the nodes start. */
  readonly customLinks: number;
  /** Mean time between further changes; 0 disables them. */
  readonly changeEveryMs: number;
}

export interface ClusterSwarm extends ExtraPlans {
  /** Kafka clients write and read the first topic, alongside the native ones. */
  readonly usesKafka?: boolean;
  /** Each node's budget for fetch sessions. */
  readonly fetchSessionBytes?: number | undefined;
  readonly roles: Roles;
  readonly faults: readonly ClusterFaultKind[];
  /** Mean time between two faults. */
  readonly faultEveryMs: number;
  readonly flushMs: number;
  readonly latencyMs: number;
  readonly jitterMs: number;
  /** Its delays are added to `latencyMs` and `jitterMs`, which every packet takes. */
  readonly network?: NetworkDescription | undefined;
  readonly distances?: DistancesPlan | undefined;
  readonly sessionMs: number;
  readonly heartbeatMs: number;
  readonly electionMs: number;
  readonly hasSkew: boolean;
  /** Which unflushed writes to a file survive a power loss: a prefix, or any subset. */
  readonly crashMode: 'prefix' | 'random';
  /** Mean time between admin operations; 0 disables them. */
  readonly operatorEveryMs: number;
  readonly readers: readonly ('leader' | 'nearest' | number)[];
  readonly topics: readonly TopicPlan[];
  /** Every topic is configured to tolerate the loss of one replica's storage. */
  readonly survivesLostDisk: boolean;
  readonly writers: readonly WriterPlan[];
  readonly groups: readonly GroupPlan[];
  readonly hasKafkaGroups?: boolean;
  /** An operator keeps changing the settings of the groups. */
  readonly changesGroupSettings?: boolean;
  /** More disks are lost than the guarantees cover. */
  readonly isOverBudget: boolean;
  /** After the faults, a majority of controllers lose their disks and the quorum is recovered. */
  readonly losesQuorum?: boolean;
  /** During the faults, the quorum is lost and recovered from a controller disk of this age. */
  readonly forgetsMs?: number;
  /** During the faults, lagging replicas are elected uncleanly. */
  readonly unclean?: UncleanPlan;
  readonly transactions?: TransactionsPlan;
  readonly coordinators?: CoordinatorsPlan;
  /** Gives the nodes a bucket, and overrides these limits. */
  readonly tiering?: Partial<TieringLimits>;
  /** Records are deleted during the run, so log start offsets may differ between replicas. */
  readonly deletesRecords?: boolean;
  /** ACLs are enforced, and those of one tenant keep changing. */
  readonly usesAcls?: boolean;
  /** Page caches are lost, disks are rolled back, and topics change their flush policy. */
  readonly rollsBackStorage?: boolean;
  /** Messages are delayed but nothing crashes, so `acks=leader` writes must survive too. */
  readonly isOnlyDelayed?: boolean;
  /** Leaders change constantly, and nodes cut off from the controllers catch up by snapshot. */
  readonly skipsChanges?: boolean;
  /** Unreliable workers share a queue. */
  readonly usesQueues?: boolean;
  readonly changesQueueSettings?: boolean;
  /** Clients compete for a lock and write with its token. */
  readonly usesLocks?: boolean;
  /** Size of the change history that a controller keeps for brokers. Never drawn at random. */
  readonly metadataHistoryBytes?: number;
  /** Brokers are dealt out to this many machines. Otherwise each is a machine of its own. */
  readonly machines?: number;
  /** Extra settings for every node. Never drawn at random. */
  readonly settings?: Readonly<Record<string, string>>;
}

/** With `flush=os` each of these is a storage loss, and the guarantees cover only one. */
const lossOfUnflushed: ReadonlySet<ClusterFaultKind> = new Set(['power', 'power-all', 'lose-disk']);

const combined = 'broker,controller' as const;

export function drawClusterSwarm(random: SeededRandom): ClusterSwarm {
  const swarm = drawOrdinary(random);
  // A leader cut off from its followers keeps its session only if the controllers are dedicated
  // nodes.
  const isCut = swarm.roles.includes('controller') && random.fork('leader cuts').below(3) === 0;
  if (isCut) return withLeaderCuts(swarm);
  return random.fork('flapping').below(12) === 0 ? withFlapping(swarm) : swarm;
}

/** Makes half of the faults stall one broker, with sessions so short that it loses several. */
function withFlapping(swarm: ClusterSwarm): ClusterSwarm {
  return { ...swarm, sessionMs: 600, faults: swarm.faults.flatMap((kind) => [kind, 'flap']) };
}

/** Makes half of the faults cut a leader off, usually for longer than the replica lag limit. */
function withLeaderCuts(swarm: ClusterSwarm): ClusterSwarm {
  return {
    ...swarm,
    faults: swarm.faults.flatMap((kind) => [kind, 'cut-off-leader']),
    topics: swarm.topics.map((topic) => ({
      ...topic,
      config: { ...topic.config, 'replica.lag.time.max.ms': '300' },
    })),
  };
}

/** Faults that last long enough for a broker to be degraded. */
const sicknesses: readonly (readonly ClusterFaultKind[])[] = [
  [],
  [],
  ['sick-disk', 'sick-disk', 'sick-disk'],
];

const ackMixes: readonly (readonly Acks[])[] = [
  ['all'],
  ['all'],
  ['semi-sync'],
  ['semi-sync'],
  ['leader'],
  ['all', 'semi-sync'],
  ['all', 'semi-sync', 'leader', 'none'],
];

function drawRoles(random: SeededRandom): Roles {
  const ordinary = choose<Roles>(random, [
    [combined],
    [combined, combined, combined],
    [combined, combined, combined],
    [combined, combined, combined],
    ['controller', 'broker', 'broker', 'broker'],
    ['controller', 'controller', 'controller', 'broker', 'broker', 'broker'],
    [combined, combined, combined, 'broker'],
    [combined, combined, combined, combined, combined],
  ]);
  return drawOddRoles(random.fork('roles')) ?? ordinary;
}

function drawOrdinary(random: SeededRandom): ClusterSwarm {
  const pick = <Value>(...values: readonly Value[]): Value => choose(random, values);
  const roles = drawRoles(random);
  const brokers = roles.filter((role) => role.includes('broker')).length;
  const topic = (name: string): TopicPlan => {
    const replicationFactor = Math.min(brokers, pick(3, 3, 3, 2, 5));
    return {
      name,
      // Many partitions exercise the flush journal.
      partitions: pick(1, 1, 2, 3, 3, 12),
      replicationFactor,
      config: topicConfig(random, replicationFactor),
    };
  };
  const topics = pick([topic('a')], [topic('a')], [topic('a'), topic('b')]);
  const isUnflushed = topics.some(({ config }) => config['flush'] === 'os');
  const diskFaults: readonly ClusterFaultKind[] =
    random.fork('full disk').below(5) > 0 ? [] : ['full-disk', 'full-disk'];
  const extra = drawExtraPlans(random, roles);
  // Reassignments are hardest on a broker that gets metadata late while its heartbeats still
  // arrive.
  const oneWayCuts: readonly ClusterFaultKind[] =
    extra.moving === undefined ? [] : Array<'cut-one-way'>(4).fill('cut-one-way');
  return {
    roles,
    faults: [
      ...clusterFaultKinds.filter(
        (kind) => random.below(4) > 0 && !(isUnflushed && lossOfUnflushed.has(kind)),
      ),
      ...diskFaults,
      ...oneWayCuts,
      ...choose(random.fork('sickness'), sicknesses),
    ],
    faultEveryMs: pick(200, 500, 1_000),
    flushMs: pick(0, 1, 1, 8),
    latencyMs: pick(0.2, 1, 5),
    jitterMs: pick(0, 1, 10),
    sessionMs: pick(600, 1_000, 2_000),
    heartbeatMs: pick(100, 250),
    electionMs: pick(300, 500, 1_000),
    hasSkew: pick(true, false),
    crashMode: pick('prefix', 'prefix', 'prefix', 'random'),
    operatorEveryMs: pick(0, 400, 1_500),
    readers: pick(
      [],
      ['leader'],
      ['nearest'],
      ['leader', 'nearest'],
      [1 + random.below(roles.length)],
    ),
    topics,
    survivesLostDisk:
      extra.moving?.goesDownToOne !== true &&
      topics.every(
        ({ replicationFactor, config }) =>
          replicationFactor > 1 && config['min.insync.replicas'] !== '1',
      ),
    writers: Array.from({ length: pick(1, 2, 3) }, () => ({
      levels: pick(...ackMixes),
      everyMs: pick(15, 40, 80),
      valueBytes: pick(10, 100, 1_000),
    })),
    groups: Array.from({ length: pick(0, 0, 0, 1) }, () => ({
      members: pick(1, 2, 3),
      sessionMs: pick(1_000, 3_000),
      lifeMs: pick(1_000, 4_000),
    })),
    isOverBudget: false,
    ...extra,
  };
}

function topicConfig(random: SeededRandom, replicationFactor: number): Record<string, string> {
  const config: Record<string, string> = {
    'replica.lag.time.max.ms': ['300', '1000', '5000'][random.below(3)] ?? '5000',
    'segment.bytes': ['4096', '65536', '134217728'][random.below(3)] ?? '65536',
    'semi.sync.timeout.ms': ['1000', '10000'][random.below(2)] ?? '10000',
  };
  if (random.below(4) === 0) config['semi.sync.on.timeout'] = 'degrade';
  if (random.below(8) === 0) config['flush'] = 'os';
  if (replicationFactor > 1 && random.below(4) === 0) config['min.insync.replicas'] = '1';
  return config;
}

/** A topic that is repeatedly deleted and recreated while being written to. */
export interface ChurnPlan {
  readonly topic: TopicPlan;
  readonly writer: WriterPlan;
  /** Mean time for which the topic lives. */
  readonly lifeMs: number;
  /** Mean time until the topic is recreated. */
  readonly goneMs: number;
}

/** A compacted topic with few keys. */
export interface CompactedPlan {
  readonly topic: TopicPlan;
  readonly writer: WriterPlan;
  readonly keys: number;
  /** How often brokers look for something to compact. */
  readonly checkMs: number;
}

/** Controller voters are removed and added back. */
export interface VotersPlan {
  /** Mean time between two changes. */
  readonly everyMs: number;
}

/**
 * Brokers are removed and rejoin, replicas are rebalanced, and topics are expanded and
 * reconfigured.
 */
export interface ReshapingPlan {
  /** Mean time between two changes. */
  readonly everyMs: number;
}

/**
 * Frequent reassignments that are cancelled, replaced or undone, or change the replication factor.
 */
export interface MovingPlan {
  /** Mean time between two requests. */
  readonly everyMs: number;
  /**
   * Replication factor, `semi.sync.replicas` and min ISR may drop to 1, so the run loses no disks.
   */
  readonly goesDownToOne: boolean;
}

/** Storage limits set low enough for a short run to reach them. */
export type BoundsPlan = Partial<LogLimits>;

/** Optional workloads. Each draws from its own fork, so adding one leaves other seeds unchanged. */
interface ExtraPlans {
  /** Also shortens the times after which brokers are degraded and restored. */
  readonly slowFlushMs?: number | undefined;
  readonly churn?: ChurnPlan | undefined;
  readonly voters?: VotersPlan | undefined;
  readonly compacted?: CompactedPlan | undefined;
  readonly bounds?: BoundsPlan | undefined;
  readonly snapshots?: SnapshotSizes | undefined;
  /** Set to 0 to make small groups defer rebalances as large ones do. */
  readonly groupBusyBytes?: number | undefined;
  /** Partitions per step when fencing or unfencing a broker. Set low to force several steps. */
  readonly partitionsAtOnce?: number | undefined;
  /** The feature level at which the cluster forms. Default: the highest. */
  readonly initialFeatureLevel?: number | undefined;
  readonly reshaping?: ReshapingPlan | undefined;
  readonly moving?: MovingPlan | undefined;
  /** Set so low that ordinary faults outlast it, and replicas are rebuilt on other brokers. */
  readonly repairAfterMs?: number | undefined;
  /** Nodes are dealt out to this many racks, from `rack-1` on, unless they share machines. */
  readonly racks?: number | undefined;
}

/** The roles of each node. */
type Roles = readonly ('broker,controller' | 'broker' | 'controller')[];

function drawExtraPlans(random: SeededRandom, roles: Roles): ExtraPlans {
  const brokers = roles.filter((role) => role.includes('broker')).length;
  const controllers = roles.filter((role) => role.includes('controller')).length;
  return {
    // In some runs the lower limit makes every disk slow.
    slowFlushMs: choose(random.fork('slow flush'), [4, 50]),
    churn: drawChurn(random.fork('churn'), brokers),
    voters: controllers < 2 ? undefined : drawVoters(random.fork('voters')),
    compacted: drawCompacted(random.fork('compacted'), brokers),
    bounds: {
      ...drawBounds(random.fork('bounds')),
      ...drawProducerBudget(random.fork('producer budget')),
    },
    snapshots: drawSnapshots(random.fork('snapshots')),
    groupBusyBytes: random.fork('busy groups').below(2) === 0 ? 0 : undefined,
    partitionsAtOnce: random.fork('fences in steps').below(3) === 0 ? 1 : undefined,
    reshaping: drawReshaping(random.fork('reshaping')),
    moving: brokers < 2 ? undefined : drawMoving(random.fork('moving')),
    repairAfterMs: choose(random.fork('repair'), [100, 300, 300, 1_000]),
    racks: brokers > 3 && random.fork('racks').below(3) > 0 ? 3 : undefined,
  };
}

/** Returns an unusual or expensive topology for one seed in 16. */
function drawOddRoles(random: SeededRandom): Roles | undefined {
  if (random.below(16) > 0) return undefined;
  const both = 'broker,controller';
  const shapes: readonly Roles[] = [
    [both, both],
    [both, both, both, both],
    [both, both, both, both, both, 'broker', 'broker'],
    ['controller', 'controller', 'broker', 'broker', 'broker', 'broker'],
    [
      'controller',
      'controller',
      'controller',
      'controller',
      'controller',
      'broker',
      'broker',
      'broker',
    ],
  ];
  return shapes[random.below(shapes.length)];
}

function drawCompacted(random: SeededRandom, brokers: number): CompactedPlan | undefined {
  if (random.below(6) > 0) return undefined;
  return {
    topic: {
      name: 'compacted',
      partitions: 1 + random.below(2),
      replicationFactor: Math.min(brokers, 3),
      config: {
        'cleanup.policy': 'compact',
        'segment.bytes': '4096',
        'min.cleanable.dirty.ratio': '0.1',
        'max.compaction.lag.ms': '1000',
      },
    },
    writer: {
      levels: random.below(2) === 0 ? ['all'] : ['all', 'semi-sync', 'leader'],
      everyMs: 20 + random.below(40),
      valueBytes: 400,
    },
    keys: 1 + random.below(8),
    checkMs: 200 + random.below(600),
  };
}

/**
 * Makes snapshots frequent, so that controllers load and exchange them as in a long-lived cluster.
 */
function drawSnapshots(random: SeededRandom): SnapshotSizes | undefined {
  if (random.below(3) > 0) return undefined;
  return {
    everyBytes: 200 + random.below(3_000),
    trailingBytes: random.below(2) * 500,
    chunkBytes: 300 + random.below(3_000),
  };
}

function drawVoters(random: SeededRandom): VotersPlan | undefined {
  return random.below(5) > 0 ? undefined : { everyMs: 200 + random.below(1_200) };
}

function drawReshaping(random: SeededRandom): ReshapingPlan | undefined {
  return random.below(5) > 0 ? undefined : { everyMs: 50 + random.below(500) };
}

function drawMoving(random: SeededRandom): MovingPlan | undefined {
  if (random.below(4) > 0) return undefined;
  return { everyMs: 20 + random.below(200), goesDownToOne: random.below(2) === 0 };
}

function drawChurn(random: SeededRandom, brokers: number): ChurnPlan | undefined {
  if (random.below(5) > 0) return undefined;
  return {
    topic: {
      name: 'comes-and-goes',
      partitions: 1 + random.below(3),
      replicationFactor: Math.min(brokers, 2 + random.below(2)),
      config: { 'segment.bytes': '4096' },
    },
    writer: {
      levels: random.below(2) === 0 ? ['all'] : ['all', 'semi-sync', 'leader', 'none'],
      everyMs: 20 + random.below(60),
      valueBytes: 200,
    },
    lifeMs: 100 + random.below(900),
    goneMs: 1 + random.below(300),
  };
}

/** Room for so few producers that they keep moving between objects, bytes and the disk. */
function drawProducerBudget(random: SeededRandom): BoundsPlan {
  return random.below(2) === 0 ? {} : { maxProducerBytes: choose(random, [512, 1_024, 4_096]) };
}

/** Tightens about half of the limits, because one limit often masks another. */
function drawBounds(random: SeededRandom): BoundsPlan | undefined {
  if (random.below(4) > 0) return undefined;
  const tight: BoundsPlan = {
    tailCacheBytes: 0,
    maxWriteBytes: 2_048,
    maxPooledReadBytes: 8_192,
    maxUnstoredBytesPerLog: 131_072,
    maxIdleHandles: 1,
    journalFileBytes: 65_536,
    checkpointMs: 50 + random.below(500),
    compactionCheckMs: 100,
  };
  const drawn = Object.fromEntries(Object.entries(tight).filter(() => random.below(2) === 0));
  return random.below(2) === 0 ? { ...drawn, maxOpenFiles: 2 + random.below(6) } : drawn;
}
