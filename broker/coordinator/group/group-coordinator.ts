/**
 * Which groups this node coordinates: those of the partitions of the internal topic that it leads. A
 * shard begins when a leadership begins and ends with it; what it knew is in the log.
 */
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { formatHostPort } from '../../../proto/model/host-port.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import type { LeaderEpoch } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import type { Partition } from '../../replication/partition.ts';
import type { ReplicaManager } from '../../replication/replica-manager.ts';
import { replicaGroupLog } from './group-log.ts';
import { GroupShard } from './group-shard.ts';
import { groupPartitionOf, groupsTopicOf } from './internal-topic.ts';
import { LoadNews } from './load-news.ts';

export interface GroupCoordinatorOptions {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly image: () => MetadataImage;
  readonly table: () => ReplicaManager | undefined;
  /** Calls back after each change of the image. */
  readonly watchImage: (callback: () => void) => () => void;
  /** Has the internal topic made. */
  readonly createTopic: () => Promise<void>;
  /** How long the offsets of a group without members are kept; negative: for ever. */
  readonly offsetsRetentionMs: number;
  /** What is taken for now when offsets expire, in milliseconds since 1970. */
  readonly expiryTime: () => number;
  /** Of the journal of each shard. */
  readonly busyBytes?: number | undefined;
}

/** A node that coordinates a group, and where clients reach it. */
export interface CoordinatorAddress {
  readonly nodeId: NodeId;
  readonly host: string;
  readonly port: number;
}

interface Led {
  readonly epoch: LeaderEpoch;
  shard: GroupShard;
}

const tickMs = 200;
const reloadMs = 200;
/** How often offsets are looked at that nobody may need any more. */
const expiryCheckMs = 60_000;
/** How long the first use of a group waits for the internal topic. */
const createMsMax = 8_000;

export class GroupCoordinator {
  readonly #options: GroupCoordinatorOptions;
  readonly #led = new Map<Partition, Led>();
  readonly #watched = new Set<Partition>();
  readonly #news: LoadNews;
  readonly #stopWatching: () => void;
  /** The last one whose topics were looked at. */
  #seen: MetadataImage | undefined;
  #creating: Promise<void> | undefined;
  #isTicking = false;
  #expiredMs = 0;
  #isClosed = false;

  constructor(options: GroupCoordinatorOptions) {
    this.#options = options;
    this.#news = new LoadNews(options.logger);
    this.#stopWatching = options.watchImage(() => this.#onImage());
  }

  /** The shard of a group. Throws NOT_COORDINATOR, with who is, or COORDINATOR_LOADING. */
  shardOf(group: string): GroupShard {
    const { nodeId, image, table } = this.#options;
    const topic = groupsTopicOf(image());
    if (topic === undefined)
      throw new HighwaterError('NOT_COORDINATOR', 'this broker knows of no log of groups yet');
    const partition = partitionNumber(groupPartitionOf(group, topic));
    const replica = table()?.find(topic.topicId, partition);
    if (replica !== undefined) this.#look(replica);
    const led = replica === undefined ? undefined : this.#led.get(replica);
    if (led !== undefined) return led.shard;
    const state = topic.partitions.get(partition);
    // Replicas follow the metadata a moment later; one that has stepped down by itself is not waited for.
    if (state?.leader === nodeId && epochOf(replica) < state.leaderEpoch)
      throw new HighwaterError('COORDINATOR_LOADING', 'the group log is being opened');
    const address = this.#addressOf(group);
    throw new HighwaterError('NOT_COORDINATOR', `this broker does not coordinate ${group}`, {
      facts:
        address === undefined ? {} : { leader: address.nodeId, address: formatHostPort(address) },
    });
  }

