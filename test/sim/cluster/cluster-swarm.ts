/**
 * What a seed decides about a whole cluster before anything runs: its shape, how slow things are, what
 * the topics are like, and which faults there are at all. About a quarter of the kinds is left out of
 * each run, since some bugs only show where nothing else disturbs (swarm testing).
 */
import type { Acks } from '../../../proto/model/acks.ts';
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { drawExtraPlans, drawOddRoles, type ExtraPlans } from './extra-plans.ts';

export const clusterFaultKinds = [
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
/**
 * With `lose-disks`, which no promise covers, `full-disk` and `cut-off-leader`, which only some seeds have, those of
 * storage that goes back, and those of `delayed.ts`, `bridged.ts` and `skipping.ts`.
 */
export type ClusterFaultKind =
  | (typeof clusterFaultKinds)[number]
  | 'lose-disks'
  | 'full-disk'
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

export interface UncleanPlan {
  readonly rounds: number;
  /** Who is away may lose its disk; with `unclean.recovery=longest` that needs no operator. */
  readonly losesDisks: boolean;
}

export interface ClusterSwarm extends ExtraPlans {
  readonly roles: readonly ('broker,controller' | 'broker' | 'controller')[];
  readonly faults: readonly ClusterFaultKind[];
  /** Mean time between two faults. */
  readonly faultEveryMs: number;
  readonly flushMs: number;
  readonly latencyMs: number;
  readonly jitterMs: number;
  readonly sessionMs: number;
  readonly heartbeatMs: number;
  readonly electionMs: number;
  readonly hasSkew: boolean;
  /** What a power loss leaves of the unflushed writes of a file: the first ones, or any. */
  readonly crashMode: 'prefix' | 'random';
  /** How often somebody administers; 0: never. */
  readonly operatorEveryMs: number;
  readonly readers: readonly ('leader' | 'nearest' | number)[];
  readonly topics: readonly TopicPlan[];
  /** Every topic keeps its promises when one replica loses its storage. */
  readonly survivesLostDisk: boolean;
  readonly writers: readonly WriterPlan[];
  readonly groups: readonly GroupPlan[];
  /** More disks are lost than the promises cover. */
  readonly isOverBudget: boolean;
  /** After the faults a majority of the controllers loses its disks, and what is left is recovered. */
  readonly losesQuorum?: boolean;
  /** Amid the faults the controllers are lost, and recovered from what one of them had so long before. */
  readonly forgetsMs?: number;
  /** Amid the faults replicas that are behind are elected uncleanly. */
  readonly unclean?: UncleanPlan;
  /** Records are deleted meanwhile: replicas may begin at different offsets. */
  readonly deletesRecords?: boolean;
  /** Page caches are lost, earlier copies of disks put back, and topics change when they flush. */
  readonly goesBack?: boolean;
  /** Messages are late and nothing else happens: what was acknowledged at `leader` has to survive too. */
  readonly isOnlyDelayed?: boolean;
  /** Leaders move all the time, and nodes that were cut off from the controllers learn of it by a snapshot. */
  readonly skipsChanges?: boolean;
  /** Of changes that a controller keeps for brokers; no seed draws it. */
  readonly metadataHistoryBytes?: number;
  /** Of every node, by name; no seed draws any. */
  readonly settings?: Readonly<Record<string, string>>;
}

/** With `flush=os` they count as a lost storage, and more than one of them is beyond the promises. */
const lossOfUnflushed: ReadonlySet<ClusterFaultKind> = new Set(['power', 'power-all', 'lose-disk']);

const combined = 'broker,controller' as const;

export function drawClusterSwarm(random: SeededRandom): ClusterSwarm {
  const swarm = drawOrdinary(random);
  // Only where the controllers are nodes of their own does a leader keep its session without its followers.
  const isCut = swarm.roles.includes('controller') && random.fork('leader cuts').below(3) === 0;
  return isCut ? withLeaderCuts(swarm) : swarm;
}

/** Half of the faults cut a leader off, mostly for longer than its followers may lag. */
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

function drawOrdinary(random: SeededRandom): ClusterSwarm {
  const pick = <Value>(...values: readonly Value[]): Value => {
    const value = values[random.below(values.length)];
    if (value === undefined) throw new Error('there is always something to pick');
    return value;
  };
  const ordinary = pick<ClusterSwarm['roles']>(
    [combined],
    [combined, combined, combined],
    [combined, combined, combined],
    [combined, combined, combined],
    ['controller', 'broker', 'broker', 'broker'],
    ['controller', 'controller', 'controller', 'broker', 'broker', 'broker'],
    [combined, combined, combined, 'broker'],
    [combined, combined, combined, combined, combined],
  );
  const roles = drawOddRoles(random.fork('roles')) ?? ordinary;
  const brokers = roles.filter((role) => role.includes('broker')).length;
  const levels: readonly (readonly Acks[])[] = [
    ['all'],
    ['all'],
    ['semi-sync'],
    ['semi-sync'],
    ['leader'],
    ['all', 'semi-sync'],
    ['all', 'semi-sync', 'leader', 'none'],
  ];
  const topic = (name: string): TopicPlan => {
    const replicationFactor = Math.min(brokers, pick(3, 3, 3, 2, 5));
    return {
      name,
      // With many of them one flush goes into the journal.
      partitions: pick(1, 1, 2, 3, 3, 12),
      replicationFactor,
      config: topicConfig(random, replicationFactor),
    };
  };
  const topics = pick([topic('a')], [topic('a')], [topic('a'), topic('b')]);
  const isUnflushed = topics.some(({ config }) => config['flush'] === 'os');
  const some: readonly ClusterFaultKind[] =
    random.fork('full disk').below(5) > 0 ? [] : ['full-disk', 'full-disk'];
  const extra = drawExtraPlans(random, roles);
  // Moves are hardest on a broker that hears of them late, and is heard all the while.
  const late: readonly ClusterFaultKind[] =
    extra.moving === undefined ? [] : Array<'cut-one-way'>(4).fill('cut-one-way');
  return {
    roles,
    faults: [
      ...clusterFaultKinds.filter(
        (kind) => random.below(4) > 0 && !(isUnflushed && lossOfUnflushed.has(kind)),
      ),
      ...some,
      ...late,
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
      levels: pick(...levels),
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
