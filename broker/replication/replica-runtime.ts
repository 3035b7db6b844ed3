/**
 * The services that all replicas of a broker share: replication streams, the controller channel,
 * the periodic timer and event logging. Only replicas that ask for the timer get it, so idle
 * partitions cost nothing.
 */
import type { TopicId } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LogFields, Logger } from '../../proto/runtime/logger.ts';
import { RateLimitedLogger } from '../../proto/runtime/rate-limited-logger.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import type { LogFailure } from '../storage/log/log-truncation.ts';
import type { ControllerChannel } from './controller-channel.ts';
import type { PartitionEvent } from './core/effects.ts';
import type { PartitionDriver, ReplicaNode } from './partition-driver.ts';

export interface ReplicaRuntimeOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly streams: ReplicaNode['streams'];
  readonly controller: Omit<ControllerChannel, 'activeChanged'>;
  readonly queueHold?: ReplicaNode['queueHold'];
  /** Resolves a topic ID for log messages. */
  topicName(topicId: TopicId): string | undefined;
  readonly checkLease: () => void;
  readonly onFailure: (error: unknown) => void;
}

const timerMs = 25;
/** Visiting many replicas is slow. The next round waits this multiple of the last one's duration. */
const pauseFactor = 8;
const maxTimerMs = 400;
/** A round may yield after this many replicas, so a short one never waits behind other work. */
const replicasPerSlice = 100;
const estimatedSliceMicros = 500;

export class ReplicaRuntime implements ReplicaNode {
  readonly clock: Clock;
  readonly streams: ReplicaNode['streams'];
  readonly controller: Omit<ControllerChannel, 'activeChanged'>;
  readonly queueHold: ReplicaNode['queueHold'];
  readonly checkLease: () => void;
  readonly fail: (error: unknown) => void;
  readonly #options: ReplicaRuntimeOptions;
  /** Rate-limited because one incident can affect thousands of partitions. */
  readonly #eventLogger: RateLimitedLogger;
  readonly #timed = new Set<PartitionDriver>();
  #lastTimerMs = 0;
  #waitMs = timerMs;
  #isTimerArmed = false;

