/**
 * One member's stream: its hello, what it holds, its heartbeats, and what it is told to hold. While the
 * stream speaks the member lives; when it closes the shard waits for it to come back.
 *
 * Invariant: at most one assignment waits for a member that does not read. A later one takes its place,
 * since it says everything that the member may hold; heartbeats are not answered meanwhile.
 */
import type {
  CoordinatorMessage,
  MemberHello,
  MemberMessage,
  MemberOwned,
  TopicPartitions,
} from '../../proto/generated/highwater/v1/group.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { RpcStream, RpcStreamHandlers } from '../../proto/runtime/rpc.ts';
import { type PartitionKey, parsePartitionKey } from '../coordinator/group/core/group-state.ts';
import type { GroupCoordinator } from '../coordinator/group/group-coordinator.ts';
import { keysNamed } from '../coordinator/group/group-lag.ts';
import type { GroupShard } from '../coordinator/group/group-shard.ts';
import type { MemberConnection } from '../coordinator/group/member-sessions.ts';
import { checkClientName } from './client-name.ts';

export interface MemberStreamOptions {
  readonly coordinator: GroupCoordinator;
  readonly image: () => MetadataImage;
  /** True without the lease: another broker may coordinate by now, and this one has not heard of it. */
  readonly isStale: () => boolean;
  /** Throws unless the caller may consume with this group. */
  allow(group: string): void;
}

/** The member that speaks on this stream. */
interface Joined {
  readonly shard: GroupShard;
  readonly group: string;
  readonly member: string;
  /** What it holds, as it said last, until the shard has taken that. */
  owned: MemberOwned | undefined;
  /** The shard ends its stream: an end without an error tells that the leave is committed. */
  isLeaving: boolean;
}

const sessionMsDefault = 15_000;

export class MemberStream {
  readonly #stream: RpcStream<CoordinatorMessage>;
  readonly #options: MemberStreamOptions;
  #joined: Joined | undefined;

  #hasRoom = true;
  /** The assignment that waits for room. */
  #waiting: CoordinatorMessage | undefined;

  constructor(stream: RpcStream<CoordinatorMessage>, options: MemberStreamOptions) {
    this.#stream = stream;
    this.#options = options;
  }

  readonly handlers: RpcStreamHandlers<MemberMessage> = {
    onMessage: ({ message }) => this.#onMessage(message),
    onDrain: () => {
      this.#hasRoom = true;
      const waiting = this.#waiting;
      this.#waiting = undefined;
      if (waiting !== undefined) this.#send(waiting);
    },
    onEnd: () => {
      if (this.#joined?.isLeaving !== true) this.#stream.end();
    },
    onClose: () => {
      const joined = this.#joined;
      this.#joined = undefined;
      joined?.shard.disconnected(joined.group, joined.member, this.#line);
    },
  };

  readonly #line: MemberConnection = {
    assign: (generation, partitions) => {
      const value = {
        generation,
        partitions: assignmentMessage(this.#options.image(), partitions),
      };
      const message: CoordinatorMessage = { message: { kind: 'assignment', value } };
      if (this.#hasRoom) this.#send(message);
      else this.#waiting = message;
    },
    end: (error) => {
      this.#joined = undefined;
      if (error === undefined) this.#stream.end();
      else this.#stream.cancel(error);
    },
  };

  #send(message: CoordinatorMessage): void {
    this.#hasRoom = this.#stream.send(message);
  }

  #onMessage(message: MemberMessage['message']): void {
    if (message === undefined) return;
    if (message.kind === 'hello') return this.#hello(message.value);
    const joined = this.#joined;
    if (joined === undefined) return;
    const { shard, group, member } = joined;
    switch (message.kind) {
      case 'owned':
        joined.owned = message.value;
        return this.#tellOwned(joined);
      case 'heartbeat':
        this.#tellOwned(joined);
        return shard.heartbeat(group, member, () => {
          if (this.#joined === joined && this.#hasRoom)
            this.#send({ message: { kind: 'heartbeat', value: {} } });
        });
      case 'leave':
        joined.isLeaving = true;
        return shard.leave(group, member);
    }
  }

  #tellOwned(joined: Joined): void {
    const { shard, group, member, owned } = joined;
    if (owned === undefined) return;
    const { generation } = owned;
    const partitions = keysNamed(this.#options.image(), owned.partitions);
    if (shard.reportOwned(group, { member, generation, partitions })) joined.owned = undefined;
  }

  #hello(hello: MemberHello): void {
    try {
      const { group, member, instance, assignor, generation } = hello;
      this.#options.allow(group);
      checkSameMember(this.#joined, hello);
      const names = { member, instance, host: hello.clientHost };
      for (const [what, name] of Object.entries(names)) checkClientName(what, name, 0);
      const shard = this.#options.coordinator.shardFor(group);
      const joining = {
        member,
        instance,
        assignor,
        generation,
        clientHost: hello.clientHost,
        subscription: { topics: [...new Set(hello.topics)].sort(), pattern: hello.topicPattern },
        sessionTimeoutMs: hello.sessionTimeoutMs === 0 ? sessionMsDefault : hello.sessionTimeoutMs,
      };
      shard.join(group, joining, this.#line);
      this.#joined = { shard, group, member, owned: undefined, isLeaving: false };
    } catch (error) {
      this.#stream.cancel(this.#refusalOf(HighwaterError.from(error)));
    }
  }

  /** A member waits at a coordinator that is busy or reads its log: one that is cut off would keep it for ever. */
  #refusalOf(error: HighwaterError): HighwaterError {
    if (!error.retriable || !this.#options.isStale()) return error;
    const text = `this broker is out of touch with the controllers, and ${error.message}`;
    return new HighwaterError('NOT_COORDINATOR', text, { cause: error });
  }
}

/** An assignment names no member: of two on one stream, each would take the other's for its own. */
function checkSameMember(joined: Joined | undefined, { group, member }: MemberHello): void {
  if (joined === undefined || (joined.group === group && joined.member === member)) return;
  const text = `this stream is that of ${joined.member} in ${joined.group}: another member needs its own`;
  throw new HighwaterError('INVALID_REQUEST', text);
}

/** Partitions by topic, as they travel. */
export function topicPartitionsOf(
  image: MetadataImage,
  keys: Iterable<PartitionKey>,
): TopicPartitions[] {
  return assignmentMessage(image, new Map(Array.from(keys, (key) => [key, 0]))).map((one) => ({
    ...one,
    given: [],
  }));
}

function assignmentMessage(
  image: MetadataImage,
  partitions: ReadonlyMap<PartitionKey, number>,
): TopicPartitions[] {
  const byTopic = new Map<TopicId, { partitions: PartitionNumber[]; given: number[] }>();
  for (const [key, generation] of partitions) {
    const { topicId, partition } = parsePartitionKey(key);
    const entry = byTopic.get(topicId) ?? { partitions: [], given: [] };
    byTopic.set(topicId, entry);
    entry.partitions.push(partition);
    entry.given.push(generation);
  }
  return Array.from(byTopic, ([topicId, entry]) => ({
    topicId,
    topic: image.topics.get(topicId)?.name ?? '',
    ...entry,
  }));
}
