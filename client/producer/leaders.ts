/** Who sends for each partition, as the pushed metadata says; and the pass over what waits too long. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import { addressOf, leaderOf } from '../metadata/cluster-view.ts';
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import type { LeaderSender } from './leader-sender.ts';
import { Obstacles } from './obstacles.ts';
import type { PartitionProducer } from './partition-producer.ts';

/** A deposed leader that lives answers within this; then what is on its way there is given up. */
const lastWordsMs = 100;

export interface LeadersOptions {
  readonly clock: Clock;
  readonly metadata: MetadataWatcher;
  readonly createSender: (address: string) => LeaderSender;
  readonly sweepMs: number;
  /** Looks at the deadlines of what is in no partition yet; true if that has to be done again for its own sake. */
  readonly expire: (nowMs: number) => boolean;
  /** Nothing waits for an answer. */
  readonly calm: () => void;
  /** A partition has left the metadata. */
  readonly dropped: () => void;
}

export class Leaders {
  readonly #options: LeadersOptions;
  readonly #senders = new Map<string, LeaderSender>();
  readonly #partitions = new Set<PartitionProducer>();
  /** Those that may hold a batch: a pass costs by what waits, however many partitions were written before. */
  readonly #watched = new Set<PartitionProducer>();
  readonly #obstacles = new Obstacles();
  readonly #timers = new Set<Timer>();
  #sweepTimer: Timer | undefined;
  /** As it was at the first question of this turn. */
  #wereIdle: boolean | undefined;
  #end: HighwaterError | undefined;

  constructor(options: LeadersOptions) {
    this.#options = options;
  }

  /** Looks after a partition from here on. */
  add(partition: PartitionProducer): void {
    this.#partitions.add(partition);
    this.#assign(partition);
  }

  partitions(): Iterable<PartitionProducer> {
    return this.#partitions;
  }

  /** Why they were closed: no partition is known any more. */
  get end(): HighwaterError | undefined {
    return this.#end;
  }

  /** The metadata has changed. */
  refresh(): void {
    for (const partition of this.#partitions) this.#assign(partition);
  }

  /** False if the last connection to the broker was lost, and it has not answered since. */
  reaches(leader: NodeId): boolean {
    const broker = this.#options.metadata.view.brokers.get(leader);
    return broker === undefined || (this.#senders.get(addressOf(broker))?.reach.check() ?? true);
  }

  /** A refusal may name who is about to lead: the connection to it is made while the lead moves. */
  expectSuccessor({ facts }: HighwaterError): void {
    const broker = this.#options.metadata.view.brokers.get(Number(facts['successor']) as NodeId);
    if (broker !== undefined && this.#end === undefined)
      this.#senderTo(addressOf(broker)).connect();
  }

  /** No leader owed an answer when this turn began: what one turn sends to several leaders leaves together. */
  get areIdle(): boolean {
    if (this.#wereIdle === undefined) {
      this.#wereIdle = !this.#isAnyBusy();
      this.#options.clock.soon(() => {
        this.#wereIdle = undefined;
      });
    }
    return this.#wereIdle;
  }

  /** A leader owes no more answers; if none does, what gathers for any leaves. */
  becameIdle(): void {
    if (this.#isAnyBusy()) return;
    this.#wereIdle = undefined;
    for (const sender of this.#senders.values()) sender.pump();
  }

  /** Something waits, in that partition or in none yet: deadlines and silence are looked at until nothing does. */
  watch(partition?: PartitionProducer): void {
    if (partition !== undefined) this.#watched.add(partition);
    if (this.#sweepTimer !== undefined) return;
    this.#sweepTimer = this.#options.clock.after(this.#options.sweepMs, () => {
      this.#sweepTimer = undefined;
      this.#sweep();
    });
  }

  /** Resolves once every leader has read what was sent to it: `close` would drop what is still on its way. */
  async finish(): Promise<void> {
    await Promise.all(Array.from(this.#senders.values(), (sender) => sender.finish()));
  }

  close(error: HighwaterError): void {
    this.#end ??= error;
    this.#sweepTimer?.cancel();
    for (const timer of this.#timers) timer.cancel();
    for (const partition of this.#partitions) {
      partition.sender = undefined;
      partition.failAll(error);
    }
    for (const sender of this.#senders.values()) sender.close();
    this.#partitions.clear();
    this.#watched.clear();
    this.#senders.clear();
  }

  #isAnyBusy(): boolean {
    for (const sender of this.#senders.values()) if (sender.isBusy) return true;
    return false;
  }

  #assign(partition: PartitionProducer): void {
    const { view } = this.#options.metadata;
    const { topicId, name } = partition.topic;
    const topic = view.topicsById.get(topicId);
    if (topic === undefined)
      return this.#drop(partition, new HighwaterError('UNKNOWN_TOPIC', `${name} was deleted`));
    if (partition.partition >= topic.partitions.length) {
      const message = `${name}/${partition.partition} was forgotten with a lost quorum`;
      return this.#drop(partition, new HighwaterError('UNKNOWN_PARTITION', message));
    }
    const leader = leaderOf(view, topicId, partition.partition);
    // While there is none the last one is asked on: it may not have heard, and then nothing is lost.
    if (leader === undefined) return;
    const sender = this.#senderTo(addressOf(leader.broker));
    const before = partition.sender;
    const isSame = before === sender && partition.leaderEpoch === leader.partition.leaderEpoch;
    if (isSame) return;
    partition.sender = sender;
    partition.leaderEpoch = leader.partition.leaderEpoch;
    partition.queue.leaderChanged();
    if (before !== undefined && before !== sender && partition.queue.inFlightCount > 0)
      this.#abandonLater(before, partition);
    partition.wake();
  }

  #drop(partition: PartitionProducer, error: HighwaterError): void {
    this.#partitions.delete(partition);
    this.#options.dropped();
    partition.sender = undefined;
    partition.failAll(error);
  }

  #abandonLater(before: LeaderSender, partition: PartitionProducer): void {
    const timer = this.#options.clock.after(lastWordsMs, () => {
      this.#timers.delete(timer);
      before.abandon(partition);
    });
    this.#timers.add(timer);
  }

  #senderTo(address: string): LeaderSender {
    let sender = this.#senders.get(address);
    if (sender === undefined) {
      this.#closeFormer();
      sender = this.#options.createSender(address);
      this.#senders.set(address, sender);
    }
    return sender;
  }

  /** Senders to where no broker is any more, once they owe nothing and no partition counts on them. */
  #closeFormer(): void {
    const present = new Set(Array.from(this.#options.metadata.view.brokers.values(), addressOf));
    for (const [address, sender] of this.#senders) {
      if (present.has(address) || sender.isBusy) continue;
      if ([...this.#partitions].some((partition) => partition.sender === sender)) continue;
      sender.close();
      this.#senders.delete(address);
    }
  }

  #sweep(): void {
    const nowMs = this.#options.clock.now();
    let isWaiting = this.#options.expire(nowMs);
    for (const partition of this.#watched) {
      if (!partition.queue.isEmpty) partition.expire(nowMs);
      if (partition.queue.isEmpty) {
        this.#watched.delete(partition);
        continue;
      }
      isWaiting = true;
      partition.tellObstacle(this.#obstacles);
      // No silence of a leader would show that the broker hangs which is to tell of one.
      if (partition.sender === undefined) this.#options.metadata.requestUpdate();
    }
    for (const sender of this.#senders.values()) sender.checkSilence(nowMs);
    if (isWaiting) this.watch();
    else this.#options.calm();
  }
}
