/** Every call that writes, reads or deletes what clients have stored asks whether its caller may. */
import { expect, it } from 'vitest';
import { registerAdmin } from '../../../broker/api/admin-service.ts';
import { registerFetch } from '../../../broker/api/fetch-service.ts';
import { registerGroups } from '../../../broker/api/group-service.ts';
import { registerProduce } from '../../../broker/api/produce-service.ts';
import { TrafficStats } from '../../../broker/observability/metrics/traffic.ts';
import { tokenAuthorizer } from '../../../broker/security/token-authorizer.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { type FetchResponse, fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import type { RpcChannel, RpcHeaders, UnaryMethod } from '../../../proto/runtime/rpc.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { batch } from '../storage/batches.ts';
import { topic } from '../storage/log-world.ts';
import { KnownMetadata } from './known-metadata.ts';

const place = { topicId: topic, topic: '', partition: partitionNumber(0) };
const read = { ...place, offset: offset(0), maxBytes: 0, tag: 0 };
const bytes = batch({ baseOffset: 0 });
const write = {
  requestId: 1,
  acks: 'leader',
  timeoutMs: 0,
  batches: [bytes],
  partitions: [{ ...place, records: [], batchBytes: bytes.length }],
} as const;

const passedOn = [
  ...(['createTopic', 'deleteTopic', 'alterTopic', 'addPartitions'] as const),
  ...(['drainBroker', 'removeBroker', 'electLeader', 'reassignPartition'] as const),
  ...(['changeVoter', 'transferController', 'finaliseFeatures'] as const),
];

type Ask = (channel: RpcChannel, headers: RpcHeaders) => Promise<unknown>;

/** Each resolves to an answer or its failure, or rejects. */
const calls: readonly (readonly [name: string, wrongRole: string, ask: Ask])[] = [
  [
    'produce',
    'read,consume',
    async (channel, headers) => {
      const answer = await channel.unary(produceService.produce, write, options(headers));
      return answer.partitions[0]?.outcome?.value;
    },
  ],
  [
    'await stored',
    'read,consume',
    (channel, headers) => {
      const level = { acks: 'leader', replicas: 0, timeoutMs: 0 } as const;
      const receipt = { ...place, leaderEpoch: leaderEpoch(1), endOffset: offset(1) };
      return channel.unary(produceService.awaitStored, { ...receipt, ...level }, options(headers));
    },
  ],
  [
    'fetch',
    'produce,read',
    (channel, headers) => {
      const bounds = { maxWaitMs: 0, minBytes: 1, maxBytes: 0, level: 'leader' } as const;
      return channel.unary(fetchService.fetch, { partitions: [read], ...bounds }, options(headers));
    },
  ],
  [
    'fetch stream',
    'produce,read',
    (channel, headers) =>
      new Promise((resolve) => {
        const onMessage = ({ partitions }: FetchResponse) => resolve(partitions[0]?.failure);
        const handlers = { onMessage, onClose: resolve };
        const stream = channel.stream(fetchService.fetchStream, handlers, { headers });
        const asked = { creditBytes: 1_000, level: 'leader', maxMessageBytes: 0 } as const;
        stream.send({ ...asked, start: [read], stop: [] });
      }),
  ],
  [
    'commit of offsets',
    'produce,read',
    (channel, headers) => {
      const commit = { group: 'billing', member: '', generation: 0, offsets: [] };
      return channel.unary(groupService.commitOffsets, commit, options(headers));
    },
  ],
  [
    'deletion of a group',
    'produce,read',
    (channel, headers) =>
      channel.unary(groupService.deleteGroup, { group: 'billing' }, options(headers)),
  ],
  [
    'deletion of records',
    'produce,consume,read',
    (channel, headers) => {
      const wish = { topic: 'orders', partition: place.partition, beforeOffset: offset(1) };
      return channel.unary(adminService.deleteRecords, wish, options(headers));
    },
  ],
  // Controllers take what a broker passes on without asking who wanted it.
  ...passedOn.map((name) => {
    const method: UnaryMethod<unknown, unknown> = adminService[name];
    const ask: Ask = (channel, headers) =>
      channel.unary(method, method.request.decode(Buffer.alloc(0)), options(headers));
    return [name, 'produce,consume,read', ask] as const;
  }),
];

function options(headers: RpcHeaders) {
  return { deadlineMs: 1_000, headers };
}

it.each(calls)('%s is refused to who has every other role', async (_, wrongRole, ask) => {
  const { driver, commit } = await startLeader();
  await commit();
  const bed = new MemoryRpcFixture();
  const hosted = { topicId: topic, name: 'orders', batchBytesMax: 2 ** 20 };
  const services = {
    partitions: {
      find: () => ({ kind: 'hosted' as const, topic: hosted, replica: driver }),
      leaderFacts: () => ({}),
    },
    authorizer: tokenAuthorizer(`wrong bert ${wrongRole}`),
    clock: bed.serverClock,
    traffic: new TrafficStats(),
  };
  registerProduce(bed.server, { ...services, producerIds: undefined as never });
  registerFetch(bed.server, { ...services, proof: undefined as never });
  registerAdmin(bed.server, {
    ...services,
    ...{ source: new KnownMetadata(), forward: undefined as never, isDiskFull: () => false },
  });
  registerGroups(bed.server, {
    ...services,
    ...{ coordinator: undefined as never, image: () => emptyImage, find: () => driver },
    isStale: () => false,
    caughtUp: () => Promise.resolve(),
  });
  const channel = await bed.start();
  const answer = ask(channel, { authorization: 'Bearer wrong' });
  const told = await bed.settled(answer.catch((caught: unknown) => HighwaterError.from(caught)));
  expect(told).toMatchObject({ code: 'PERMISSION_DENIED' });
});
