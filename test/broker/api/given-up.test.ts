/** A question whose caller has gone is not worked on any more: whoever gives up often would slow down everybody. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import { registerFetch } from '../../../broker/api/fetch-service.ts';
import type { HostedPartitions } from '../../../broker/api/hosted.ts';
import { registerProduce } from '../../../broker/api/produce-service.ts';
import { TrafficStats } from '../../../broker/observability/metrics/traffic.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import type { UnaryMethod } from '../../../proto/runtime/rpc.ts';
import { rejection } from '../../client/support/rejection.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';

let bed: MemoryRpcFixture;

beforeEach(() => {
  bed = new MemoryRpcFixture();
});

afterEach(() => bed.close());

/** A leader and a caller who gives up after 100 ms and tells how many waits are left: each has a timer. */
async function leader() {
  const { driver } = await startLeader();
  const topic = { topicId: driver.topicId, name: 'orders', batchBytesMax: 2 ** 20 };
  const partitions: HostedPartitions = {
    find: () => ({ kind: 'hosted', topic, replica: driver }),
    leaderFacts: () => ({}),
  };
  const services = {
    ...{
      partitions,
      authorizer: allowAllAuthorizer,
      clock: bed.serverClock,
      traffic: new TrafficStats(),
    },
    ...{ proof: undefined as never, producerIds: undefined as never },
  };
  registerFetch(bed.server, services);
  registerProduce(bed.server, services);
  const giveUp = async <Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
  ): Promise<number> => {
    const channel = await bed.start();
    const nothing = { partitions: [], level: 'any' } as const;
    await bed.settled(channel.unary(fetchService.listOffsets, nothing, { deadlineMs: 100 }));
    await bed.time.advance(100);
    const ofConnection = bed.time.pendingCount;
    const stop = new AbortController();
    const options = { deadlineMs: 60_000, signal: stop.signal };
    const answer = rejection(channel.unary(method, request, options));
    await bed.time.advance(100);
    expect(bed.time.pendingCount).toBeGreaterThan(ofConnection);
    stop.abort();
    expect(await bed.settled(answer)).toMatchObject({ code: 'CANCELLED' });
    await bed.time.advance(100);
    return bed.time.pendingCount - ofConnection;
  };
  const place = { topicId: driver.topicId, topic: '', partition: driver.partition };
  return { giveUp, place };
}

it('a fetch that waits for records', async () => {
  const { giveUp, place } = await leader();
  const left = await giveUp(fetchService.fetch, {
    ...{ maxWaitMs: 60_000, minBytes: 1, maxBytes: 0, level: 'any' },
    partitions: [{ ...place, offset: offset(0), maxBytes: 0 }],
  });
  expect(left).toBe(0);
});

it('a barrier that waits for replicas', async () => {
  const { giveUp, place } = await leader();
  const left = await giveUp(produceService.awaitStored, {
    ...{ ...place, leaderEpoch: leaderEpoch(1), endOffset: offset(1) },
    ...{ acks: 'all', replicas: 3, timeoutMs: 60_000 },
  });
  expect(left).toBe(0);
});
