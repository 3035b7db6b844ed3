import type { ClassicJoin } from '../../../../broker/coordinator/group/core/classic.ts';
import { encodeSubscription } from '../../../../broker/coordinator/group/core/consumer-protocol.ts';
import type { JoinRequest } from '../../../../broker/coordinator/group/core/membership.ts';
import type { Poll } from '../../../../broker/coordinator/group/core/polling.ts';
import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { partitionNumber, type TopicId, topicId } from '../../../../proto/model/ids.ts';
import { after, clusterOf, state, uuid } from '../../../proto/metadata/metadata-builders.ts';

/** A stable topic ID derived from the first letter of the name. */
export function topicIdFor(name: string): TopicId {
  return topicId(uuid(name.charCodeAt(0)));
}

/** Builds an image from a map of topic name to partition count. */
export function imageWithTopics(topics: Readonly<Record<string, number>>): MetadataImage {
  let image = clusterOf(1);
  for (const [name, count] of Object.entries(topics)) {
    const partitions = Array.from({ length: count }, (_, index) =>
      state([1], { partition: partitionNumber(index) }),
    );
    const isInternal = name.startsWith('__');
    const config = new Map<string, string>();
    const created = { topicId: topicIdFor(name), name, isInternal, config, partitions };
    image = after(image, record('topicCreated', created));
  }
  return image;
}

export function joinRequest(
  memberId: string,
  topics: readonly string[],
  overrides: Partial<JoinRequest> = {},
): JoinRequest {
  return {
    memberId,
    instanceId: '',
    clientId: '',
    subscription: { topics, pattern: '' },
    sessionTimeoutMs: 10_000,
    assignor: '',
    generation: 0,
    ...overrides,
  };
}

const kafkaClient = { instanceId: '', clientId: '', clientHost: '', rebalanceTimeoutMs: 5_000 };

/** The first join of a classic consumer of topic a. */
export function classicJoin(memberId: string, overrides: Partial<ClassicJoin> = {}): ClassicJoin {
  const protocols = [{ name: 'range', metadata: encodeSubscription(['a']) }];
  return {
    ...kafkaClient,
    memberId,
    isNew: true,
    sessionTimeoutMs: 3_000,
    protocolType: 'consumer',
    protocols,
    ...overrides,
  };
}

/** The first heartbeat of a KIP-848 consumer of topic a. */
export function pollRequest(memberId: string, overrides: Partial<Poll> = {}): Poll {
  return { ...kafkaClient, memberId, epoch: 0, topics: ['a'], ...overrides };
}
