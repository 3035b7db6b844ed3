/** How Kafka's messages identify topics, partitions, epochs and leaders. */

import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { zeroUuid } from '../../../proto/kafka/schema.ts';
import type { BrokerImage } from '../../../proto/metadata/image.ts';
import { groupsTopic, kafkaOffsetsTopic } from '../../../proto/metadata/topic-name.ts';
import type { Failure } from '../../../proto/model/failure.ts';
import type { PartitionNumber, PartitionRef, TopicId, TopicRef } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { type LeaderEpoch, leaderEpoch } from '../../../proto/model/offset.ts';
import { noTopicId } from '../../api/hosted-partitions.ts';
import type { RoutingApi } from '../../api/metadata/routing-api.ts';
import { type ErrorMapping, type KafkaError, kafkaError } from './errors.ts';

/** Depending on its version, a request carries either the name or the ID. */
export function toTopicRef(name: string, id = zeroUuid): TopicRef {
  if (id !== zeroUuid) return { topic: '', topicId: id as TopicId };
  return { topic: name === kafkaOffsetsTopic ? groupsTopic : name, topicId: noTopicId };
}

export function toKafkaTopicName(name: string): string {
  return name === groupsTopic ? kafkaOffsetsTopic : name;
}

/**
 * The index needs no validation: a negative one is looked up and not found, like any other.
 * Spread the result last: V8 is slow to add properties to an object that starts with a spread.
 */
export function toPartitionRef({ topic, topicId }: TopicRef, index: number): PartitionRef {
  return { topic, topicId, partition: index as PartitionNumber };
}

/** Kafka's unknown epoch is -1. Our epochs start at 1, so 0 is a field that a client left unset. */
export function toKnownEpoch(epoch: number): LeaderEpoch | undefined {
  return epoch > 0 ? leaderEpoch(epoch) : undefined;
}

/** Applies `mapping`, except that an unknown topic ID has a code of its own. */
export function lookupError(mapping: ErrorMapping, failure: Failure, isById: boolean): KafkaError {
  return isById && failure.code === 'UNKNOWN_TOPIC'
    ? kafkaError('UNKNOWN_TOPIC_ID', failure.message)
    : mapping(failure);
}

/** Returns a function that hands out the API's flat results in order, to nest them by topic again. */
export function resultReader<Result>(results: readonly Result[]): () => Result {
  let index = 0;
  return () => {
    const result = results[index++];
    invariant(result !== undefined, 'every requested partition has a result');
    return result;
  };
}

export function toEndpoint({ nodeId, host, port, rack }: BrokerImage) {
  return { nodeId, host, port, rack: rack || null };
}

/** The leaders that one response names, so that the client can retry at once (KIP-951). */
export class LeaderHints {
  readonly #routing: RoutingApi;
  readonly #listener: string | undefined;
  #leaders: Set<number> | undefined;

  constructor(routing: RoutingApi, listener: string | undefined) {
    this.#routing = routing;
    this.#listener = listener;
  }

  /** Returns the `currentLeader` field for a partition that failed with `errorCode`. */
  add(
    errorCode: number,
    { details }: Failure,
  ): { leaderId: number; leaderEpoch: number } | undefined {
    const isRedirect =
      errorCode === kafkaErrors.NOT_LEADER_OR_FOLLOWER ||
      errorCode === kafkaErrors.FENCED_LEADER_EPOCH;
    if (!isRedirect || !details.has('leader')) return undefined;
    const leaderId = Number(details.get('leader'));
    (this.#leaders ??= new Set()).add(leaderId);
    return { leaderId, leaderEpoch: Number(details.get('leaderEpoch')) };
  }

  /** Returns the `nodeEndpoints` field. */
  endpoints(): ReturnType<typeof toEndpoint>[] | undefined {
    const leaders = this.#leaders;
    return (
      leaders &&
      this.#routing
        .cluster(this.#listener)
        .brokers.filter(({ nodeId }) => leaders.has(nodeId))
        .map(toEndpoint)
    );
  }
}
