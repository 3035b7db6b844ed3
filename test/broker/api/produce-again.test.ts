/** A batch that is sent again, since its answer was lost. */
import { expect, it } from 'vitest';
import { registerProduce } from '../../../broker/api/produce-service.ts';
import { TrafficStats } from '../../../broker/observability/metrics/traffic.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { metadata } from '../replication/core/builders.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { batch } from '../storage/batches.ts';
import { topic } from '../storage/log-world.ts';

/** A leader with one record; a client sends batches of 5 kB to it. */
async function sending() {
  const { world, driver } = await startLeader();
  const bed = new MemoryRpcFixture();
  const traffic = new TrafficStats();
  let batchBytesMax = 10_000;
  registerProduce(bed.server, {
    partitions: {
      find: () => ({
        kind: 'hosted',
        topic: { topicId: topic, name: 'orders', batchBytesMax },
        replica: driver,
      }),
      leaderFacts: () => ({}),
    },
    authorizer: allowAllAuthorizer,
    clock: bed.serverClock,
    traffic,
    producerIds: undefined as never,
  });
  const channel = await bed.start();
  const send = async (baseSequence: number, expectedOffset?: number) => {
    const sequence = { producerId: 7, producerEpoch: 0, baseSequence };
    const bytes = batch({ baseOffset: 0, payload: 5_000, ...sequence });
    const write = { topicId: topic, topic: '', partition: partitionNumber(0), records: [] };
    const expected = expectedOffset === undefined ? {} : { expectedOffset: offset(expectedOffset) };
    const partitions = [{ ...write, ...expected, batchBytes: bytes.length }];
    const answer = channel.unary(
      produceService.produce,
      { requestId: 1, acks: 'leader', timeoutMs: 0, partitions, batches: [bytes] },
      { deadlineMs: 60_000 },
    );
    await bed.time.advance(10);
    await world.settle();
    return (await bed.settled(answer)).partitions[0]?.outcome;
  };
  return { driver, traffic, send, limit: (bytes: number) => void (batchBytesMax = bytes) };
}

it('is known also where the topic takes no batch of its size any more, and is counted once', async () => {
  const { driver, traffic, send, limit } = await sending();
  expect(await send(0)).toMatchObject({ value: { baseOffset: 1, duplicate: false } });
  limit(1_000);
  expect(await send(0)).toMatchObject({ value: { baseOffset: 1, duplicate: true } });
  expect(await send(1)).toMatchObject({ value: { code: 'RECORD_TOO_LARGE' } });
  // Who does not lead may lack what was written, and denies nothing.
  const next = {
    leader: undefined,
    leaderEpoch: leaderEpoch(2),
    partitionEpoch: partitionEpoch(2),
  };
  driver.step({ kind: 'metadata', metadata: metadata(next) });
  expect(await send(1)).toMatchObject({ value: { code: 'NOT_LEADER' } });
  expect(traffic.producedRecords).toBe(1);
});

it('is not denied where the log has it and has forgotten its place', async () => {
  const { send, limit } = await sending();
  for (let sequence = 0; sequence < 6; sequence++) await send(sequence);
  const told = { code: 'DUPLICATE_SEQUENCE', maybeWritten: true };
  expect(await send(0)).toMatchObject({ value: told });
  expect(await send(9)).toMatchObject({ value: { maybeWritten: false } });
  limit(1_000);
  expect(await send(0)).toMatchObject({ value: told });
});

it('that wanted the log to end elsewhere is refused, and told where it ends', async () => {
  const { send } = await sending();
  await send(0);
  expect(await send(1, 1)).toMatchObject({
    value: {
      code: 'OFFSET_MISMATCH',
      maybeWritten: false,
      message: 'the log was expected to end at offset 1, and ends at 2',
      facts: new Map([['logEndOffset', '2']]),
    },
  });
  expect(await send(1, 2)).toMatchObject({ value: { baseOffset: 2 } });
});
