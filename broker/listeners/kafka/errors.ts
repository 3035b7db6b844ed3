/**
 * Translates Highwater's errors to Kafka's. How a client reacts to a code depends on the API: Java's
 * consumer throws at REQUEST_TIMED_OUT in a fetch, which its producer retries. Each family of APIs
 * therefore has its own mapping, limited to codes that clients expect there.
 */
import { type KafkaErrorName, kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { type ErrorCode, errorTable, type HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, type Failure } from '../../../proto/model/failure.ts';

/** Named like the fields of most responses, so that it can be spread into them. */
export interface KafkaError {
  readonly errorCode: number;
  readonly errorMessage: string;
}

export type ErrorMapping = (error: Failure | HighwaterError) => KafkaError;

type CodeTable = Partial<Record<ErrorCode, KafkaErrorName>>;

/** Messages can quote client input, and must stay within Kafka's limit for strings. */
const maxMessageLength = 2000;

export function kafkaError(name: KafkaErrorName, message: string): KafkaError {
  return { errorCode: kafkaErrors[name], errorMessage: message.slice(0, maxMessageLength) };
}

/** Codes that mean the same in every family. */
const commonCodes: CodeTable = {
  UNKNOWN_TOPIC: 'UNKNOWN_TOPIC_OR_PARTITION',
  UNKNOWN_PARTITION: 'UNKNOWN_TOPIC_OR_PARTITION',
  TOPIC_EXISTS: 'TOPIC_ALREADY_EXISTS',
  INVALID_TOPIC: 'INVALID_TOPIC_EXCEPTION',
  INVALID_CONFIG: 'INVALID_CONFIG',
  INVALID_PARTITIONS: 'INVALID_PARTITIONS',
  INVALID_REPLICATION_FACTOR: 'INVALID_REPLICATION_FACTOR',
  INVALID_REASSIGNMENT: 'INVALID_REPLICA_ASSIGNMENT',
  INVALID_REQUEST: 'INVALID_REQUEST',
  INVALID_TRANSACTION_STATE: 'INVALID_TXN_STATE',
  UNKNOWN_TRANSACTIONAL_ID: 'INVALID_PRODUCER_ID_MAPPING',
  OFFSET_OUT_OF_RANGE: 'OFFSET_OUT_OF_RANGE',
  UNKNOWN_USER: 'RESOURCE_NOT_FOUND',
  UNKNOWN_GROUP: 'GROUP_ID_NOT_FOUND',
  UNKNOWN_QUEUE: 'GROUP_ID_NOT_FOUND',
  UNKNOWN_MEMBER: 'UNKNOWN_MEMBER_ID',
  STALE_GENERATION: 'ILLEGAL_GENERATION',
  GROUP_NOT_EMPTY: 'NON_EMPTY_GROUP',
  INCONSISTENT_GROUP_PROTOCOL: 'INCONSISTENT_GROUP_PROTOCOL',
  REBALANCE_IN_PROGRESS: 'REBALANCE_IN_PROGRESS',
  MEMBER_ID_REQUIRED: 'MEMBER_ID_REQUIRED',
  FENCED_INSTANCE_ID: 'FENCED_INSTANCE_ID',
  UNRELEASED_INSTANCE_ID: 'UNRELEASED_INSTANCE_ID',
  FENCED_MEMBER_EPOCH: 'FENCED_MEMBER_EPOCH',
  STALE_MEMBER_EPOCH: 'STALE_MEMBER_EPOCH',
  INVALID_SESSION_TIMEOUT: 'INVALID_SESSION_TIMEOUT',
  UNSUPPORTED_ASSIGNOR: 'UNSUPPORTED_ASSIGNOR',
  INVALID_REGULAR_EXPRESSION: 'INVALID_REGULAR_EXPRESSION',
  GROUP_MAX_SIZE_REACHED: 'GROUP_MAX_SIZE_REACHED',
  GROUP_SUBSCRIBED_TO_TOPIC: 'GROUP_SUBSCRIBED_TO_TOPIC',
  UNSUPPORTED_VERSION: 'UNSUPPORTED_VERSION',
  UNSUPPORTED_COMPRESSION: 'UNSUPPORTED_COMPRESSION_TYPE',
  RECORD_TOO_LARGE: 'MESSAGE_TOO_LARGE',
  MESSAGE_TOO_LARGE: 'MESSAGE_TOO_LARGE',
  GUARD_REQUIRED: 'INVALID_RECORD',
  STATE_QUOTA_EXCEEDED: 'POLICY_VIOLATION',
};

/** A request can need permissions on several resources, and the code names the one that failed. */
const denialCodes = new Map<string | undefined, KafkaErrorName>([
  ['topic', 'TOPIC_AUTHORIZATION_FAILED'],
  ['group', 'GROUP_AUTHORIZATION_FAILED'],
  ['cluster', 'CLUSTER_AUTHORIZATION_FAILED'],
  ['transactional-id', 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED'],
]);

function resourceTypeOf(error: Failure | HighwaterError): string | undefined {
  return error instanceof Error ? error.details['resourceType'] : error.details.get('resourceType');
}

/** Maps every error after which the client should look for another broker. */
function wrongBroker(name: KafkaErrorName): CodeTable {
  return {
    NOT_LEADER: name,
    LEADER_NOT_AVAILABLE: name,
    LEASE_LOST: name,
    POSSIBLE_LOSS: name,
    SHUTTING_DOWN: name,
    BROKER_FENCED: name,
  };
}

function storageFailure(name: KafkaErrorName): CodeTable {
  return {
    DISK_FULL: name,
    STORAGE_ERROR: name,
    CORRUPT_LOG: name,
    REMOTE_STORAGE_UNAVAILABLE: name,
  };
}

/** An unlisted code becomes `retriable` if a retry may help, and otherwise a final error. */
function createMapping(retriable: KafkaErrorName, codes: CodeTable): ErrorMapping {
  return (error) => {
    const { code, message } = error;
    const denial =
      code === 'PERMISSION_DENIED' ? denialCodes.get(resourceTypeOf(error)) : undefined;
    const fallback = errorTable[code].retriable ? retriable : 'UNKNOWN_SERVER_ERROR';
    return kafkaError(denial ?? codes[code] ?? commonCodes[code] ?? fallback, message);
  };
}

const produceErrorByCode = createMapping('REQUEST_TIMED_OUT', {
  ...wrongBroker('NOT_LEADER_OR_FOLLOWER'),
  ...storageFailure('KAFKA_STORAGE_ERROR'),
  NOT_ENOUGH_REPLICAS: 'NOT_ENOUGH_REPLICAS',
  NOT_ENOUGH_REPLICAS_AFTER_APPEND: 'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
  SEMI_SYNC_DISABLED: 'INVALID_REQUIRED_ACKS',
  CORRUPT_BATCH: 'CORRUPT_MESSAGE',
  INVALID_RECORD: 'INVALID_RECORD',
  INVALID_TIMESTAMP: 'INVALID_TIMESTAMP',
  OUT_OF_ORDER_SEQUENCE: 'OUT_OF_ORDER_SEQUENCE_NUMBER',
  // Never DUPLICATE_SEQUENCE_NUMBER, which clients report as a success.
  DUPLICATE_SEQUENCE: 'OUT_OF_ORDER_SEQUENCE_NUMBER',
  // Clients answer this by aborting the transaction and starting a new epoch.
  SEQUENCE_REUSED: 'UNKNOWN_PRODUCER_ID',
  PRODUCER_FENCED: 'INVALID_PRODUCER_EPOCH',
  TRANSACTION_ABORTED: 'INVALID_PRODUCER_EPOCH',
  // A forgotten producer may resume, so this means that an earlier batch is missing.
  UNKNOWN_PRODUCER: 'OUT_OF_ORDER_SEQUENCE_NUMBER',
  PERMISSION_DENIED: 'TOPIC_AUTHORIZATION_FAILED',
});

/** For Produce. librdkafka takes most retriable codes to mean "not written", but not a timeout. */
export const produceError: ErrorMapping = (error) => {
  const { retriable, outcome } = errorTable[error.code];
  const maybeWritten = 'maybeWritten' in error ? error.maybeWritten : error.mayHaveBeenApplied;
  if (retriable && maybeWritten && outcome === 'not-written')
    return kafkaError('REQUEST_TIMED_OUT', error.message);
  return produceErrorByCode(error);
};

/** For the topics in a Metadata response. */
export const metadataError = createMapping('LEADER_NOT_AVAILABLE', {
  PERMISSION_DENIED: 'TOPIC_AUTHORIZATION_FAILED',
});

/** For Fetch, ListOffsets, OffsetForLeaderEpoch, ShareFetch and ShareAcknowledge. */
export const fetchError = createMapping('OFFSET_NOT_AVAILABLE', {
  ...wrongBroker('NOT_LEADER_OR_FOLLOWER'),
  ...storageFailure('KAFKA_STORAGE_ERROR'),
  LEADERSHIP_LOST: 'NOT_LEADER_OR_FOLLOWER',
  // The client then validates its position with OffsetForLeaderEpoch.
  POSITION_LOST: 'FENCED_LEADER_EPOCH',
  FENCED_LEADER_EPOCH: 'FENCED_LEADER_EPOCH',
  UNKNOWN_LEADER_EPOCH: 'UNKNOWN_LEADER_EPOCH',
  PERMISSION_DENIED: 'TOPIC_AUTHORIZATION_FAILED',
});

const coordinatorCodes: CodeTable = {
  ...wrongBroker('NOT_COORDINATOR'),
  ...storageFailure('NOT_COORDINATOR'),
  NOT_COORDINATOR: 'NOT_COORDINATOR',
  COORDINATOR_LOADING: 'COORDINATOR_LOAD_IN_PROGRESS',
  CONTROLLER_NOT_AVAILABLE: 'COORDINATOR_LOAD_IN_PROGRESS',
  OVERLOADED: 'COORDINATOR_LOAD_IN_PROGRESS',
};

/** For the heartbeats of KIP-848 and share groups, whose clients do not expect INVALID_GROUP_ID. */
export const heartbeatError = createMapping('COORDINATOR_NOT_AVAILABLE', {
  ...coordinatorCodes,
  PERMISSION_DENIED: 'GROUP_AUTHORIZATION_FAILED',
  STATE_QUOTA_EXCEEDED: 'GROUP_MAX_SIZE_REACHED',
});

/** For all other requests about groups and their offsets. */
export const groupError: ErrorMapping = (error) =>
  error.code === 'INVALID_REQUEST' && resourceTypeOf(error) === 'group'
    ? kafkaError('INVALID_GROUP_ID', error.message)
    : heartbeatError(error);

/** For OffsetCommit and TxnOffsetCommit. */
export const commitError: ErrorMapping = (error) =>
  error.code === 'STATE_QUOTA_EXCEEDED'
    ? kafkaError('INVALID_COMMIT_OFFSET_SIZE', error.message)
    : groupError(error);

/** Like `groupError`, for one item of a request. Undefined means success. */
export function groupErrorCode(code: ErrorCode | undefined): number {
  return code === undefined ? kafkaErrors.NONE : groupError(createFailure(code)).errorCode;
}

/** For the transaction coordinator. */
export const transactionError = createMapping('COORDINATOR_NOT_AVAILABLE', {
  ...coordinatorCodes,
  PRODUCER_FENCED: 'PRODUCER_FENCED',
  // Not INVALID_TXN_STATE, from which Kafka Streams cannot recover (KAFKA-20785).
  TRANSACTION_ABORTED: 'PRODUCER_FENCED',
  CONCURRENT_TRANSACTIONS: 'CONCURRENT_TRANSACTIONS',
  INVALID_TRANSACTION_TIMEOUT: 'INVALID_TRANSACTION_TIMEOUT',
  INVALID_REGULAR_EXPRESSION: 'INVALID_REGULAR_EXPRESSION',
  PERMISSION_DENIED: 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED',
});

/** Tells a client that knows the code to abort after a write outside its transaction (KIP-890). */
export function asAbortable(error: KafkaError): KafkaError {
  return error.errorCode === kafkaErrors.INVALID_TXN_STATE
    ? kafkaError('TRANSACTION_ABORTABLE', error.errorMessage)
    : error;
}

/** For the administration of topics and partitions. */
export const topicError = createMapping('REQUEST_TIMED_OUT', {
  NOT_LEADER: 'NOT_LEADER_OR_FOLLOWER',
  LEADER_NOT_AVAILABLE: 'LEADER_NOT_AVAILABLE',
  PERMISSION_DENIED: 'TOPIC_AUTHORIZATION_FAILED',
});

/** For the administration of the cluster. */
export const clusterError = createMapping('REQUEST_TIMED_OUT', {
  PERMISSION_DENIED: 'CLUSTER_AUTHORIZATION_FAILED',
});
