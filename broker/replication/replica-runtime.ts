/**
 * What the replicas of one node share: streams to other nodes, the way to the controllers, ticks, and
 * what their events are told as. Ticks go only to replicas that asked for them, so idle partitions
 * cost nothing.
 */
import type { TopicId } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LogFields, Logger } from '../../proto/runtime/logger.ts';
import type { LogFailure } from '../storage/log/partition-log.ts';
import type { ControllerChannel } from './controller-channel.ts';
import type { PartitionEvent } from './core/events.ts';
import { needsTicks } from './core/leader.ts';
import type { PartitionDriver } from './partition-driver.ts';
import { ReplicaNews } from './replica-news.ts';
import type { ReplicaNode } from './replica-node.ts';

export interface ReplicaRuntimeOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly streams: ReplicaNode['streams'];
  readonly controller: Omit<ControllerChannel, 'activeChanged'>;
  /** Whoever searches a log knows a topic by its name. */
  topicName(topicId: TopicId): string | undefined;
  checkLease(): void;
  onFailure(error: unknown): void;
}

const tickMs = 25;
/** With very many replicas a tick takes long: the next one waits so many times as long, up to a bound. */
const restShare = 4;
const tickMsMax = 200;

export class ReplicaRuntime implements ReplicaNode {
  readonly clock: Clock;
  readonly streams: ReplicaNode['streams'];
  readonly controller: Omit<ControllerChannel, 'activeChanged'>;
  readonly troubled = new Set<PartitionDriver>();
  readonly #options: ReplicaRuntimeOptions;
  readonly #news: ReplicaNews;
  readonly #ticking = new Set<PartitionDriver>();
  #lastTickMs = 0;
  #waitMs = tickMs;
  #isTicking = false;

  constructor(options: ReplicaRuntimeOptions) {
    this.#options = options;
    this.clock = options.clock;
    this.#news = new ReplicaNews(options.clock, options.logger);
    this.streams = options.streams;
    this.controller = options.controller;
  }

  /** The replicas have stopped. */
  close(): void {
    this.#news.close();
    this.streams.close();
    this.controller.close();
  }

  record(replica: PartitionDriver, event: PartitionEvent): void {
    const { event: name, ...evidence } = event;
    const fields = { ...this.#placeOf(replica), ...evidence };
    if (name === 'became-leader') replica.ledSinceMs = this.clock.now();
    if (name === 'halted')
      this.#options.logger.error(name, 'A replica stopped rather than break a rule.', fields);
    else this.#news.tell(name, sentences[name], fields);
  }

  logFailed(replica: PartitionDriver, failure: LogFailure): void {
    const { code, logEndOffset, cause } = failure;
    const facts = { ...this.#placeOf(replica), code, logEndOffset };
    // A full disk is told for each partition: where in the code that was noticed explains nothing.
    const isFull = code === 'DISK_FULL';
    this.#options.logger.error(
      'log-failed',
      isFull
        ? 'The disk is full: the replica takes no part until there is room.'
        : 'The log of a replica failed; it takes no part. Unless it comes back by itself, a restart of this node repairs it.',
      isFull ? facts : { ...facts, error: cause },
    );
  }

  checkLease(): void {
    this.#options.checkLease();
  }

  fail(error: unknown): void {
    this.#options.onFailure(error);
  }

  wantTicks(replica: PartitionDriver): void {
    replica.isTicked = true;
    this.#ticking.add(replica);
    if (this.#isTicking) return;
    this.#isTicking = true;
    this.#waitMs = tickMs;
    this.#lastTickMs = this.clock.now();
    this.#arm();
  }

  #placeOf({ topicId, partition }: PartitionDriver): LogFields {
    return { topic: this.#options.topicName(topicId), topicId, partition };
  }

  #arm(): void {
    this.clock.after(this.#waitMs, () => this.#tick());
  }

  #tick(): void {
    const nowMs = this.clock.now();
    // A stall is time in which this process could not serve: followers are not blamed for it (rule B3.6).
    const ableToServeMs = Math.min(nowMs - this.#lastTickMs, 2 * this.#waitMs);
    this.#lastTickMs = nowMs;
    for (const replica of this.#ticking) {
      replica.step({ kind: 'tick', nowMs, ableToServeMs });
      replica.isTicked = needsTicks(replica.state);
      if (!replica.isTicked) this.#ticking.delete(replica);
    }
    const restMs = restShare * (this.clock.now() - nowMs);
    this.#waitMs = Math.min(Math.max(tickMs, restMs), tickMsMax);
    this.#isTicking = this.#ticking.size > 0;
    if (this.#isTicking) this.#arm();
  }
}

const sentences: Readonly<Record<PartitionEvent['event'], string>> = {
  'became-leader': 'This node leads the partition.',
  'stepped-down': 'This node no longer leads the partition.',
  'may-not-lead':
    'Named leader of an epoch that an earlier incarnation led: asks for another election.',
  promised: 'An election round is open: nothing more is taken from earlier leaders.',
  following: 'The replica follows a leader.',
  truncated: 'The log is cut to where it agrees with the leader.',
  'committed-records-cut':
    'Records that were committed are lost to an unclean election: the log is cut below its watermark. A copy of what is cut goes to kept in the data directory.',
  'copied-anew':
    'A compacted log agrees with its leader, but may have other keys after an unclean election: it is copied anew. What it had goes to kept in the data directory.',
  'dropped-after-loss':
    'Acknowledged records of this log may be lost to an unclean election. The leader has deleted all of its offsets since, so which cannot be told: it is dropped, and no copy is kept.',
  'isr-shrink-proposed': 'Followers lag: the leader proposes a smaller in-sync set.',
  'lead-offered': 'Its followers do not reach this node: it offers the lead to one of them.',
  'isr-expand-proposed': 'Followers have caught up: the leader proposes a larger in-sync set.',
  'isr-changed': 'The in-sync set has changed.',
  'semi-sync-degraded': 'Too few replicas store in time: semi-sync is acknowledged as leader.',
  'semi-sync-recovered': 'Enough replicas store in time again.',
  halted: 'The replica stopped rather than cut below its watermark.',
};
