/**
 * A reader's stream: batches are pushed as they come below the watermark, as long as the reader's byte
 * credit lasts. What one turn made readable leaves in few messages, each below the size that the
 * reader takes. Partitions with nothing to read cost nothing until they move.
 *
 * Invariant: for one stream no more than `diskReadsMax` reads, for `diskBytesMax` and one read together, are on
 * their way from the disk or wait to be sent, however many partitions the reader has to catch up on.
 */
import type {
  FetchResponse,
  FetchStreamRequest,
  PartitionBatches,
  PartitionRead,
  ReadLevel,
} from '../../proto/generated/highwater/v1/fetch.ts';
import { retainedBytes, retainedOverhead } from '../../proto/model/buffer-retention.ts';
import { limits } from '../../proto/model/limits.ts';
import type { LoadShare } from '../../proto/rpc/connection-load.ts';
import type { RpcCallContext, RpcStream, RpcStreamHandlers } from '../../proto/runtime/rpc.ts';
import { oncePerTick } from '../../proto/runtime/time-slicing.ts';
import type { TrafficStats } from '../observability/metrics/traffic.ts';
import type { Authorizer, Principal } from '../security/authorizer.ts';
import type { LogRead } from '../storage/log/log-reader.ts';
import { takeFitting } from './failed-parts.ts';
import { failureFrom } from './failure.ts';
import { checkFollowed } from './followed-bound.ts';
import type { HostedPartitions } from './hosted.ts';
import type { Prover } from './leadership-proof.ts';
import { openReader, PartitionReader, partBytesMax, unreadPart } from './partition-reader.ts';
import type { UnsentReads, UnsentShare } from './unsent-reads.ts';
import { WaitingReads } from './waiting-reads.ts';

export interface FetchStreamOptions {
  readonly partitions: HostedPartitions;
  readonly authorizer: Authorizer;
  readonly principal: Principal;
  /** Of its call: one write wakes all readers of a partition. */
  readonly soon: RpcCallContext['soon'];
  readonly traffic: TrafficStats;
  readonly proof: Prover;
  /** Of all readers. */
  readonly unsent: UnsentReads;
  /** Partitions that it follows or has yet to refuse. */
  readonly load: LoadShare;
}

interface Followed {
  readonly key: string;
  readonly reader: PartitionReader;
  stopWaiting: (() => void) | undefined;
  /** The reader was told that it has everything below the watermark. */
  isToldCaughtUp: boolean;
}

export class FetchStream {
  readonly #options: FetchStreamOptions;
  readonly #stream: RpcStream<FetchResponse>;
  readonly #followed = new Map<string, Followed>();
  readonly #ready = new Set<Followed>();
  /** Their bytes have come from the disk. */
  readonly #fetched = new Set<Followed>();
  readonly #waiting: WaitingReads<Followed>;
  /** Of partitions that are not read, or no longer; they leave in messages of their own. */
  readonly #notices: PartitionBatches[] = [];
  #credit = 0;
  #level: ReadLevel = 'session';
  /** Leaves room for the part that tells of the last batches of a message. */
  #messageBytesMax: number = limits.maxClientMessageBytes;
  #hasRoom = true;
  readonly #unsent: UnsentShare;
  /** Memory that unsent batches keep beside their own bytes: at the tail, the messages that brought them. */
  #bytesBeside = 0;
  /** It keeps too much, or all readers together do; it goes on once something of its own has left. */
  #isHeldBack = false;
  /** The reader sends no more, or the node stops: neither credit nor partitions are waited for. */
  #isEnding = false;
  readonly #schedule: () => void;
  #isClosed = false;

  constructor(stream: RpcStream<FetchResponse>, options: FetchStreamOptions) {
    this.#stream = stream;
    this.#options = options;
    this.#unsent = options.unsent.share();
    this.#waiting = new WaitingReads(options.unsent.share());
    this.#schedule = oncePerTick(options, () => this.#pump());
  }

  readonly handlers: RpcStreamHandlers<FetchStreamRequest> = {
    onMessage: (request) => this.#onRequest(request),
    onEnd: () => this.#endOnceServed(),
    onStopping: () => this.#endOnceServed(),
    onDrain: () => {
      this.#hasRoom = true;
      this.#schedule();
    },
    onClose: () => this.#close(),
  };

