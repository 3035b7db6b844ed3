import { describe, expect, it } from 'vitest';
import { BatchWaiters } from '../../../client/producer/batch-waiters.ts';
import { PartitionProducer } from '../../../client/producer/partition-producer.ts';
import { Session } from '../../../client/session.ts';
import { createCounters } from '../../../client/stats.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { orders } from '../support/orders-cluster.ts';

const response = {
  baseOffset: offset(0),
  lastOffset: offset(0),
  leaderEpoch: leaderEpoch(1),
  storedBy: [nodeId(1)],
  isrSize: 1,
  degraded: false,
  duplicate: false,
};

/** Writes one batch into `memory` and returns the recycled buffers. `act` sends it. */
function writeWith(
  memory: Buffer,
  act: (partition: PartitionProducer, send: () => void, freed: readonly Buffer[]) => void,
) {
  const freed: Buffer[] = [];
  const partition = new PartitionProducer(
    {
      counters: createCounters(),
      clock: nodeClock,
      random: new SeededRandom(1),
      session: new Session(),
      isIdempotent: false,
      graceMs: 0,
      storedLevel: () => Promise.reject(new Error('unexpected call')),
      onBytesChanged() {},
      recycleBuffer: (buffer) => freed.push(buffer),
      onBatchSent() {},
      batchesStartedSince: () => 0,
      onBatchComplete() {},
      onRetry() {},
      requestProducerId() {},
      isProducerIdLate: () => false,
    },
    orders,
    partitionNumber(0),
    [],
  );
  const open = partition.begin({
    acks: 'all',
    waiters: new BatchWaiters(),
    maxBytes: 1000,
    expectedBytes: 100,
    memory,
    deadlineMs: Number.POSITIVE_INFINITY,
    isExclusive: false,
    expectedOffset: undefined,
  });
  const { batch } = open;
  open.append(0, null, 'value');
  const send = (): void => {
    partition.queue.send(batch);
    partition.onSealed(batch);
  };
  act(partition, send, freed);
  const deliver = partition.queue.batches()[0];
  if (deliver !== undefined) partition.onAcknowledged(deliver, deliver.attempts, response);
  partition.failAll(new HighwaterError('CLOSED', 'the end'));
  return freed;
}

describe('PartitionProducer', () => {
  it('recycles a buffer when the first attempt is acknowledged', () => {
    const memory = Buffer.alloc(100);
    const freed = writeWith(memory, (partition, send, early) => {
      send();
      expect(early).toHaveLength(0);
      expect(partition.queue.batches()[0]?.bytesHeld).toBe(memory.length);
    });
    expect(freed.length === 1 && freed[0] === memory).toBe(true);
  });

  it('recycles a mostly empty buffer as soon as the batch is sent', () => {
    const memory = Buffer.alloc(512);
    writeWith(memory, (partition, send, early) => {
      send();
      expect(early).toHaveLength(1);
      expect(partition.queue.batches()[0]?.bytesHeld).toBeLessThan(100);
    });
  });

  it('does not recycle the buffer of a retried batch, which the transport may still hold', () => {
    const freed = writeWith(Buffer.alloc(100), (partition, send) => {
      send();
      const [batch] = partition.queue.batches();
      const error = new HighwaterError('LEADERSHIP_LOST', 'gone', { outcome: 'not-written' });
      if (batch !== undefined) partition.onRejected(batch, 1, error);
      send();
    });
    expect(freed).toHaveLength(0);
  });
});
