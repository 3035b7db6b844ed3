/**
 * A streaming fetch: batches are pushed as the high watermark passes them, while the consumer has
 * byte credit. Everything that becomes readable in one event-loop tick is sent in a few messages.
 */

import type { StateAccount } from '../../../proto/metadata/state-pool.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { PartitionRef } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import {
  retainedBytes,
  retainedOverhead,
} from '../../../proto/model/primitives/buffer-retention.ts';
import type { BudgetAccount } from '../../../proto/runtime/memory-budget.ts';
import type { Lane } from '../../../proto/runtime/scheduler.ts';
import { oncePerTick } from '../../../proto/runtime/tick.ts';
import { sessionBytes } from '../../cluster/state-pools.ts';
import type { Principal } from '../../security/authenticator.ts';
import type { LogRead } from '../../storage/log/log-reader.ts';
import type { Admission } from '../admission.ts';
import type { Throttle } from '../quotas.ts';
import {
  bareResultBytes,
  type ClientStream,
  failureDetailBytes,
  itemMicros,
  type RequestContext,
  type StreamSession,
} from '../request.ts';
import {
  type PartitionData,
  type PartitionRead,
  PartitionReader,
  partitionOverheadBytes,
  type ReadLevel,
} from './partition-reader.ts';
import { mayRead, ReadScheduler } from './read-scheduler.ts';

export interface FetchStreamRequest {
  /** Partitions to add. Adding one again moves its position. */
  readonly start: readonly PartitionRead[];
  readonly stop: readonly PartitionIdentity[];
  /** Added to the remaining credit. */
  readonly creditBytes: number;
  /** Applies to partitions started from now on. Undefined keeps the current level. */
  readonly level: ReadLevel | undefined;
  /** Undefined keeps the current limit. */
  readonly maxMessageBytes: number | undefined;
}

type PartitionIdentity = Pick<PartitionRef, 'topicId' | 'partition'>;

export interface FetchStreamOptions {
  readonly admission: Admission;
  /** Returns an authorized reader, or the failure that prevents reading the partition. */
  readonly openReader: (read: PartitionRead, level: ReadLevel) => PartitionReader | PartitionData;
}

/** A partition to start or stop. */
type Change =
  | { readonly kind: 'start'; readonly read: PartitionRead; readonly level: ReadLevel }
  | { readonly kind: 'stop'; readonly partition: PartitionIdentity };

interface Message {
  readonly partitions: PartitionData[];
  readonly reads: LogRead[];
  diskBytes: number;
}

export class FetchStream implements StreamSession<FetchStreamRequest> {
  readonly #stream: ClientStream<readonly PartitionData[]>;
  readonly #options: FetchStreamOptions;
  readonly #lane: Lane;
  readonly #scheduler: ReadScheduler;
  readonly #scheduleSend: () => void;
  readonly #principal: Principal;
  readonly #throttle: Throttle;
  /** Changes that did not fit in the turn of their request. The stream is paused while there are any. */
  readonly #changes: Change[] = [];
  readonly #readers = new Map<string, PartitionReader>();
  /** Readers whose consumer already knows that it has reached the high watermark. */
  readonly #reportedCaughtUp = new Set<PartitionReader>();
  /** Final results of failed or empty reads. They need no credit, and get their own messages. */
  readonly #notices: PartitionData[] = [];
  readonly #state: StateAccount;
  /** Disk bytes in queued messages. The scheduler has its own account for those not yet in one. */
  readonly #unsent: BudgetAccount;
  /** Memory that queued batches retain beyond their own size, such as their produce requests. */
  #overheadBytes = 0;
  #creditBytes = 0;
  #level: ReadLevel = 'session';
  #maxMessageBytes: number = limits.maxClientMessageBytes;
  #canSend = true;
  #isPaused = false;
  /** Set while a memory limit blocks reading, until one of this session's messages is sent. */
  #isOutOfMemory = false;
  /** Set when no more credit or partitions will arrive. */
  #isEnding = false;
  #isClosed = false;

