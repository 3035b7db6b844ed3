import { describe, expect, it, onTestFinished } from 'vitest';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { type FetchResponse, fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import type { RpcChannel, RpcHeaders, UnaryMethod } from '../../../proto/runtime/rpc.ts';
import { after, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { batchOfSize } from '../../proto/records/records.ts';
import { stall } from '../../proto/runtime/stall.ts';
import { imageWithTopics } from '../coordinator/group/group-builders.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { topic } from '../storage/log-world.ts';
import { apiFixture, FakeMetadata, serveGroups, singlePartition } from './api-fixture.ts';

const target = { topicId: topic, topic: '', partition: partitionNumber(0) };
const read = { ...target, offset: offset(0), maxBytes: 0, tag: 0 };
const bytes = batchOfSize(0);
const write = {
  requestId: 1,
  acks: 'leader',
  timeoutMs: 0,
  batches: [bytes],
  partitions: [{ ...target, records: [], batchBytes: bytes.length }],
} as const;

const forwarded = [
  ...(['createTopic', 'deleteTopic', 'alterTopic', 'addPartitions'] as const),
  ...(['drainBroker', 'removeBroker', 'electLeader', 'reassignPartition'] as const),
  ...([
    'changeVoter',
    'transferController',
    'finaliseFeatures',
    'previewFeatures',
    'alterBroker',
  ] as const),
];

type Send = (channel: RpcChannel, headers: RpcHeaders) => Promise<unknown>;

/** Each call resolves to its response or partition failure, or rejects. */
const calls: readonly (readonly [name: string, wrongRole: string, send: Send])[] = [
  [
    'produce',
    'read,consume',
    async (channel, headers) => {
      const reply = await channel.unary(produceService.produce, write, options(headers));
      return reply.partitions[0]?.outcome?.value;
    },
  ],
  [
    'await stored',
    'read,consume',
    (channel, headers) => {
      const level = { acks: 'leader', replicas: 0, timeoutMs: 0 } as const;
      const receipt = { ...target, leaderEpoch: leaderEpoch(1), endOffset: offset(1) };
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
        const settings = { creditBytes: 1_000, level: 'leader', maxMessageBytes: 0 } as const;
        stream.send({ ...settings, start: [read], stop: [] });
      }),
  ],
  [
    'offset commit',
    'produce,read',
    (channel, headers) => {
      const commit = { group: 'billing', member: '', generation: 0, offsets: [] };
      return channel.unary(groupService.commitOffsets, commit, options(headers));
    },
  ],
  [
    'group deletion',
    'produce,read',
    (channel, headers) =>
      channel.unary(groupService.deleteGroup, { group: 'billing' }, options(headers)),
  ],
  [
    'record deletion',
    'produce,consume,read',
    (channel, headers) => {
      const request = { topic: 'orders', partition: target.partition, beforeOffset: offset(1) };
      return channel.unary(adminService.deleteRecords, request, options(headers));
    },
  ],
  // The controller does not authorize forwarded changes, so the broker must.
  ...forwarded.map((name) => {
    const method: UnaryMethod<unknown, unknown> = adminService[name];
    const send: Send = (channel, headers) =>
      channel.unary(method, method.request.decode(Buffer.alloc(0)), options(headers));
    return [name, 'produce,consume,read', send] as const;
  }),
];

function options(headers: RpcHeaders) {
  return { deadlineMs: 1_000, headers };
}

describe('API authorization', () => {
  it.each(calls)(
    'denies %s to a principal that has only the other roles',
    async (_, wrongRole, send) => {
      const { driver, commit } = await startLeader();
      await commit();
      const rpc = apiFixture({
        partitions: singlePartition(driver),
        tokens: `wrong bert ${wrongRole}`,
      });
      const channel = await rpc.start();
      const reply = send(channel, { authorization: 'Bearer wrong' });
      const outcome = await rpc.settled(
        reply.catch((caught: unknown) => HighwaterError.from(caught)),
      );
      expect(outcome).toMatchObject({ code: 'PERMISSION_DENIED' });
    },
  );
});

describe('concurrent describe requests', () => {
  const limit = { deadlineMs: 1_000 };

  async function stalledGroup() {
    const { stalled, wait } = stall();
    const { rpc, channel } = await serveGroups({ read: wait }, imageWithTopics({}));
    const send = () => channel.unary(groupService.describeGroup, { group: 'g' }, limit);
    return { rpc, stalled, send };
  }

  async function stalledTopic() {
    const { stalled, wait } = stall();
    const source = new FakeMetadata();
    source.publish(after(source.image, topicWith(state([1, 2]))));
    const { driver: replica } = await startLeader();
    replica.log.bytesBetween = () => wait().then(() => 0);
    const rpc = apiFixture({ metadata: source, partitions: singlePartition(replica) });
    onTestFinished(() => rpc.close());
    const channel = await rpc.start();
    const send = () => channel.unary(adminService.describeTopic, { name: 'orders' }, limit);
    return { rpc, stalled, send };
  }

  it.each([
    ['group', stalledGroup, 1],
    // One disk read per follower.
    ['topic', stalledTopic, 2],
  ])(
    'runs at most two %s descriptions at once, skipping cancelled requests',
    async (_, served, each) => {
      const { rpc, stalled, send } = await served();
      await rpc.time.complete(Promise.allSettled(Array.from({ length: 20 }, () => send())), 2_000);
      await rpc.time.advance(100);
      expect(stalled.calls).toBe(2 * each);
      stalled.release();
      await rpc.time.complete(Promise.allSettled([send()]), 2_000);
      expect(stalled.calls).toBe(3 * each);
    },
  );
});
