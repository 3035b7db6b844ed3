/**
 * The `--tiered` variant: the ordinary topics keep almost nothing locally, their bucket misbehaves,
 * and leaders change during uploads. The final audit then reads every replica through the bucket.
 */
import { type Client, openClient } from '../../../../client/client.ts';
import { partitionOf } from '../../../../proto/metadata/image.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import {
  type BucketBehavior,
  type BucketRequest,
  promptResponse,
} from '../../../support/runtime/memory-bucket.ts';
import type { CommittedRecordsChecker } from '../../checkers/durability.ts';
import { parseBucketKey, TieringChecker } from '../../checkers/tiering.ts';
import { choose, Violation } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { ClusterSwarm, TopicPlan } from '../swarm.ts';

const settleMs = 30_000;
/** Long enough for a leadership transfer. */
const slowMs = 400;

export const tieredGoals: readonly string[] = [
  'leader changed during an upload',
  'bucket write delayed past its timeout',
  'remote-upload-failed FENCED_LEADER_EPOCH',
  'remote-upload-failed REMOTE_STORAGE_UNAVAILABLE',
  'remote-read-failed CORRUPT_LOG',
  'manifest page listed',
  'remote start raised',
  'orphan removed',
  'replica audited through the bucket',
];

export function withTiering(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  // The other workloads expect every record from offset 0.
  const deletes =
    swarm.readers.length + swarm.groups.length === 0 &&
    !swarm.hasKafkaGroups &&
    random.below(3) > 0;
  const config = {
    'remote.storage.enable': 'true',
    'remote.upload.interval.ms': choose(random, ['100', '400', '1000']),
    'segment.bytes': '4096',
    'local.retention.bytes': '0',
    'local.retention.ms': choose(random, ['0', '500', '-2']),
    ...(deletes ? { 'retention.bytes': '6000' } : {}),
  };
  const tiered = (topic: TopicPlan): TopicPlan => ({
    ...topic,
    config: { ...topic.config, ...config },
  });
  const { churn } = swarm;
  return {
    ...swarm,
    topics: swarm.topics.map(tiered),
    churn: churn && { ...churn, topic: tiered(churn.topic) },
    ...(deletes ? { deletesRecords: true, churn: undefined } : {}),
    settings: {
      'retention-check-ms': '1000',
      'backup-interval-ms': '1000',
      // Longer than the faults last, so that no paused leader outlives a deleted topic.
      'backup-retention-ms': '8000',
      ...swarm.settings,
    },
    tiering: {
      checkMs: 100,
      objectsPerPage: choose(random, [2, 8]),
      blockCacheBytes: choose(random, [128 * 1024, 4 * 1024 * 1024]),
      orphanGraceMs: choose(random, [50, 200]),
    },
  };
}

export class SimTiering {
  readonly #cluster: SimCluster;
  readonly #checker: TieringChecker;
  readonly #random: SeededRandom;
  /** One request in this many misbehaves. */
  readonly #faultEvery: number;
  #client: Promise<Client> | undefined;
  #outageEndMs = 0;
  #nextTransferMs = 0;

  constructor(cluster: SimCluster, committed: CommittedRecordsChecker) {
    this.#cluster = cluster;
    this.#checker = new TieringChecker(cluster, committed);
    this.#random = cluster.world.random.fork('bucket');
    this.#faultEvery = choose(this.#random, [5, 12, 40]);
    cluster.world.watch(this.#checker);
    cluster.bucket.behavior = (request) => this.#misbehave(request);
  }

  heal(): void {
    this.#cluster.bucket.behavior = () => promptResponse;
  }

  /** Waits until the bucket holds exactly the committed records of the existing topics. */
  async settle(): Promise<void> {
    const { time } = this.#cluster.world;
    // One clock starts a deleted topic's grace period, and a second must agree that it has ended.
    const walls = this.#cluster.nodes.map(({ wallMs }) => wallMs).filter((wallMs) => wallMs > 0);
    const deadlineMs = time.now() + settleMs + Math.max(...walls) - Math.min(...walls);
    for (;;) {
      await time.advance(100);
      await time.complete(this.#releaseHeldPoints(), settleMs);
      const unfinished = this.#checker.findUnfinished();
      if (unfinished === undefined) break;
      if (time.now() > deadlineMs) throw new Violation('rule bucket-catches-up', unfinished);
    }
    // The audit does not retry, so let followers reload their manifests and forget failed reads.
    await time.advance(1_300);
  }

  /** Points are held after unclean elections, and keep deleted topics in the bucket. */
  async #releaseHeldPoints(): Promise<void> {
    const cluster = this.#cluster;
    const held = cluster.nodes.flatMap(({ running }) => running?.broker?.backupStatus?.held ?? []);
    for (const sequence of new Set(held.map((point) => point.sequence)))
      await (await this.#connect()).admin.backups.release(sequence);
  }

  #connect(): Promise<Client> {
    const cluster = this.#cluster;
    this.#client ??= openClient(cluster.clientRuntime('tiering-admin'), {
      brokers: cluster.addresses,
    }).catch((error: unknown) => {
      this.#client = undefined;
      throw error;
    });
    return this.#client;
  }

  #misbehave({ kind, key }: BucketRequest): BucketBehavior {
    // Backups share the bucket, and must not change what a seed does to the partitions.
    if (!/^(manifests|data)\//.test(key)) return promptResponse;
    const { world } = this.#cluster;
    const random = this.#random;
    const respondsAfterMs = 2 + random.below(30);
    const normal = { appliedAfterMs: random.below(respondsAfterMs), respondsAfterMs };
    const slow = { appliedAfterMs: random.below(slowMs), respondsAfterMs: slowMs };
    const refused = { appliedAfterMs: undefined, respondsAfterMs, failure: 'denied' } as const;
    if (world.time.now() < this.#outageEndMs) return refused;
    if (kind === 'put' && world.time.now() >= this.#nextTransferMs && random.below(3) === 0) {
      this.#nextTransferMs = world.time.now() + random.below(2_000);
      this.#transferLeader(key).catch(() => undefined);
      return slow;
    }
    if (random.below(this.#faultEvery) > 0) return normal;
    switch (random.below(4)) {
      case 0:
        if (random.below(4) === 0) this.#outageEndMs = world.time.now() + random.below(1_500);
        return refused;
      case 1:
        return slow;
      case 2:
        return kind === 'get'
          ? { ...normal, corrupts: true }
          : { ...normal, failure: 'unavailable' };
      default:
        if (kind === 'put') world.reach('bucket write delayed past its timeout');
        return {
          appliedAfterMs: respondsAfterMs + random.below(900),
          respondsAfterMs,
          failure: 'unavailable',
        };
    }
  }

  async #transferLeader(key: string): Promise<void> {
    const cluster = this.#cluster;
    const parsed = parseBucketKey(key);
    const topic = parsed && cluster.image.topics.get(parsed.topicId);
    const state = parsed && topic?.partitions.get(parsed.partition);
    if (topic === undefined || state === undefined || state.isr.length < 2) return;
    const leader = choose(
      this.#random,
      state.isr.filter((node) => node !== state.leader),
    );
    const upload = cluster.world.sleep(slowMs);
    const { admin } = await this.#connect();
    await admin.electLeader(
      { topic: topic.name, partition: state.partition },
      { leader, timeoutMs: slowMs },
    );
    await upload;
    if (partitionOf(cluster.image, topic.topicId, state.partition)?.leader === leader)
      cluster.world.reach('leader changed during an upload');
  }
}