  constructor(
    context: RequestContext,
    stream: ClientStream<readonly PartitionData[]>,
    options: FetchStreamOptions,
  ) {
    const { unsentReads, statePools } = options.admission;
    this.#stream = stream;
    this.#lane = context.lane;
    this.#options = options;
    this.#state = statePools.openSession(context.principal);
    this.#unsent = unsentReads.open(context.connection);
    this.#scheduleSend = oncePerTick(context.lane, () => this.#takeTurn());
    this.#principal = context.principal;
    this.#throttle = options.admission.quotas.fetch.createThrottle(this.#scheduleSend);
    this.#scheduler = new ReadScheduler(
      unsentReads,
      unsentReads.open(context.connection),
      this.#scheduleSend,
    );
  }

  onRequest(request: FetchStreamRequest): void {
    this.#level = request.level ?? this.#level;
    // Leave space for the header of the last partition in a message.
    if (request.maxMessageBytes !== undefined)
      this.#maxMessageBytes = Math.max(1, request.maxMessageBytes - partitionOverheadBytes);
    this.#creditBytes += request.creditBytes;
    for (const partition of request.stop) this.#changes.push({ kind: 'stop', partition });
    for (const read of request.start)
      this.#changes.push({ kind: 'start', read, level: this.#level });
    this.#applyChanges();
  }

  onDrain(): void {
    this.#canSend = true;
    this.#scheduleSend();
  }

  onEnd(): void {
    this.#isEnding = true;
    this.#scheduleSend();
  }

  onStopping(): void {
    this.onEnd();
  }

  onClose(): void {
    this.#isClosed = true;
    this.#throttle.close();
    this.#scheduler.close();
    this.#changes.length = 0;
    this.#readers.clear();
    this.#reportedCaughtUp.clear();
    this.#state.close();
    this.#unsent.close();
    this.#stream.end();
  }

  /** Nothing is sent until all changes are applied, so that no credit goes to a stopped partition. */
  #takeTurn(): void {
    if (this.#changes.length === 0) return this.#sendAvailable();
    try {
      this.#applyChanges();
    } catch (caught) {
      this.#stream.cancel(HighwaterError.from(caught));
    }
  }

  /** Applies one turn's worth of changes. Throws if the session exceeds a limit. */
  #applyChanges(): void {
    let applied = 0;
    for (const change of this.#changes) {
      if (applied > 0 && this.#lane.mustYield(itemMicros)) break;
      if (change.kind === 'start') this.#start(change.read, change.level);
      else this.#stop(change.partition);
      applied++;
    }
    this.#changes.splice(0, applied);
    checkPartitionLimit(this.#partitionCount);
    this.#state.reserve((this.#partitionCount + this.#changes.length) * sessionBytes.partition);
    const hasChanges = this.#changes.length > 0;
    if (hasChanges !== this.#isPaused) {
      this.#isPaused = hasChanges;
      if (hasChanges) this.#stream.pause();
      else this.#stream.resume();
    }
    this.#scheduleSend();
  }

  #start(read: PartitionRead, level: ReadLevel): void {
    const reader = this.#options.openReader(read, level);
    if (!(reader instanceof PartitionReader)) {
      this.#notices.push(reader);
      return;
    }
    const partition = { topicId: reader.topic.topicId, partition: reader.replica.partition };
    this.#stop(partition);
    if (reader.isDone) {
      this.#notices.push(reader.emptyResult(false));
      return;
    }
    this.#readers.set(toKey(partition), reader);
    this.#scheduler.add(reader);
  }

  #stop(partition: PartitionIdentity): void {
    const key = toKey(partition);
    const reader = this.#readers.get(key);
    if (reader === undefined) return;
    this.#readers.delete(key);
    this.#reportedCaughtUp.delete(reader);
    this.#scheduler.remove(reader);
  }

  /** Notices count too, because they pile up while the consumer is not reading. */
  get #partitionCount(): number {
    return this.#readers.size + this.#notices.length;
  }

  #sendAvailable(): void {
    let sentResults = 0;
    while (!this.#isClosed && this.#canSend) {
      if (sentResults > 0 && this.#lane.mustYield(sentResults * itemMicros))
        return this.#scheduleSend();
      this.#isOutOfMemory =
        !mayRead(this.#options.admission.unsentReads, this.#unsent) ||
        this.#overheadBytes > limits.maxRpcStreamBufferBytes;
      if (this.#isOutOfMemory) return;
      if (this.#notices.length === 0 && !this.#throttle.tryPass(this.#principal)) return;
      const targetBytes = Math.min(
        limits.targetRpcMessageBytes,
        this.#maxMessageBytes,
        this.#options.admission.quotas.fetch.perSecond(this.#principal),
      );
      const message =
        this.#notices.length > 0 ? this.#takeNotices(targetBytes) : this.#readMessage(targetBytes);
      this.#state.set(this.#partitionCount * sessionBytes.partition);
      sentResults = message.partitions.length;
      if (message.partitions.length > 0) this.#send(message);
      else if (this.#notices.length === 0) {
        if (this.#isEnding && (this.#creditBytes <= 0 || this.#readers.size === 0))
          this.#stream.end();
        return;
      }
    }
  }

  /** Takes as many notices as fit, and at least one. */
  #takeNotices(targetBytes: number): Message {
    let bytes = 0;
    const overflowAt = this.#notices.findIndex(({ failure }) => {
      bytes += bareResultBytes + failureDetailBytes(failure);
      return bytes > targetBytes;
    });
    const count = overflowAt < 0 ? this.#notices.length : Math.max(1, overflowAt);
    return { partitions: this.#notices.splice(0, count), reads: [], diskBytes: 0 };
  }

  /** Fills one message from the runnable readers. */
  #readMessage(targetBytes: number): Message {
    const message: Message = { partitions: [], reads: [], diskBytes: 0 };
    let batchBytes = 0;
    for (const reader of this.#scheduler.runnable()) {
      const usedBytes = batchBytes + message.partitions.length * partitionOverheadBytes;
      // A small read from the disk holds a whole buffer, so those count with their memory.
      if (Math.max(usedBytes, message.diskBytes) >= targetBytes || this.#creditBytes <= 0) break;
      const step = this.#scheduler.step(reader, {
        softBytes: Math.min(targetBytes - usedBytes, this.#creditBytes),
        hardBytes: usedBytes === 0 ? Number.POSITIVE_INFINITY : this.#maxMessageBytes - usedBytes,
      });
      // The batch that did not fit starts the next message.
      if (step.kind === 'too-large') break;
      if (step.kind === 'batches') {
        this.#addResult(message, reader, step.data);
        message.reads.push(step.read);
        if (step.isFromDisk) message.diskBytes += retainedBytes(step.read.buffers);
        batchBytes += step.data.batchBytes;
        this.#creditBytes -= step.data.batchBytes;
        this.#options.admission.traffic.recordFetch(
          step.data.topicId,
          step.data.batchBytes,
          step.records,
        );
        if (reader.isDone) this.#stop(step.data);
        // Filling the rest would split the next prefetched chunk, and read most of it again.
        if (step.isFromDisk && step.data.batchBytes >= targetBytes / 4) break;
      } else if (step.kind === 'failed') {
        this.#notices.push(step.data);
        this.#stop(step.data);
      } else if (step.kind === 'wait' && !step.isBehind && !this.#reportedCaughtUp.has(reader)) {
        this.#addResult(message, reader, reader.emptyResult(true));
      }
    }
    this.#options.admission.quotas.fetch.charge(this.#principal, batchBytes);
    return message;
  }

  #addResult(message: Message, reader: PartitionReader, data: PartitionData): void {
    message.partitions.push(data);
    if (data.caughtUp) this.#reportedCaughtUp.add(reader);
    else this.#reportedCaughtUp.delete(reader);
  }

  #send({ partitions, reads, diskBytes }: Message): void {
    const overheadBytes = retainedOverhead(reads.flatMap((read) => read.buffers));
    this.#overheadBytes += overheadBytes;
    this.#unsent.charge(diskBytes);
    this.#canSend = this.#stream.send(partitions, () => {
      for (const read of reads) read.release();
      this.#overheadBytes -= overheadBytes;
      this.#unsent.release(diskBytes);
      if (this.#isOutOfMemory) this.#scheduleSend();
    });
  }
}

function toKey({ topicId, partition }: PartitionIdentity): string {
  return `${topicId}/${partition}`;
}

function checkPartitionLimit(count: number): void {
  const max = limits.maxReadPartitions;
  if (count <= max) return;
  throw new HighwaterError(
    'OVERLOADED',
    `this fetch stream reads ${count} partitions; expected at most ${max}`,
  );
}
