/** What the tail cache keeps in memory is near to what it counts, whatever else the messages held. */
import { expect, it } from 'vitest';
import {
  type PartitionWrite,
  produceService,
} from '../../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { batch } from '../storage/batches.ts';
import { topic } from '../storage/log-world.ts';
import { produceBed } from './produce-bed.ts';

const small = batch({ baseOffset: 0, payload: 10 });
const large = batch({ baseOffset: 0, payload: 100_000 });
const sequence = { producerId: 7, producerEpoch: 0, baseSequence: 0 };
const repeated = batch({ baseOffset: 0, payload: 100_000, ...sequence });

function writeOf(bytes: Buffer, more: Partial<PartitionWrite> = {}): PartitionWrite {
  const to = { topicId: topic, topic: '', partition: partitionNumber(0) };
  return { ...to, records: [], batchBytes: bytes.length, ...more };
}

async function producing() {
  const { world, driver } = await startLeader();
  const bed = produceBed(driver);
  const channel = await bed.start();
  /** Sends one message so many times; tells the pieces of memory that the log keeps for it. */
  return async (times: number, partitions: PartitionWrite[], batches: Buffer[]) => {
    const from = driver.log.endOffset;
    for (let requestId = 1; requestId <= times; requestId++) {
      const request = { requestId, acks: 'leader', timeoutMs: 0, partitions, batches } as const;
      const answer = channel.unary(produceService.produce, request, { deadlineMs: 60_000 });
      await bed.time.advance(10);
      await world.settle();
      await bed.settled(answer);
    }
    const { buffers } = await driver.log.borrow(from, {
      maxBytes: 1e9,
      below: driver.log.endOffset,
    });
    expect(buffers.length).toBeGreaterThanOrEqual(times);
    const pieces = [...new Set(buffers.map(({ buffer }) => buffer))];
    return { pieces: pieces.length, bytes: pieces.reduce((sum, one) => sum + one.byteLength, 0) };
  };
}

it.each([
  ['a long field', [writeOf(small, { topic: 'x'.repeat(large.length) })], [small]],
  [
    'a refused batch',
    [writeOf(small), writeOf(large, { expectedOffset: offset(0) })],
    [small, large],
  ],
  ['a duplicate', [writeOf(small), writeOf(repeated)], [small, repeated]],
])('small batches do not each keep a message with %s', async (_, partitions, batches) => {
  const send = await producing();
  expect((await send(20, partitions, batches)).bytes).toBeLessThan(3 * large.length);
});

it('nor do a few plain records keep the room that there was for more', async () => {
  const send = await producing();
  const records = [{ value: Buffer.from('one'), headers: [] }];
  expect((await send(1, [writeOf(Buffer.alloc(0), { records })], [])).bytes).toBeLessThan(200);
});

it.each([
  [10, large],
  [200, small],
])(
  '%i batches that fill their message are not copied, also once padding is made up for',
  async (length, one) => {
    const send = await producing();
    const batches = Array.from({ length }, () => one);
    const partitions = batches.map((bytes) => writeOf(bytes));
    expect((await send(3, partitions, batches)).pieces).toBe(3);
    await send(1, [writeOf(small, { topic: 'x'.repeat(large.length) })], [small]);
    await send(1, [writeOf(large)], [large]);
    expect((await send(3, partitions, batches)).pieces).toBe(3);
  },
);
