import type { Failure } from '../../../proto/generated/highwater/v1/common.ts';
import type {
  FetchResponse,
  FetchStreamRequest,
  PartitionRead,
} from '../../../proto/generated/highwater/v1/fetch.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { RpcStream, RpcStreamHandlers } from '../../../proto/runtime/rpc.ts';
import type { FakePartition } from './fake-partition.ts';

/** The part of FakeBroker that a fetch stream uses. */
interface FetchBroker {
  readonly id: NodeId;
  readonly clock: Clock;
  activeFetches: number;
  find(read: PartitionRead): { partition: FakePartition };
}

interface Subscription {
  read: PartitionRead;
  next: Offset;
  partition: FakePartition;
  hasSentCaughtUp: boolean;
  unwatch: () => void;
}

/** The broker side of a fetch stream. Sends one batch per message while it has credit. */
export class FakeFetchStream {
  readonly #broker: FetchBroker;
  readonly #stream: RpcStream<FetchResponse>;
  readonly #subscriptions = new Map<string, Subscription>();
  #credit = 0;
  #level: FetchStreamRequest['level'] = 'session';

  constructor(broker: FetchBroker, stream: RpcStream<FetchResponse>) {
    this.#broker = broker;
    this.#stream = stream;
  }

  readonly handlers: RpcStreamHandlers<FetchStreamRequest> = {
    onMessage: (request) => {
      this.#credit += request.creditBytes;
      if (request.level !== 'unspecified') this.#level = request.level;
      for (const { topicId, partition } of request.stop) this.#stop(`${topicId}/${partition}`);
      for (const read of request.start) this.#start(read);
      this.#pump();
    },
    onClose: () => {
      for (const key of [...this.#subscriptions.keys()]) this.#stop(key);
      this.#stream.end();
    },
  };

  #start(read: PartitionRead): void {
    try {
      const { partition } = this.#broker.find(read);
      if (this.#level === 'leader' && partition.leader !== this.#broker.id)
        throw new HighwaterError('NOT_LEADER', 'not here');
      for (const [at, epoch] of [
        [read.offset, read.offsetEpoch],
        [read.token?.offset, read.token?.leaderEpoch],
        [read.endOffset, read.endEpoch],
      ] as const) {
        if (at === undefined || epoch === undefined) continue;
        const divergedAt = partition.divergedAt(at, epoch);
        if (divergedAt === undefined) continue;
        throw new HighwaterError('POSITION_LOST', 'cut off', { details: { divergedAt } });
      }
      const start = partition.starts.get(this.#broker.id) ?? partition.start;
      const { token } = read;
      const isKept = token !== undefined && token.offset > start && token.offset <= partition.end;
      if (isKept && !partition.epochStarts.some(({ epoch }) => epoch === token.leaderEpoch))
        throw new HighwaterError('POSITION_LOST', 'replaced', {
          details: { divergedAt: token.offset - 1 },
        });
      if (read.offset < start || read.offset > partition.end)
        throw new HighwaterError('OFFSET_OUT_OF_RANGE', 'not kept, or beyond', {
          details: { logStartOffset: start },
        });
      const key = `${read.topicId}/${read.partition}`;
      this.#stop(key);
      const watcher = (): void => this.#broker.clock.soon(() => this.#pump());
      partition.watchers.add(watcher);
      this.#broker.activeFetches++;
      this.#subscriptions.set(key, {
        read,
        partition,
        next: read.offset,
        hasSentCaughtUp: false,
        unwatch: () => partition.watchers.delete(watcher),
      });
    } catch (caught) {
      this.#send(read, { next: read.offset, bytes: [], caughtUp: false, failure: caught });
    }
  }

  #stop(key: string): void {
    this.#subscriptions.get(key)?.unwatch();
    if (this.#subscriptions.delete(key)) this.#broker.activeFetches--;
  }

  #pump(): void {
    for (const [key, subscription] of this.#subscriptions) {
      while (this.#credit > 0) {
        const { partition, read } = subscription;
        const batch = partition.batches.find(
          ({ header }) => header.lastOffset >= subscription.next,
        );
        const isBeyond = read.endOffset !== undefined && subscription.next >= read.endOffset;
        if (batch === undefined || isBeyond) break;
        subscription.next = offset(batch.header.lastOffset + 1);
        this.#credit -= batch.bytes.length;
        subscription.hasSentCaughtUp = subscription.next >= partition.end;
        this.#send(read, {
          next: subscription.next,
          bytes: [batch.bytes],
          caughtUp: subscription.hasSentCaughtUp,
          epoch: batch.header.leaderEpoch,
        });
      }
      const { read } = subscription;
      if (read.endOffset !== undefined && subscription.next >= read.endOffset) this.#stop(key);
      else if (subscription.next >= subscription.partition.end && !subscription.hasSentCaughtUp) {
        subscription.hasSentCaughtUp = true;
        this.#send(read, { next: subscription.next, bytes: [], caughtUp: true });
      }
    }
  }

  #send(
    read: PartitionRead,
    part: {
      readonly next: Offset;
      readonly bytes: readonly Buffer[];
      readonly caughtUp: boolean;
      readonly epoch?: number;
      readonly failure?: unknown;
    },
  ): void {
    const { topicId, partition } = read;
    this.#stream.send({
      partitions: [
        {
          topicId,
          partition,
          batchBytes: part.bytes.reduce((sum, batch) => sum + batch.length, 0),
          highWatermark: offset(0),
          lastStableOffset: offset(0),
          logStartOffset: offset(0),
          nextOffset: part.next,
          nextEpoch: leaderEpoch(part.epoch ?? 0),
          caughtUp: part.caughtUp,
          tag: read.tag,
          ...(part.failure === undefined ? {} : { failure: failureOf(part.failure) }),
        },
      ],
      batches: part.bytes,
    });
  }
}

/** Converts an error to its wire form. */
export function failureOf(caught: unknown): Failure {
  const { code, message, outcome, details } = HighwaterError.from(caught);
  return {
    code,
    message,
    maybeWritten: outcome === 'maybe-written',
    details: new Map(Object.entries(details)),
  };
}
