/** Turns the error that a test names into one that each protocol can carry. */

import { formatValue, invalidRequest } from '../../../client/validation.ts';
import { type KafkaErrorName, kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import {
  type ErrorCode,
  errorTable,
  HighwaterError,
  isErrorCode,
} from '../../../proto/model/errors.ts';
import { nearestWord } from '../../../proto/model/primitives/nearest-word.ts';
import type { ErrorName } from './fault.ts';

export interface ChosenError {
  readonly error: HighwaterError;
  /** Undefined for a code that only Highwater has, which the Kafka listener then translates. */
  readonly kafkaCode: number | undefined;
}

/** The errors that have another name in Highwater. The rest of Kafka's become INTERNAL. */
const equivalents: Partial<Record<KafkaErrorName, ErrorCode>> = {
  CORRUPT_MESSAGE: 'CORRUPT_BATCH',
  UNKNOWN_TOPIC_OR_PARTITION: 'UNKNOWN_TOPIC',
  UNKNOWN_TOPIC_ID: 'UNKNOWN_TOPIC',
  NOT_LEADER_OR_FOLLOWER: 'NOT_LEADER',
  REQUEST_TIMED_OUT: 'DEADLINE_EXCEEDED',
  BROKER_NOT_AVAILABLE: 'SHUTTING_DOWN',
  REPLICA_NOT_AVAILABLE: 'LEADER_NOT_AVAILABLE',
  NETWORK_EXCEPTION: 'CONNECTION_LOST',
  COORDINATOR_LOAD_IN_PROGRESS: 'COORDINATOR_LOADING',
  COORDINATOR_NOT_AVAILABLE: 'COORDINATOR_LOADING',
  INVALID_TOPIC_EXCEPTION: 'INVALID_TOPIC',
  RECORD_LIST_TOO_LARGE: 'RECORD_TOO_LARGE',
  ILLEGAL_GENERATION: 'STALE_GENERATION',
  UNKNOWN_MEMBER_ID: 'UNKNOWN_MEMBER',
  TOPIC_AUTHORIZATION_FAILED: 'PERMISSION_DENIED',
  GROUP_AUTHORIZATION_FAILED: 'PERMISSION_DENIED',
  CLUSTER_AUTHORIZATION_FAILED: 'PERMISSION_DENIED',
  TRANSACTIONAL_ID_AUTHORIZATION_FAILED: 'PERMISSION_DENIED',
  SASL_AUTHENTICATION_FAILED: 'UNAUTHENTICATED',
  TOPIC_ALREADY_EXISTS: 'TOPIC_EXISTS',
  POLICY_VIOLATION: 'STATE_QUOTA_EXCEEDED',
  OUT_OF_ORDER_SEQUENCE_NUMBER: 'OUT_OF_ORDER_SEQUENCE',
  DUPLICATE_SEQUENCE_NUMBER: 'DUPLICATE_SEQUENCE',
  INVALID_PRODUCER_EPOCH: 'PRODUCER_FENCED',
  INVALID_TXN_STATE: 'INVALID_TRANSACTION_STATE',
  INVALID_PRODUCER_ID_MAPPING: 'UNKNOWN_TRANSACTIONAL_ID',
  TRANSACTION_ABORTABLE: 'TRANSACTION_ABORTED',
  KAFKA_STORAGE_ERROR: 'STORAGE_ERROR',
  UNKNOWN_PRODUCER_ID: 'UNKNOWN_PRODUCER',
  NON_EMPTY_GROUP: 'GROUP_NOT_EMPTY',
  GROUP_ID_NOT_FOUND: 'UNKNOWN_GROUP',
  UNSUPPORTED_COMPRESSION_TYPE: 'UNSUPPORTED_COMPRESSION',
  UNSTABLE_OFFSET_COMMIT: 'UNSTABLE_OFFSETS',
  THROTTLING_QUOTA_EXCEEDED: 'OVERLOADED',
  INVALID_RECORD_STATE: 'RECORD_NOT_ACQUIRED',
};

/** Names that Kafka has since changed, and that kafkajs still prints. */
const formerNames = new Map<unknown, KafkaErrorName>([
  ['NOT_LEADER_FOR_PARTITION', 'NOT_LEADER_OR_FOLLOWER'],
  ['GROUP_LOAD_IN_PROGRESS', 'COORDINATOR_LOAD_IN_PROGRESS'],
  ['GROUP_COORDINATOR_NOT_AVAILABLE', 'COORDINATOR_NOT_AVAILABLE'],
  ['NOT_COORDINATOR_FOR_GROUP', 'NOT_COORDINATOR'],
]);

export function chooseError(name: ErrorName): ChosenError {
  const kafkaNames = Object.keys(kafkaErrors).filter((each) => each !== 'NONE');
  const isKafkaName = kafkaNames.includes(name);
  if (!isKafkaName && !isErrorCode(name)) throw unknownError(name, kafkaNames);
  const code = isErrorCode(name) ? name : (equivalents[name] ?? 'INTERNAL');
  return {
    error: new HighwaterError(code, `a test made this request fail with ${name}`),
    kafkaCode: isKafkaName ? kafkaErrors[name as KafkaErrorName] : undefined,
  };
}

function unknownError(name: unknown, kafkaNames: readonly string[]): HighwaterError {
  const codes = Object.keys(errorTable).filter((code) => !kafkaNames.includes(code));
  const nearest = formerNames.get(name) ?? nearestWord(String(name), [...kafkaNames, ...codes]);
  return invalidRequest(
    `unknown error ${formatValue(name)}${nearest === undefined ? '' : `; did you mean ${nearest}?`}\nKafka's errors: ${kafkaNames.toSorted().join(', ')}\nHighwater's other errors: ${codes.sort().join(', ')}`,
  );
}