  #endOnceServed(): void {
    this.#isEnding = true;
    this.#schedule();
  }

  #onRequest(request: FetchStreamRequest): void {
    if (request.level !== 'unspecified') this.#level = request.level;
    const taken = Math.min(request.maxMessageBytes, limits.maxRpcMessageBytes);
    if (taken > 0) this.#messageBytesMax = Math.max(1, taken - partBytesMax);
    this.#credit += request.creditBytes;
    for (const stop of request.stop) this.#stop(`${stop.topicId}/${stop.partition}`);
    for (const start of request.start) this.#start(start);
    checkFollowed(this.#count(), this.#options.load.total());
    this.#schedule();
  }

  /** Notices count too: they wait while the reader does not read. */
  #count(): number {
    const count = this.#followed.size + this.#notices.length;
    this.#options.load.set(this.#isClosed ? 0 : count);
    return count;
  }

  #start(read: PartitionRead): void {
    const { partitions, proof, authorizer, principal } = this.#options;
    const reader = openReader(partitions, read, { level: this.#level, proof });
    if (!(reader instanceof PartitionReader)) {
      this.#notices.push(reader);
      return;
    }
    const { topic, replica } = reader;
    try {
      authorizer.authorize(principal, 'consume', { kind: 'topic', name: topic.name });
    } catch (caught) {
      // The end of the stream would refuse the partitions that the reader may have, too.
      this.#notices.push(unreadPart(read, failureFrom(caught)));
      return;
    }
    const key = `${topic.topicId}/${replica.partition}`;
    this.#stop(key);
    if (reader.isDone) {
      this.#notices.push(reader.emptyPart(false));
      return;
    }
    const followed: Followed = {
      key,
      reader,
      stopWaiting: undefined,
      isToldCaughtUp: false,
    };
    this.#followed.set(key, followed);
    this.#ready.add(followed);
  }

  #stop(key: string): void {
    const followed = this.#followed.get(key);
    if (followed === undefined) return;
    followed.stopWaiting?.();
    this.#followed.delete(key);
    // What the disk still reads for it fills memory all the same, and counts until it has come.
    const isReading = this.#waiting.has(followed) && !this.#fetched.has(followed);
    if (!isReading) this.#takeTurn(followed);
  }

  /** Whose turn it is. What came from the disk goes first: the others may wait for its room. */
  *#turns(): Generator<Followed> {
    yield* this.#fetched;
    for (const followed of this.#ready) {
      if (!this.#waiting.hasRoom) return;
      yield followed;
    }
  }

  #takeTurn(followed: Followed): void {
    this.#ready.delete(followed);
    this.#fetched.delete(followed);
    this.#waiting.letGo(followed);
  }

  #pump(): void {
    while (!this.#isClosed && this.#hasRoom) {
      this.#isHeldBack =
        !this.#unsent.mayRead() || this.#bytesBeside > limits.maxRpcStreamBufferBytes;
      if (this.#isHeldBack) return;
      const most = Math.min(limits.targetRpcMessageBytes, this.#messageBytesMax);
      const partitions = takeFitting(this.#notices, most);
      const reads: LogRead[] = [];
      const diskBytes = partitions.length > 0 ? 0 : this.#collect(partitions, reads, most);
      this.#count();
      if (partitions.length === 0) {
        if (this.#notices.length > 0) continue;
        // Nothing can come any more of what was asked for.
        if (this.#isEnding && (this.#credit <= 0 || this.#followed.size === 0)) this.#stream.end();
        return;
      }
      const batches = reads.flatMap((read) => read.buffers);
      const bytesBeside = retainedOverhead(batches);
      this.#bytesBeside += bytesBeside;
      this.#unsent.hold(diskBytes);
      this.#hasRoom = this.#stream.send({ partitions, batches }, () => {
        for (const read of reads) read.release();
        this.#bytesBeside -= bytesBeside;
        this.#unsent.letGo(diskBytes);
        if (this.#isHeldBack) this.#schedule();
      });
    }
  }

  /** One message's worth of what the ready partitions have, each in turn; tells how much came from the disk. */
  #collect(partitions: PartitionBatches[], reads: LogRead[], most: number): number {
    let batchBytes = 0;
    let diskBytes = 0;
    for (const followed of this.#turns()) {
      const taken = batchBytes + partitions.length * partBytesMax;
      if (taken >= most) break;
      // Without credit nothing is read; who is ready stays ready until credit comes.
      if (this.#credit <= 0) break;
      this.#takeTurn(followed);
      const step = followed.reader.step({
        bytesMax: Math.min(most - taken, this.#credit),
        room: taken === 0 ? Number.POSITIVE_INFINITY : this.#messageBytesMax - taken,
      });
      switch (step.kind) {
        case 'batches':
          partitions.push(step.part);
          reads.push(step.read);
          batchBytes += step.part.batchBytes;
          if (step.isFromDisk) diskBytes += retainedBytes(step.read.buffers);
          this.#credit -= step.part.batchBytes;
          this.#options.traffic.recordFetch(step.part.batchBytes);
          followed.isToldCaughtUp = step.part.caughtUp;
          if (followed.reader.isDone) this.#stop(followed.key);
          else this.#ready.add(followed);
          break;
        case 'wait':
          if (!step.isBehind && !followed.isToldCaughtUp) {
            const part = followed.reader.emptyPart(true);
            followed.isToldCaughtUp = part.caughtUp;
            partitions.push(part);
          }
          this.#await(followed);
          break;
        case 'proving':
          followed.stopWaiting = step.withdraw;
          this.#resumeAfter(followed, step.done);
          break;
        case 'reading':
          this.#waiting.book(followed, step.bytesWanted);
          void step.done.then((bytes) => this.#waiting.arrived(followed, bytes));
          this.#resumeAfter(followed, step.done);
          break;
        case 'too-large':
          // It begins the next message.
          this.#waiting.book(followed, step.bytes);
          this.#fetched.add(followed);
          return diskBytes;
        case 'failed':
          this.#notices.push(step.part);
          this.#stop(followed.key);
      }
    }
    return diskBytes;
  }

  #await(followed: Followed): void {
    followed.stopWaiting = followed.reader.replica.onceChanged(() => {
      followed.stopWaiting = undefined;
      this.#ready.add(followed);
      this.#schedule();
    });
  }

  #resumeAfter(followed: Followed, done: Promise<unknown>): void {
    void done.then(() => {
      if (this.#followed.get(followed.key) === followed) this.#fetched.add(followed);
      else this.#takeTurn(followed);
      this.#schedule();
    });
  }

  #close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const key of [...this.#followed.keys()]) this.#stop(key);
    this.#count();
    this.#unsent.release();
    this.#stream.end();
  }
}
