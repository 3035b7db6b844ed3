/** Two simulated clusters on one clock, and mirrors between them. */
import { ok } from 'node:assert/strict';
import type { Client } from '../../../client/client.ts';
import type { TopicConfig } from '../../../proto/model/settings/topic-config.ts';
import { KafkaClient } from '../../../tools/lib/kafka-client/kafka-client.ts';
import { Clusters, type ClustersOptions } from '../../../tools/mirror/clusters.ts';
import { Mirror, type MirrorOptions } from '../../../tools/mirror/mirror.ts';
import { inspect, partitionsOf } from '../../../tools/mirror/promotion.ts';
import { connectWhenUp } from '../backup/disaster.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { World } from '../world.ts';
import { createCluster } from './setup.ts';

/** One cluster, with a client. */
export class Side {
  readonly cluster: SimCluster;
  readonly client: Client;

  private constructor(cluster: SimCluster, client: Client) {
    this.cluster = cluster;
    this.client = client;
  }

  static async start(world: World, roles: ClusterSwarm['roles']): Promise<Side> {
    const settings = { 'retention-check-ms': '300', 'cleaner-check-ms': '300' };
    const coordinators = { partitions: 1, segmentBytes: 1_048_576 };
    const { cluster } = createCluster(
      roles,
      { heartbeatMs: 250, settings, coordinators, usesAcls: true },
      world,
    );
    for (const node of cluster.nodes) node.start();
    return new Side(cluster, await connectWhenUp(cluster, 'application'));
  }

  get admin(): Client['admin'] {
    return this.client.admin;
  }

  async create(name: string, config: TopicConfig = {}, partitions = 1): Promise<void> {
    await this.admin.createTopic({ name, config, partitions });
  }

  async send(topic: string, ...values: string[]): Promise<void> {
    await using producer = this.client.producer();
    for (const value of values) await producer.send({ topic, partition: 0, key: value, value });
  }

  /** The committed records, as `partition@offset key=value`, and with their time if asked. */
  async read(topic: string, withTime = false): Promise<string[]> {
    const records: string[] = [];
    for await (const record of this.client.reader({ topic, from: 'earliest', follow: false })) {
      const time = withTime ? ` at ${record.timestamp}` : '';
      records.push(
        `${record.partition}@${record.offset} ${String(record.key)}=${String(record.value)}${time}`,
      );
    }
    return records.sort();
  }

  async commit(group: string, topic: string, offset: bigint): Promise<void> {
    await this.client.groups.reset(group, { topic, to: { offset } });
  }

  async committed(group: string): Promise<number[]> {
    const described = await this.client.groups.describe(group).catch(() => undefined);
    return described?.partitions.map(({ committedOffset }) => Number(committedOffset)) ?? [];
  }

  connectKafka(host: string): KafkaClient {
    const { clock } = this.cluster.world.time;
    const network = this.cluster.rpc.host(host, clock);
    return new KafkaClient({
      brokers: this.cluster.addresses,
      runtime: { clock, dial: (address, open) => network.dial(address, open) },
    });
  }
}

export interface RunningMirror {
  readonly mirror: Mirror;
  /** Resolves to whether it ended by itself. */
  readonly ended: Promise<boolean>;
  readonly kill: () => void;
}

const single: ClusterSwarm['roles'] = ['broker,controller'];

export class MirrorScene {
  readonly world: World;
  readonly source: Side;
  readonly target: Side;
  readonly warnings: string[] = [];
  /** For the commands other than `run`. */
  readonly clusters: Clusters;
  #hosts = 0;

  private constructor(world: World, source: Side, target: Side) {
    this.world = world;
    this.source = source;
    this.target = target;
    this.clusters = this.select({});
  }

  static play(
    script: (scene: MirrorScene) => Promise<void>,
    { seed = 1, source = single, target = single } = {},
  ): Promise<void> {
    const world = new World(2 * seed);
    const run = async (): Promise<void> => {
      const sides = await Promise.all([
        Side.start(world, source),
        Side.start(new World(2 * seed + 1, world.time), target),
      ]);
      await script(new MirrorScene(world, ...sides));
    };
    return world.time.complete(run(), 300_000);
  }

  /** Takes no lock, so that several can copy at once. */
  startMirror(options: Partial<MirrorOptions> = {}): RunningMirror {
    const killed = new AbortController();
    const clusters = this.select({ signal: killed.signal });
    const mirror = new Mirror(clusters, {
      intervalMs: 500,
      bytesPerSecond: Infinity,
      copiesAcls: false,
      overrides: new Map(),
      replicationFactor: undefined,
      skips: [],
      note: () => undefined,
      warn: (warning) => void this.warnings.push(warning),
      ...options,
    });
    const kill = (): void => {
      killed.abort();
      for (const client of [clusters.source, clusters.local]) client.close();
    };
    return {
      mirror,
      kill,
      ended: mirror.run().then(
        () => true,
        () => false,
      ),
    };
  }

  /** Runs a mirror until it has caught up. */
  async copyAll(options?: Partial<MirrorOptions>): Promise<void> {
    const { kill } = this.startMirror(options);
    await this.untilCaughtUp();
    kill();
  }

  untilCaughtUp(): Promise<void> {
    return this.until('the mirror has caught up', async () => {
      const { partitions, problems } = await inspect(
        this.clusters,
        await this.clusters.persist(() => this.clusters.survey()),
      );
      return (
        problems.length === 0 &&
        partitions.every(
          ({ source, mirror }) => mirror.end === source.stableEnd && mirror.start === source.start,
        )
      );
    });
  }

  untilCommitted(group: string, offset: number): Promise<void> {
    return this.until(
      `the offset of group "${group}" is copied`,
      async () => (await this.target.committed(group))[0] === offset,
    );
  }

  /** Runs a mirror until it reports a problem, and for a while longer. Resolves to its problems. */
  async findProblems(options?: Partial<MirrorOptions>): Promise<string> {
    const { mirror, kill } = this.startMirror(options);
    await this.until('the mirror has a problem', () => mirror.problems.length > 0);
    await this.world.sleep(1_000);
    kill();
    return mirror.problems.join('\n');
  }

  /** Resolves to the differences that `mirror verify` would print. */
  async verify(): Promise<string[]> {
    const topics = (await this.clusters.survey()).flatMap((pair) => ('local' in pair ? pair : []));
    const problems: string[] = [];
    for (const { topic, partition } of partitionsOf(topics))
      problems.push(
        ...(
          await this.clusters.persist(async () =>
            (await this.clusters.openPair(topic, partition)).verify(),
          )
        ).problems,
      );
    return problems;
  }

  async until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    for (
      const deadlineMs = this.world.time.now() + 30_000;
      !(await condition());
      await this.world.sleep(200)
    )
      ok(this.world.time.now() < deadlineMs, `never: ${what}`);
  }

  /** Connects as another command would, by default for every topic and group. */
  select(options: Partial<ClustersOptions>): Clusters {
    const host = `mirror-${++this.#hosts}`;
    const [source, local] = [this.source.connectKafka(host), this.target.connectKafka(host)];
    return new Clusters({
      source,
      local,
      client: this.target.client,
      signal: new AbortController().signal,
      selectsTopic: () => true,
      selectsGroup: () => true,
      ...options,
    });
  }
}
