import { expect, it } from 'vitest';
import { MemberStream } from '../../../broker/api/member-stream.ts';
import {
  type PartitionKey,
  partitionKey,
} from '../../../broker/coordinator/group/core/group-state.ts';
import type { GroupCoordinator } from '../../../broker/coordinator/group/group-coordinator.ts';
import type { GroupShard } from '../../../broker/coordinator/group/group-shard.ts';
import type { MemberConnection } from '../../../broker/coordinator/group/member-sessions.ts';
import type { CoordinatorMessage } from '../../../proto/generated/highwater/v1/group.ts';
import { emptyImage, type MetadataImage } from '../../../proto/metadata/image.ts';
import { partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import type { RpcStream } from '../../../proto/runtime/rpc.ts';
import { imageWithTopics, topicIdFor } from '../coordinator/group/group-builders.ts';

/** A stream whose reader takes nothing until told, and a member that joined over it. */
function joined(image: MetadataImage = emptyImage) {
  const sent: CoordinatorMessage['message'][] = [];
  const refusals: unknown[] = [];
  let hasRoom = true;
  let line: MemberConnection | undefined;
  const owned = { isTaken: false, told: 0, last: new Set<PartitionKey>() };
  const stream = {
    send(message: CoordinatorMessage) {
      sent.push(message.message);
      return hasRoom;
    },
    cancel: (error) => void refusals.push(error),
  } as RpcStream<CoordinatorMessage>;
  const shard = {
    join: (_group: string, _member: unknown, given: MemberConnection) => (line = given),
    heartbeat: (_group: string, _member: string, answer?: () => void) => answer?.(),
    reportOwned: (_group: string, { partitions }: { readonly partitions: Set<PartitionKey> }) => {
      owned.told++;
      owned.last = partitions;
      return owned.isTaken;
    },
  } as unknown as GroupShard;
  const coordinator = { shardFor: () => shard } as unknown as GroupCoordinator;
  const { handlers } = new MemberStream(stream, {
    coordinator,
    image: () => image,
    isStale: () => false,
    allow: () => undefined,
  });
  handlers.onMessage({ message: { kind: 'hello', value: hello } });
  return {
    sent,
    refusals,
    owned,
    handlers,
    assign: (generation: number) => line?.assign(generation, new Map()),
    fill: () => (hasRoom = false),
    empty: () => {
      hasRoom = true;
      handlers.onDrain?.();
    },
  };
}

const hello = {
  group: 'g',
  member: 'm',
  instance: '',
  assignor: '',
  clientHost: '',
  topics: [],
  topicPattern: '',
  sessionTimeoutMs: 0,
  generation: 0,
};

it('a member that does not read is sent one more message, and the latest assignment once it reads', () => {
  const { sent, handlers, assign, fill, empty } = joined();
  fill();
  assign(1);
  assign(2);
  handlers.onMessage({ message: { kind: 'heartbeat', value: {} } });
  assign(3);
  expect(sent).toMatchObject([{ kind: 'assignment', value: { generation: 1 } }]);
  empty();
  expect(sent.slice(1)).toMatchObject([{ kind: 'assignment', value: { generation: 3 } }]);
  assign(4);
  expect(sent.slice(2)).toMatchObject([{ kind: 'assignment', value: { generation: 4 } }]);
});

it('what a member holds is said again with its heartbeats until the group has taken it', () => {
  const { owned, handlers } = joined();
  const beat = (): void => handlers.onMessage({ message: { kind: 'heartbeat', value: {} } });
  beat();
  expect(owned.told).toBe(0);
  handlers.onMessage({ message: { kind: 'owned', value: { generation: 1, partitions: [] } } });
  beat();
  owned.isTaken = true;
  beat();
  beat();
  expect(owned.told).toBe(3);
});

it('a member that names what it holds by the name of the topic has not let go of it', () => {
  const { handlers, owned } = joined(imageWithTopics({ a: 2 }));
  const held = { topicId: '' as TopicId, topic: 'a', partitions: [partitionNumber(1)], given: [] };
  const value = { generation: 1, partitions: [held] };
  handlers.onMessage({ message: { kind: 'owned', value } });
  expect(owned.last).toEqual(new Set([partitionKey(topicIdFor('a'), 1)]));
});

it.each([
  [{ topics: ['other'] }, []],
  [{ member: 'other' }, [{ code: 'INVALID_REQUEST' }]],
  [{ group: 'other' }, [{ code: 'INVALID_REQUEST' }]],
])('a stream speaks for one member: a second hello with %o is refused with %o', (more, refused) => {
  const { handlers, refusals } = joined();
  handlers.onMessage({ message: { kind: 'hello', value: { ...hello, ...more } } });
  expect(refusals).toMatchObject(refused);
});
