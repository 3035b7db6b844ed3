/**
 * The common shape of controller decisions, and helpers that they share.
 *
 * A decision maps an image and a request either to records plus a response, or to a rejection. It
 * does not change the metadata itself. The decision queue commits the records atomically, and only
 * then sends the response (rule invisible-until-committed).
 */

import {
  type HostedPartition,
  type MetadataImage,
  type RememberedRequest,
  type TopicImage,
  topicNamed,
} from '../../../proto/metadata/image.ts';
import { type MetadataRecord, record } from '../../../proto/metadata/records.ts';
import { isTopicName } from '../../../proto/metadata/topic-name.ts';
import type { EventKind } from '../../../proto/model/cluster/events.ts';
import type { ErrorCode, ErrorDetails } from '../../../proto/model/errors.ts';
import type { PartitionNumber } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { revision } from '../../../proto/model/offset.ts';

/** The records to commit, possibly none, and the response to send afterwards. */
export interface Decided<Response> {
  readonly kind: 'decided';
  readonly records: readonly MetadataRecord[];
  readonly response: Response;
  /** Added to the event journal after the commit. */
  readonly events: readonly EventDraft[];
}

/** A rejected request. Nothing is committed. */
export interface Rejection {
  readonly kind: 'rejected';
  readonly code: ErrorCode;
  readonly message: string;
  readonly details: ErrorDetails;
}

export type Outcome<Response> = Decided<Response> | Rejection;

/** An event that the journal has not yet given a sequence number and timestamp. */
export interface EventDraft {
  readonly kind: EventKind;
  /** Such as `orders/3` or `broker 2`. */
  readonly subject: string;
  readonly reason: string;
  readonly details: Readonly<Record<string, string | number>>;
}

export function decided<Response>(
  response: Response,
  records: readonly MetadataRecord[] = [],
  events: readonly EventDraft[] = [],
): Decided<Response> {
  return { kind: 'decided', records, response, events };
}

/** `message` should state the offending value and what would be accepted. */
export function rejected(code: ErrorCode, message: string, details: ErrorDetails = {}): Rejection {
  return { kind: 'rejected', code, message, details };
}

function findTopic(image: MetadataImage, name: string): TopicImage | Rejection {
  return (
    topicNamed(image, name) ??
    rejected(
      'UNKNOWN_TOPIC',
      `topic ${JSON.stringify(name.slice(0, 300))} does not exist`,
      isTopicName(name) ? { topic: name } : {},
    )
  );
}

/** Looks up a topic by name, rejecting unknown and internal topics. */
export function findAlterableTopic(image: MetadataImage, name: string): TopicImage | Rejection {
  const topic = findTopic(image, name);
  if ('code' in topic || !topic.isInternal) return topic;
  return rejected('INVALID_TOPIC', `topic "${name}" is internal and cannot be altered or deleted`);
}

/** Looks up a partition by topic name, rejecting an unknown topic or partition. */
export function findPartition(
  image: MetadataImage,
  name: string,
  partition: PartitionNumber,
): HostedPartition | Rejection {
  const topic = findTopic(image, name);
  if ('code' in topic) return topic;
  const state = topic.partitions.get(partition);
  if (state !== undefined) return { topic, partition: state };
  const { size } = topic.partitions;
  const details = { topic: name, partition, partitions: size };
  return rejected(
    'UNKNOWN_PARTITION',
    `partition ${partition} does not exist; topic "${name}" has partitions 0 to ${size - 1}`,
    details,
  );
}

/** Returns the stored response, or undefined if the request was not applied or has been evicted. */
export function findAppliedRequest(
  image: MetadataImage,
  requestId: string,
): RememberedRequest | undefined {
  return requestId === '' ? undefined : image.requests.byId.get(requestId);
}

/**
 * Adds a record that stores the response in the same change, so that a retry through any broker or
 * controller gets the original response (rule metadata-through-brokers). Rejections are not stored. Nor are decisions
 * without records, unless `isAppliedElsewhere` is set.
 */
export function withRequestRecord<Response>(
  outcome: Outcome<Response>,
  requestId: string,
  response: RememberedRequest['response'],
  isAppliedElsewhere = false,
): Outcome<Response> {
  if (outcome.kind === 'rejected' || requestId === '') return outcome;
  const rejection = validateRequestId(requestId);
  if (rejection !== undefined) return rejection;
  const isChange = isAppliedElsewhere || outcome.records.length > 0;
  if (!isChange || response.length > limits.maxRememberedResponseBytes) return outcome;
  const done = record('requestDone', { requestId, response, revision: revision(0) });
  return { ...outcome, records: [...outcome.records, done] };
}

export function validateRequestId(requestId: string): Rejection | undefined {
  if (requestId.length <= limits.maxClientIdBytes) return undefined;
  return rejected(
    'INVALID_REQUEST',
    `the request ID has ${requestId.length} characters; the limit is ${limits.maxClientIdBytes}`,
  );
}