  /** Which broker coordinates a group. The first question of a cluster has the internal topic made. */
  async find(group: string): Promise<CoordinatorAddress> {
    this.#knowsTopics();
    if (groupsTopicOf(this.#options.image()) === undefined) await this.#create();
    const address = this.#addressOf(group);
    if (address === undefined)
      throw new HighwaterError('LEADER_NOT_AVAILABLE', 'the group log has no leader at present');
    return address;
  }

  /** The shards of everything that this node leads. Throws COORDINATOR_LOADING until all of them are ready. */
  shards(): GroupShard[] {
    const { nodeId, image, table } = this.#options;
    this.#knowsTopics();
    const topic = groupsTopicOf(image());
    if (topic === undefined) return [];
    const partitions = Array.from(topic.partitions.values());
    // The next leader may be this node: nobody else would tell of its groups.
    if (partitions.some(({ leader }) => leader === undefined))
      throw new HighwaterError('LEADER_NOT_AVAILABLE', 'a group log has no leader at present');
    const led = partitions.filter(({ leader }) => leader === nodeId);
    return led.map(({ partition }) => {
      const replica = table()?.find(topic.topicId, partition);
      const shard = replica === undefined ? undefined : this.#led.get(replica)?.shard;
      if (shard?.isReady === true) return shard;
      throw new HighwaterError('COORDINATOR_LOADING', 'the group log is being read');
    });
  }

  /** The partitions of the internal topic that `shards` leaves out. */
  ledElsewhere(): number[] {
    const { nodeId, image } = this.#options;
    const all = Array.from(groupsTopicOf(image())?.partitions.values() ?? []);
    return all.filter(({ leader }) => leader !== nodeId).map(({ partition }) => partition);
  }

  close(): void {
    this.#isClosed = true;
    this.#stopWatching();
    for (const { shard } of this.#led.values()) shard.close();
    this.#led.clear();
  }

  /** Before it has followed the metadata up to its registration, a broker cannot say what there is not. */
  #knowsTopics(): void {
    if (this.#options.table() === undefined)
      throw new HighwaterError('LEADER_NOT_AVAILABLE', 'this broker has only just started');
  }

  #addressOf(group: string): CoordinatorAddress | undefined {
    const image = this.#options.image();
    const topic = groupsTopicOf(image);
    if (topic === undefined) return undefined;
    const partition = partitionNumber(groupPartitionOf(group, topic));
    const leader = topic.partitions.get(partition)?.leader;
    const broker = leader === undefined ? undefined : image.brokers.get(leader);
    return broker === undefined
      ? undefined
      : { nodeId: broker.nodeId, host: broker.host, port: broker.port };
  }

  async #create(): Promise<void> {
    this.#creating ??= this.#options.createTopic().finally(() => {
      this.#creating = undefined;
    });
    await this.#creating;
    const { clock, image, watchImage } = this.#options;
    if (groupsTopicOf(image()) !== undefined) return;
    await new Promise<void>((resolve) => {
      const over = (): void => {
        timer.cancel();
        stop();
        resolve();
      };
      const timer = clock.after(createMsMax, over);
      const stop = watchImage(() => {
        if (groupsTopicOf(image()) !== undefined) over();
      });
    });
  }

  #onImage(): void {
    const { image, table } = this.#options;
    const { topics } = image();
    if (this.#isClosed || topics === this.#seen?.topics) return;
    const before = this.#seen;
    this.#seen = image();
    // Replicas are opened behind the image.
    void table()
      ?.settled()
      .then(() => this.#scan());
    this.#scan();
    if (before === undefined || !hasOtherTopics(before.topics, topics)) return;
    for (const { shard } of this.#led.values()) shard.topicsChanged(before);
  }

  #scan(): void {
    const { image, table } = this.#options;
    const topic = groupsTopicOf(image());
    if (topic === undefined || this.#isClosed) return;
    for (const partition of topic.partitions.keys()) {
      const replica = table()?.find(topic.topicId, partition);
      if (replica === undefined) continue;
      this.#watch(replica);
      this.#look(replica);
    }
  }

  /** Looks again whenever the replica's role or watermark moves. */
  #watch(replica: Partition): void {
    // One that has stopped never moves again, and would be kept for good.
    if (this.#watched.has(replica) || replica.isStopped) return;
    this.#watched.add(replica);
    const again = (): void => {
      if (this.#isClosed || replica.isStopped) this.#watched.delete(replica);
      else replica.onceChanged(again);
      this.#look(replica);
    };
    replica.onceChanged(again);
  }

  /** Begins or ends the shard of a replica as its role says. */
  #look(replica: Partition): void {
    const { leadership } = replica;
    const led = this.#led.get(replica);
    if (leadership !== undefined && led?.epoch === leadership.epoch) return;
    if (led !== undefined) {
      this.#led.delete(replica);
      led.shard.close();
    }
    if (leadership !== undefined && !this.#isClosed) this.#begin(replica, leadership.epoch);
  }

  #begin(replica: Partition, epoch: LeaderEpoch): void {
    const { clock, logger, image, busyBytes } = this.#options;
    const shard = new GroupShard({
      log: replicaGroupLog(replica, epoch, clock),
      clock,
      image,
      busyBytes,
      onEvent: ({ event, ...fields }) =>
        logger.info(event, 'The members of a group have changed.', fields),
      onFailed: (code) => this.#restart(replica, shard, code),
    });
    this.#led.set(replica, { epoch, shard });
    shard.load().then(
      () => {
        if (shard.isReady) this.#news.loaded(replica, epoch);
      },
      (error: unknown) => this.#restart(replica, shard, HighwaterError.from(error).code),
    );
    this.#tickOn();
  }

  /** The shard is over and the node may still lead: what is in the log is read again. */
  #restart(replica: Partition, shard: GroupShard, code: string): void {
    shard.close();
    if (this.#led.get(replica)?.shard !== shard) return;
    this.#news.failed(replica, code);
    this.#options.clock.after(reloadMs, () => {
      if (this.#led.get(replica)?.shard !== shard) return;
      this.#led.delete(replica);
      this.#look(replica);
    });
  }

  #tickOn(): void {
    if (this.#isTicking) return;
    this.#isTicking = true;
    this.#options.clock.after(tickMs, () => {
      this.#isTicking = false;
      for (const { shard } of this.#led.values()) shard.tick();
      this.#maybeExpire();
      if (this.#led.size > 0 && !this.#isClosed) this.#tickOn();
    });
  }

  #maybeExpire(): void {
    const { clock, expiryTime, offsetsRetentionMs } = this.#options;
    if (offsetsRetentionMs < 0) return;
    const nowMs = clock.now();
    if (nowMs - this.#expiredMs < Math.min(expiryCheckMs, offsetsRetentionMs / 4)) return;
    this.#expiredMs = nowMs;
    const times = { nowMs: expiryTime(), retentionMs: offsetsRetentionMs };
    for (const { shard } of this.#led.values()) shard.expire(times);
  }
}

/** The epoch that a replica has come to; -1 before it is open. */
function epochOf(replica: Partition | undefined): number {
  return replica?.leaderEpoch ?? -1;
}

/** True if topics came, went or grew; not if only their leaders changed. */
function hasOtherTopics(before: MetadataImage['topics'], after: MetadataImage['topics']): boolean {
  for (const change of after.changesSince(before))
    if (change.before?.partitions.size !== change.after?.partitions.size) return true;
  return false;
}