  constructor(options: ReplicaRuntimeOptions) {
    this.#options = options;
    this.clock = options.clock;
    this.queueHold = options.queueHold;
    this.checkLease = options.checkLease;
    this.fail = options.onFailure;
    this.#eventLogger = new RateLimitedLogger(options.logger, options.clock, {
      windowMs: 1_000,
      burst: 10,
      overflow: 'summarize',
    });
    this.streams = options.streams;
    this.controller = options.controller;
  }

  /** Call this after the replicas have stopped. */
  close(): void {
    this.#eventLogger.close();
    this.streams.close();
    this.controller.close();
  }

  record(replica: PartitionDriver, event: PartitionEvent): void {
    const { event: name, ...details } = event;
    const fields = { ...this.#logFields(replica), ...details };
    const message = eventMessages[name];
    const isDataLoss =
      name === 'committed-records-truncated' ||
      name === 'log-discarded' ||
      name === 'log-restarted-from-bucket';
    if (name === 'halted') this.#options.logger.error(name, message, fields);
    else if (isDataLoss) this.#eventLogger.warn(name, message, fields);
    else this.#eventLogger.info(name, message, fields);
  }

  logFailed(replica: PartitionDriver, failure: LogFailure): void {
    const { code, logEndOffset, cause } = failure;
    const fields = { ...this.#logFields(replica), code, logEndOffset };
    // A full disk is logged for every partition, and its stack trace would explain nothing.
    const isFull = code === 'DISK_FULL';
    this.#options.logger.error(
      'log-failed',
      isFull
        ? 'The disk is full. The replica is offline until space is freed.'
        : 'A partition log failed and its replica is offline. If it does not recover by itself, restart this node to repair it.',
      isFull ? fields : { ...fields, error: cause },
    );
  }

  requestTimer(replica: PartitionDriver): void {
    this.#timed.add(replica);
    if (this.#isTimerArmed) return;
    this.#isTimerArmed = true;
    this.#waitMs = timerMs;
    this.#lastTimerMs = this.clock.now();
    this.#armTimer();
  }

  #logFields({ topicId, partition }: PartitionDriver): LogFields {
    return { topic: this.#options.topicName(topicId), topicId, partition };
  }

  #armTimer(): void {
    this.clock.after(this.#waitMs, () => this.#onTimer());
  }

  #onTimer(): void {
    const nowMs = this.clock.now();
    // Cap the elapsed time, so that a stall of this process is not counted as lag (rule measuring-lag).
    const ableToServeMs = Math.min(nowMs - this.#lastTimerMs, 2 * this.#waitMs);
    this.#lastTimerMs = nowMs;
    this.#visit([...this.#timed], 0, ableToServeMs);
  }

  /**
   * Runs the replicas' timers in slices. When a broker dies, thousands of them propose an ISR change
   * in one round, which would otherwise delay Raft's heartbeats.
   */
  #visit(replicas: readonly PartitionDriver[], from: number, ableToServeMs: number): void {
    const nowMs = this.clock.now();
    const to = from + replicasPerSlice;
    for (const replica of replicas.slice(from, to)) {
      if (!replica.onTimer(nowMs, ableToServeMs)) this.#timed.delete(replica);
    }
    if (to >= replicas.length) return this.#endRound();
    const lane = schedulerOf(this.clock).background;
    const visitRest = (): void => this.#visit(replicas, to, ableToServeMs);
    if (lane.mustYield(estimatedSliceMicros)) lane.soon(visitRest);
    else visitRest();
  }

  #endRound(): void {
    const pauseMs = pauseFactor * (this.clock.now() - this.#lastTimerMs);
    this.#waitMs = Math.min(Math.max(timerMs, pauseMs), maxTimerMs);
    this.#isTimerArmed = this.#timed.size > 0;
    if (this.#isTimerArmed) this.#armTimer();
  }
}

const eventMessages: Readonly<Record<PartitionEvent['event'], string>> = {
  'became-leader': 'This broker is now the partition leader.',
  'stepped-down': 'This broker is no longer the partition leader.',
  'may-not-lead':
    'Cannot resume leading this epoch after a restart or a log failure; requesting a new election.',
  electing: 'A leader election has started; this replica has reported its log position.',
  following: 'This replica is now a follower.',
  truncated: 'Truncating the log to the point where it diverges from the leader.',
  'committed-records-truncated':
    'Truncating below the high watermark: committed records were lost in an unclean election. A copy is saved under kept/ in the data directory.',
  'compacted-log-recopied':
    'Copying this compacted log again, because it may differ from the leader after an unclean election. The old log is saved under kept/ in the data directory.',
  'transaction-marker-missed':
    'Copying this compacted log again, because the leader may have removed the marker of a transaction that is still open on this replica.',
  'log-discarded':
    'Discarding a log that predates an unclean election, without keeping a copy. It may hold acknowledged records that were lost, but the leader has since deleted all of its offsets.',
  'log-restarted-from-bucket':
    'Remote storage holds records that this new leader lacks, after an unclean election, a restore or a fork. Continuing at the end of the uploaded records. Any local records are saved under kept/ in the data directory.',
  'isr-shrink-proposed': 'Proposing to remove lagging followers from the ISR.',
  'leadership-offered':
    'Followers cannot reach this leader; offering leadership to another ISR member.',
  'isr-expand-proposed': 'Proposing to add caught-up followers to the ISR.',
  'isr-changed': 'The ISR or the semi-sync set has changed.',
  'semi-sync-degraded':
    'Too few replicas stored a write within the semi-sync timeout; treating acks=semi-sync as acks=leader.',
  'semi-sync-recovered': 'Enough replicas have caught up; acks=semi-sync no longer falls back.',
  halted:
    'Stopped this replica: following the leader would truncate committed records, although there was no unclean election. See docs/operations/damaged-storage.md.',
};
