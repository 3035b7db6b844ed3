/**
 * Routes each partition to the `BrokerSender` of its leader, following the metadata. While batches
 * are incomplete, a periodic sweep expires them and checks the brokers for liveness.
 */

import type { ProduceResponse } from '../../proto/generated/highwater/v1/produce.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId, TopicId } from '../../proto/model/ids.ts';
import { findCodec, loadCompression } from '../../proto/records/compression/codecs.ts';
import { compressionId } from '../../proto/records/compression-id.ts';
import type { Timer } from '../../proto/runtime/clock.ts';
import { describeCause, stallMs } from '../client-log.ts';
import { roundTripMs } from '../connection/distance.ts';
import type { ClientContext } from '../context/client-context.ts';
import { addressOf, leaderOf } from '../metadata/cluster-view.ts';
import { BrokerSender } from './broker-sender.ts';
import {
  BlockedErrors,
  type PartitionLeader,
  type PartitionProducer,
  type PendingBatch,
} from './partition-producer.ts';
import { type ProducerSettings, sweepIntervalMs } from './producer-options.ts';

/** How long beyond a round trip to wait for a former leader's responses, before retrying at the new one. */
const formerLeaderGraceMs = 100;

interface SenderHooks {
  /** Expires records that are not in a batch yet. Returns true if they need another sweep. */
  readonly expireBacklog: (nowMs: number) => boolean;
  /** Called when a sweep finds nothing left to deliver. */
  readonly onDrained: () => void;
  /** Called when a partition disappears from the metadata. */
  readonly onPartitionRemoved: () => void;
}

export class Sender {
  readonly #context: ClientContext;
  readonly #settings: ProducerSettings;
  readonly #hooks: SenderHooks;
  readonly #senders = new Map<string, BrokerSender>();
  readonly #partitions = new Set<PartitionProducer>();
  /** Partitions that may have batches, so that a sweep does not visit idle ones. */
  readonly #watched = new Set<PartitionProducer>();
  readonly #blockedErrors = new BlockedErrors();
  readonly #timers = new Set<Timer>();
  readonly #warnedDenials = new Set<TopicId | 'stream'>();
  /** When a sweep first found each batch at the head of its queue. */
  readonly #headSinceMs = new WeakMap<PendingBatch, number>();
  #isCodecLoaded: boolean;
  #sweepTimer: Timer | undefined;
  /** Cached for the current tick. */
  #wereIdle: boolean | undefined;
  #closeReason: HighwaterError | undefined;

  constructor(context: ClientContext, settings: ProducerSettings, hooks: SenderHooks) {
    this.#context = context;
    this.#settings = settings;
    this.#hooks = hooks;
    this.#isCodecLoaded = settings.compression === 'none';
  }

