/** Converts Kafka's error codes to `HighwaterError`. The message keeps Kafka's name for the error. */
import { type KafkaErrorName, kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';

const names = new Map<number, KafkaErrorName>(
  Object.entries(kafkaErrors).map(([name, code]) => [code, name as KafkaErrorName]),
);

/** An unknown topic is among them, because brokers learn of a new one at different times. */
const transient: ReadonlySet<KafkaErrorName | undefined> = new Set([
  'UNKNOWN_TOPIC_OR_PARTITION',
  'UNKNOWN_TOPIC_ID',
  'INCONSISTENT_TOPIC_ID',
  'LEADER_NOT_AVAILABLE',
  'NOT_LEADER_OR_FOLLOWER',
  'REQUEST_TIMED_OUT',
  'BROKER_NOT_AVAILABLE',
  'REPLICA_NOT_AVAILABLE',
  'NETWORK_EXCEPTION',
  'COORDINATOR_LOAD_IN_PROGRESS',
  'COORDINATOR_NOT_AVAILABLE',
  'NOT_COORDINATOR',
  'NOT_ENOUGH_REPLICAS',
  'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
  'NOT_CONTROLLER',
  'KAFKA_STORAGE_ERROR',
  'FENCED_LEADER_EPOCH',
  'UNKNOWN_LEADER_EPOCH',
  'OFFSET_NOT_AVAILABLE',
  'THROTTLING_QUOTA_EXCEEDED',
]);

interface KafkaResult {
  readonly errorCode: number;
  readonly errorMessage?: string | null;
}

/** Returns the error in a result, if any. `subject` says what failed, such as `writing to orders/0`. */
export function toKafkaError(subject: string, result: KafkaResult): HighwaterError | undefined {
  if (result.errorCode === kafkaErrors.NONE) return undefined;
  const name = names.get(result.errorCode);
  const kafkaError = name ?? `error ${result.errorCode}`;
  const reason = result.errorMessage ? `: ${result.errorMessage}` : '';
  return new HighwaterError(codeOf(name), `${subject} failed with ${kafkaError}${reason}`, {
    details: { kafkaError },
  });
}

/** Like `toKafkaError`, but throws it. */
export function checkKafkaResult(subject: string, result: KafkaResult): void {
  const error = toKafkaError(subject, result);
  if (error !== undefined) throw error;
}

export function isKafkaError(caught: unknown, name: KafkaErrorName): boolean {
  return caught instanceof HighwaterError && caught.details['kafkaError'] === name;
}

function codeOf(name: KafkaErrorName | undefined): ErrorCode {
  if (transient.has(name)) return 'LEADER_NOT_AVAILABLE';
  if (name?.endsWith('AUTHORIZATION_FAILED')) return 'PERMISSION_DENIED';
  return name?.includes('SASL') ? 'UNAUTHENTICATED' : 'INVALID_REQUEST';
}
