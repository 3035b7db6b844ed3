import { describe, expect, it } from 'vitest';
import { produceService } from '../../../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber, type TopicId } from '../../../../proto/model/ids.ts';
import { sleep } from '../../../../proto/runtime/sleep.ts';
import { batchOfSize } from '../../../proto/records/records.ts';
import { MemoryRpcFixture } from '../../../support/rpc/memory-rpc-fixture.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';
import { apiFixture, serveApi, singlePartition } from '../api-fixture.ts';

describe('ProduceSession backpressure', () => {
  it('pauses a produce stream when its unacknowledged records reach the byte limit', {
    tags: 'slow',
  }, async () => {
    const rpc = new MemoryRpcFixture();
    let accepted = 0;
    const topic = { maxMessageBytes: 2 ** 21 };
    // This replica accepts batches and never acknowledges them.
    const replica = {
      topicId: '',
      logEndOffset: 0,
      log: { producers: { check: () => ({ kind: 'fresh' }) } },
      produce: () => accepted++,
    };
    serveApi(rpc.server, rpc.serverClock, { partitions: singlePartition(replica as never, topic) });
    const channel = await rpc.start();
    const stream = channel.stream(produceService.produceStream, { onMessage() {}, onClose() {} });
    const value = Buffer.alloc(500_000);
    const records = [{ value, headers: [] }];
    const write = { topicId: '' as TopicId, topic: 'orders', partition: partitionNumber(0) };
    for (let requestId = 1; requestId <= 100; requestId++) {
      stream.send({
        ...{ requestId, acks: 'all', timeoutMs: 0, batches: [] },
        partitions: [{ ...write, batchBytes: 0, records }],
      });
      await rpc.settled(sleep(rpc.clientClock, 10));
    }
    expect(accepted).toBeGreaterThan(20);
    expect(accepted).toBeLessThan(40);
    stream.cancel();
    await rpc.close();
  });
});

describe('ProduceSession during shutdown', () => {
  it('responds to accepted writes, then ends the stream and accepts no more', async () => {
    const { driver, world, commit } = await startLeader();
    const rpc = apiFixture({ partitions: singlePartition(driver) });
    const received: unknown[] = [];
    const stream = (await rpc.start()).stream(produceService.produceStream, {
      onMessage: ({ partitions }) => received.push(partitions[0]?.outcome?.kind),
      onClose: (error) => received.push(error?.code ?? 'end'),
    });
    const write = (requestId: number, bytes: Buffer): void => {
      const target = { topicId: driver.topicId, topic: '', partition: driver.partition };
      const partitions = [{ ...target, records: [], batchBytes: bytes.length }];
      stream.send({ requestId, acks: 'all', timeoutMs: 0, batches: [bytes], partitions });
    };
    write(1, batchOfSize(1));
    await rpc.time.advance(10);
    await world.settle();
    const stopped = rpc.server.stop(1_000);
    await rpc.time.advance(10);
    expect(received).toEqual([]);

    write(2, batchOfSize(1));
    await commit();
    await rpc.settled(stopped);
    await rpc.time.advance(10);
    expect(received).toEqual(['receipt', 'end']);
    expect(driver.log.logEndOffset).toBe(2);
  });
});
