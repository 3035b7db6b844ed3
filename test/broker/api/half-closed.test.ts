/** A client that sends all that it wants to, ends its side and reads until the end, as gRPC lets it. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import { registerFetch } from '../../../broker/api/fetch-service.ts';
import type { HostedPartitions } from '../../../broker/api/hosted.ts';
import { registerProduce } from '../../../broker/api/produce-service.ts';
import { TrafficStats } from '../../../broker/observability/metrics/traffic.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { offset } from '../../../proto/model/offset.ts';
import type { StreamMethod } from '../../../proto/runtime/rpc.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';

let bed: MemoryRpcFixture;

beforeEach(() => {
  bed = new MemoryRpcFixture();
});

afterEach(() => bed.close());

function services(replica: PartitionDriver) {
  const topic = { topicId: replica.topicId, name: 'orders', batchBytesMax: 2 ** 20 };
  const partitions: HostedPartitions = {
    find: () => ({ kind: 'hosted', topic, replica }),
    leaderFacts: () => ({}),
  };
  const common = {
    authorizer: allowAllAuthorizer,
    clock: bed.serverClock,
    traffic: new TrafficStats(),
  };
  return { partitions, ...common };
}

/** One request and the end of this side; what comes until the other side ends. */
async function ask<Request, Response>(method: StreamMethod<Request, Response>, request: Request) {
  const channel = await bed.start();
  const answers: Response[] = [];
  const closed = new Promise<HighwaterError | undefined>((resolve) => {
    const onMessage = (answer: Response): void => void answers.push(answer);
    const stream = channel.stream(method, { onMessage, onClose: resolve });
    stream.send(request);
    stream.end();
  });
  await bed.time.advance(10);
  return { answers, closed };
}

it('gets the receipts of what it has written', async () => {
  const { driver, commit } = await startLeader();
  registerProduce(bed.server, { ...services(driver), producerIds: undefined as never });
  const { topicId, partition } = driver;
  const records = [{ value: Buffer.from('x'), headers: [] }];
  const { answers, closed } = await ask(produceService.produceStream, {
    ...{ requestId: 7, acks: 'all', timeoutMs: 0, batches: [] },
    partitions: [{ topicId, topic: '', partition, batchBytes: 0, records }],
  });
  expect(answers).toEqual([]);
  await commit();
  expect(await bed.settled(closed)).toBeUndefined();
  expect(answers).toMatchObject([{ requestId: 7, partitions: [{ outcome: { kind: 'receipt' } }] }]);
});

it('gets the records that its credit allows', async () => {
  const { driver, produce, commit } = await startLeader();
  await produce();
  await commit();
  registerFetch(bed.server, { ...services(driver), proof: undefined as never });
  const { topicId, partition } = driver;
  const { answers, closed } = await ask(fetchService.fetchStream, {
    ...{ stop: [], creditBytes: 1, level: 'leader', maxMessageBytes: 0 },
    start: [{ topicId, topic: '', partition, offset: offset(0), maxBytes: 0 }],
  });
  expect(await bed.settled(closed)).toBeUndefined();
  expect(answers.flatMap(({ partitions }) => partitions)).toMatchObject([{ nextOffset: 1 }]);
});

it('gets the records of the range that it has asked for', async () => {
  const { driver, produce, commit } = await startLeader();
  for (let n = 0; n < 3; n++) await produce();
  await commit();
  registerFetch(bed.server, { ...services(driver), proof: undefined as never });
  const { topicId, partition } = driver;
  const range = { offset: offset(1), endOffset: offset(3) };
  const { answers, closed } = await ask(fetchService.fetchStream, {
    ...{ stop: [], creditBytes: 1e6, level: 'leader', maxMessageBytes: 0 },
    start: [{ topicId, topic: '', partition, ...range, maxBytes: 0 }],
  });
  expect(await bed.settled(closed)).toBeUndefined();
  expect(answers.flatMap(({ partitions }) => partitions).at(-1)).toMatchObject({ nextOffset: 3 });
});