  /** Loads the compression codec. Batches are held until it is ready. */
  async loadCodec(): Promise<void> {
    if (this.#isCodecLoaded) return;
    await loadCompression(this.#settings.compression);
    this.#isCodecLoaded = true;
    for (const partition of this.#partitions) partition.wake();
  }

  add(partition: PartitionProducer): void {
    this.#partitions.add(partition);
    this.#route(partition);
  }

  partitions(): Iterable<PartitionProducer> {
    return this.#partitions;
  }

  get closeReason(): HighwaterError | undefined {
    return this.#closeReason;
  }

  /** Reroutes partitions after a metadata update. */
  refresh(): void {
    for (const partition of this.#partitions) this.#route(partition);
  }

  /** False if the connection to the broker was lost and it has not responded since. */
  canReach(leader: NodeId): boolean {
    const broker = this.#context.metadata.view.brokers.get(leader);
    return (
      broker === undefined || (this.#senders.get(addressOf(broker))?.reachability.check() ?? true)
    );
  }

  /** During a leadership transfer the rejection names the next leader, so connect to it early. */
  connectToSuccessor({ details }: HighwaterError): void {
    const broker = this.#context.metadata.view.brokers.get(Number(details['successor']) as NodeId);
    if (broker !== undefined && this.#closeReason === undefined)
      this.#senderTo(addressOf(broker)).connect();
  }

  /** Keeps the sweep running until the partition, or the backlog, is empty. */
  watch(partition?: PartitionProducer): void {
    if (partition !== undefined) this.#watched.add(partition);
    if (this.#sweepTimer !== undefined) return;
    this.#sweepTimer = this.#context.runtime.clock.after(sweepIntervalMs(this.#settings), () => {
      this.#sweepTimer = undefined;
      this.#sweep();
    });
  }

  /**
   * Resolves once every broker has read what was sent. `close` would discard untransmitted data.
   */
  async finish(): Promise<void> {
    await Promise.all(Array.from(this.#senders.values(), (sender) => sender.finish()));
  }

  close(error: HighwaterError): void {
    this.#closeReason ??= error;
    this.#sweepTimer?.cancel();
    for (const timer of this.#timers) timer.cancel();
    for (const partition of this.#partitions) partition.close(error);
    for (const sender of this.#senders.values()) sender.close();
    this.#partitions.clear();
    this.#watched.clear();
    this.#senders.clear();
  }

  /** Sampled once per tick, so that batches from one tick go to all their leaders together. */
  #areAllIdle(): boolean {
    if (this.#wereIdle === undefined) {
      this.#wereIdle = !this.#isAnyBusy();
      this.#context.runtime.clock.soon(() => {
        this.#wereIdle = undefined;
      });
    }
    return this.#wereIdle;
  }

  /** Ends lingering everywhere once the last response has arrived. */
  #onBrokerIdle(): void {
    if (this.#isAnyBusy()) return;
    this.#wereIdle = undefined;
    for (const sender of this.#senders.values()) sender.pump();
  }

  #isAnyBusy(): boolean {
    for (const sender of this.#senders.values()) if (sender.isBusy) return true;
    return false;
  }

  #route(partition: PartitionProducer): void {
    const { view } = this.#context.metadata;
    const { topicId, name } = partition.topic;
    const topic = view.topicsById.get(topicId);
    if (topic === undefined)
      return this.#drop(
        partition,
        new HighwaterError(
          'UNKNOWN_TOPIC',
          `topic "${name}" was deleted, or access to it was revoked`,
        ),
      );
    if (partition.partition >= topic.partitions.length) {
      const message = `partition ${name}/${partition.partition} no longer exists after recovery from a lost controller quorum`;
      return this.#drop(partition, new HighwaterError('UNKNOWN_PARTITION', message));
    }
    const leader = leaderOf(view, topicId, partition.partition);
    // Without a leader, keep sending to the previous one, which may still accept writes.
    if (leader === undefined) return;
    const sender = this.#senderTo(addressOf(leader.broker));
    const previous = partition.sender;
    if (!partition.setLeader(sender, leader.partition.leaderEpoch)) return;
    if (previous !== undefined && previous !== sender && partition.queue.inFlightCount > 0)
      this.#abandonLater(previous, partition);
    partition.wake();
  }

  #drop(partition: PartitionProducer, error: HighwaterError): void {
    this.#partitions.delete(partition);
    this.#hooks.onPartitionRemoved();
    partition.close(error);
  }

  #abandonLater(previous: PartitionLeader, partition: PartitionProducer): void {
    const { runtime } = this.#context;
    const graceMs = formerLeaderGraceMs + Math.floor(roundTripMs(runtime, previous.address));
    const timer = runtime.clock.after(graceMs, () => {
      this.#timers.delete(timer);
      previous.abandon(partition);
    });
    this.#timers.add(timer);
  }

  #senderTo(address: string): BrokerSender {
    let sender = this.#senders.get(address);
    if (sender === undefined) {
      this.#closeObsoleteSenders();
      sender = this.#createSender(address);
      this.#senders.set(address, sender);
    }
    return sender;
  }

  #createSender(address: string): BrokerSender {
    const { runtime, channels, metadata } = this.#context;
    const { requestTimeoutMs, probeAfterMs, compression } = this.#settings;
    return new BrokerSender({
      address,
      clock: runtime.clock,
      channels,
      roundTripMs: () => roundTripMs(runtime, address),
      requestTimeoutMs,
      probeAfterMs,
      codec: () => findCodec(compressionId(compression)),
      isReady: () => this.#isCodecLoaded,
      areAllIdle: () => this.#areAllIdle(),
      onIdle: () => this.#onBrokerIdle(),
      requestMetadata: () => metadata.requestUpdate(),
      onUntrackedError: (result) => this.#warnIfDenied(result),
    });
  }

  /** An acks=none send resolves before it is denied, so without a warning the loss is silent. */
  #warnIfDenied(result: ProduceResponse | HighwaterError): void {
    if (result instanceof HighwaterError) return this.#warnOnce('stream', result.message);
    for (const { topicId, outcome } of result.partitions) {
      const isDenied = outcome?.kind === 'failure' && outcome.value.code === 'PERMISSION_DENIED';
      if (isDenied) this.#warnOnce(topicId, outcome.value.message);
    }
  }

  #warnOnce(scope: TopicId | 'stream', reason: string): void {
    if (this.#warnedDenials.has(scope)) return;
    this.#warnedDenials.add(scope);
    this.#context.log.warn(
      'HIGHWATER_WRITE_DENIED',
      `Records sent with acks=none are being discarded: ${reason}`,
    );
  }

  #warnIfStalled({ queue, topic, partition }: PartitionProducer, nowMs: number): void {
    const [batch] = queue.batches();
    if (batch === undefined) return;
    const sinceMs = this.#headSinceMs.getOrInsert(batch, nowMs);
    if (nowMs - sinceMs < stallMs) return;
    this.#context.log.warnPeriodically(
      'HIGHWATER_SEND_STALLED',
      `A send to ${topic.name}/${partition} is still waiting, and fails after deliveryTimeoutMs (${this.#settings.deliveryTimeoutMs}): ${describeCause(batch.lastError)}`,
      { topic: topic.name, partition, err: batch.lastError },
    );
  }

  /** Closes unused senders whose address no longer belongs to a broker. */
  #closeObsoleteSenders(): void {
    const present = new Set(Array.from(this.#context.metadata.view.brokers.values(), addressOf));
    for (const [address, sender] of this.#senders) {
      if (present.has(address) || sender.isBusy) continue;
      if ([...this.#partitions].some((partition) => partition.sender === sender)) continue;
      sender.close();
      this.#senders.delete(address);
    }
  }

  #sweep(): void {
    const nowMs = this.#context.runtime.clock.now();
    let isWaiting = this.#hooks.expireBacklog(nowMs);
    for (const partition of this.#watched) {
      if (!partition.queue.isEmpty) partition.expire(nowMs);
      if (partition.queue.isEmpty) {
        this.#watched.delete(partition);
        continue;
      }
      isWaiting = true;
      partition.reportIfBlocked(this.#blockedErrors);
      this.#warnIfStalled(partition, nowMs);
      // With no leader to time out on, nothing else would detect a hung metadata stream.
      if (partition.sender === undefined) this.#context.metadata.requestUpdate();
    }
    for (const sender of this.#senders.values()) sender.checkLiveness(nowMs);
    if (isWaiting) this.watch();
    else this.#hooks.onDrained();
  }
}
