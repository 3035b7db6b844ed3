/**
 * All error codes, and the error class that carries them. The gRPC status mapping, the client's
 * retry policy and the error reference in the docs are derived from `errorTable`.
 */

/**
 * Whether a failed write may have been applied. `not-written` is definite: no consumer will ever
 * see the record (guarantee A5).
 */
export type ErrorOutcome = 'not-written' | 'maybe-written';

export interface ErrorSpec {
  /** The gRPC status that carries the error. */
  readonly status: GrpcStatusName;
  /** Whether the same request may succeed later, possibly on another broker. */
  readonly retriable: boolean;
  readonly outcome: ErrorOutcome;
  readonly description: string;
}

export type GrpcStatusName =
  | 'CANCELLED'
  | 'INVALID_ARGUMENT'
  | 'DEADLINE_EXCEEDED'
  | 'NOT_FOUND'
  | 'ALREADY_EXISTS'
  | 'PERMISSION_DENIED'
  | 'RESOURCE_EXHAUSTED'
  | 'FAILED_PRECONDITION'
  | 'ABORTED'
  | 'OUT_OF_RANGE'
  | 'UNIMPLEMENTED'
  | 'INTERNAL'
  | 'UNAVAILABLE'
  | 'DATA_LOSS'
  | 'UNAUTHENTICATED';

/** Not applied, and a retry will not help. */
function permanent(status: GrpcStatusName, description: string): ErrorSpec {
  return { status, retriable: false, outcome: 'not-written', description };
}

/** Not applied, but a retry may succeed. */
function transient(status: GrpcStatusName, description: string): ErrorSpec {
  return { status, retriable: true, outcome: 'not-written', description };
}

/** Possibly applied, and a retry may succeed. */
function indeterminate(status: GrpcStatusName, description: string): ErrorSpec {
  return { status, retriable: true, outcome: 'maybe-written', description };
}

export const errorTable = {
  // Leadership
  NOT_LEADER: transient('FAILED_PRECONDITION', 'This broker is not the leader of the partition.'),
  FENCED_LEADER_EPOCH: transient(
    'FAILED_PRECONDITION',
    "The leader epoch in the request is older than the broker's.",
  ),
  UNKNOWN_LEADER_EPOCH: transient(
    'UNAVAILABLE',
    "The leader epoch in the request is newer than the broker's.",
  ),
  LEADER_NOT_AVAILABLE: transient('UNAVAILABLE', 'The partition currently has no leader.'),
  LEADERSHIP_LOST: indeterminate(
    'ABORTED',
    'The leader changed after the append and before the ack.',
  ),
  LEASE_LOST: transient(
    'UNAVAILABLE',
    'The broker cannot reach the controllers and its lease has expired.',
  ),
  POSSIBLE_LOSS: transient(
    'UNAVAILABLE',
    'Too many replicas lost storage; the partition stays offline to avoid losing data.',
  ),
  // Durability
  NOT_ENOUGH_REPLICAS: transient(
    'UNAVAILABLE',
    'The ISR is smaller than min.insync.replicas; the batch was not appended.',
  ),
  NOT_ENOUGH_REPLICAS_AFTER_APPEND: indeterminate(
    'ABORTED',
    'The batch was appended, but too few replicas are in sync to acknowledge it.',
  ),
  ACK_TIMEOUT: indeterminate(
    'DEADLINE_EXCEEDED',
    'The write was not acknowledged within its timeout.',
  ),
  SEMI_SYNC_TIMEOUT: indeterminate(
    'DEADLINE_EXCEEDED',
    'Fewer than semi.sync.replicas replicas stored the record within the timeout.',
  ),
  SEMI_SYNC_DISABLED: permanent(
    'FAILED_PRECONDITION',
    'The topic does not allow acks=semi-sync (semi.sync.replicas is 0).',
  ),
  // Records
  CORRUPT_BATCH: permanent(
    'INVALID_ARGUMENT',
    'The record batch is malformed or fails its checksum.',
  ),
  INVALID_RECORD: permanent(
    'INVALID_ARGUMENT',
    'The record batch violates a rule of the record format.',
  ),
  SCHEMA_MISMATCH: permanent(
    'INVALID_ARGUMENT',
    'A key or value does not match the schema or codec that the client applies.',
  ),
  CODEC_UNAVAILABLE: transient(
    'UNAVAILABLE',
    'A codec could not encode a record for now, for example because its schema registry is down.',
  ),
  HANDLER_FAILED: permanent(
    'ABORTED',
    'The handler of a transform failed on the record named in the details. Its error is the cause.',
  ),
  INVALID_TIMESTAMP: permanent(
    'INVALID_ARGUMENT',
    'A record timestamp is invalid or outside the limits of its topic, by default an hour in the future.',
  ),
  RECORD_TOO_LARGE: permanent(
    'INVALID_ARGUMENT',
    'The batch exceeds max.message.bytes, before or after decompression.',
  ),
  UNSUPPORTED_COMPRESSION: permanent(
    'INVALID_ARGUMENT',
    'The compression codec is unknown or not installed.',
  ),
  // Producers
  OUT_OF_ORDER_SEQUENCE: permanent(
    'ABORTED',
    "The sequence number does not follow the producer's previous batch.",
  ),
  DUPLICATE_SEQUENCE: {
    status: 'ABORTED',
    retriable: false,
    outcome: 'maybe-written',
    description: 'The batch is already stored, but its base offset is no longer known.',
  },
  SEQUENCE_REUSED: permanent(
    'ABORTED',
    'The sequence number belongs to a batch of an aborted transaction. Start a new producer epoch.',
  ),
  PRODUCER_FENCED: permanent('FAILED_PRECONDITION', 'A newer epoch of this producer exists.'),
  UNKNOWN_PRODUCER: permanent(
    'FAILED_PRECONDITION',
    'The producer id is unknown and its sequence is not 0.',
  ),
  OFFSET_MISMATCH: permanent(
    'ABORTED',
    'The log end offset differs from the offset that the conditional append expected.',
  ),
  // Transactions
  TRANSACTION_ABORTED: permanent(
    'ABORTED',
    'The transaction was aborted, for example by its timeout. The producer can begin another.',
  ),
  UNKNOWN_TRANSACTIONAL_ID: permanent(
    'NOT_FOUND',
    'The transactional ID was never used or has expired.',
  ),
  INVALID_TRANSACTION_TIMEOUT: permanent(
    'INVALID_ARGUMENT',
    'The transaction timeout is not between 1 and transaction-max-timeout-ms.',
  ),
  UNSTABLE_OFFSETS: transient(
    'UNAVAILABLE',
    'An unfinished transaction may still change the committed offsets.',
  ),
  STALE_CONNECTION: transient(
    'ABORTED',
    'A later request may have overtaken this one; repeat it on a new connection.',
  ),
  INVALID_TRANSACTION_STATE: permanent(
    'FAILED_PRECONDITION',
    "The request is not allowed in the current state of the producer's transaction.",
  ),
  CONCURRENT_TRANSACTIONS: transient(
    'ABORTED',
    "The producer's previous transaction is still being completed.",
  ),
  // Reading
  OFFSET_OUT_OF_RANGE: permanent('OUT_OF_RANGE', 'The offset lies outside the retained log.'),
  OFFSET_NOT_AVAILABLE: transient(
    'UNAVAILABLE',
    'The new leader has not established its high watermark yet.',
  ),
  NOT_CAUGHT_UP: transient('UNAVAILABLE', 'This replica is behind the session token.'),
  POSITION_LOST: permanent(
    'FAILED_PRECONDITION',
    'The log was truncated and no longer contains this position.',
  ),
  REMOTE_STORAGE_UNAVAILABLE: transient(
    'UNAVAILABLE',
    'The records are in remote storage, which the broker cannot reach or may not read.',
  ),
  CORRUPT_LOG: transient(
    'DATA_LOSS',
    "This replica's data is corrupt; another replica may be able to serve it.",
  ),
  // Topics and configuration
  UNKNOWN_TOPIC: permanent(
    'NOT_FOUND',
    'The topic does not exist or is not visible to this principal.',
  ),
  UNKNOWN_PARTITION: permanent(
    'NOT_FOUND',
    'The partition does not exist or is not hosted on this broker.',
  ),
  TOPIC_EXISTS: permanent('ALREADY_EXISTS', 'A topic with this name already exists.'),
  INVALID_TOPIC: permanent(
    'INVALID_ARGUMENT',
    'The topic name does not match [a-zA-Z0-9._-]{1,249}.',
  ),
  INVALID_CONFIG: permanent('INVALID_ARGUMENT', 'A setting is unknown or has an invalid value.'),
  SETTINGS_DIFFER: permanent(
    'FAILED_PRECONDITION',
    'A topic or queue exists with settings other than those of its definition. The message lists them.',
  ),
  INVALID_PARTITIONS: permanent('INVALID_ARGUMENT', 'The partition count is invalid.'),
  INVALID_REPLICATION_FACTOR: permanent(
    'INVALID_ARGUMENT',
    'The replication factor is invalid for the available brokers.',
  ),
  INVALID_REASSIGNMENT: permanent('INVALID_ARGUMENT', 'The replica list is invalid.'),
  INVALID_REQUEST: permanent(
    'INVALID_ARGUMENT',
    'The request is malformed or has an invalid field.',
  ),
  // Groups
  UNKNOWN_GROUP: permanent('NOT_FOUND', 'The group does not exist.'),
  UNKNOWN_QUEUE: permanent('NOT_FOUND', 'The queue does not exist.'),
  QUEUE_EXISTS: permanent('ALREADY_EXISTS', 'A queue with this name already exists.'),
  UNKNOWN_MEMBER: permanent('FAILED_PRECONDITION', 'The member is not part of the group.'),
  STALE_GENERATION: permanent(
    'FAILED_PRECONDITION',
    'The group has advanced to a newer generation.',
  ),
  GROUP_NOT_EMPTY: permanent('FAILED_PRECONDITION', 'The group still has members.'),
  INCONSISTENT_GROUP_PROTOCOL: permanent(
    'FAILED_PRECONDITION',
    "The group's members use a different group protocol.",
  ),
  REBALANCE_IN_PROGRESS: permanent(
    'ABORTED',
    'The classic group is rebalancing; the member must rejoin.',
  ),
  MEMBER_ID_REQUIRED: permanent(
    'FAILED_PRECONDITION',
    'The classic member must join again with the ID that it was given.',
  ),
  FENCED_INSTANCE_ID: permanent(
    'FAILED_PRECONDITION',
    'Another member has taken over the instance ID.',
  ),
  UNRELEASED_INSTANCE_ID: permanent(
    'FAILED_PRECONDITION',
    'The member that has the instance ID has not left yet.',
  ),
  FENCED_MEMBER_EPOCH: permanent(
    'FAILED_PRECONDITION',
    'The member epoch is not current; the member must rejoin.',
  ),
  STALE_MEMBER_EPOCH: permanent(
    'FAILED_PRECONDITION',
    'The member epoch is not current; retry after the next heartbeat.',
  ),
  INVALID_SESSION_TIMEOUT: permanent(
    'INVALID_ARGUMENT',
    'The session timeout is outside the allowed range.',
  ),
  UNSUPPORTED_ASSIGNOR: permanent('INVALID_ARGUMENT', 'The server-side assignor is unknown.'),
  INVALID_REGULAR_EXPRESSION: permanent(
    'INVALID_ARGUMENT',
    'The topic pattern is malformed or too complex.',
  ),
  GROUP_MAX_SIZE_REACHED: permanent('RESOURCE_EXHAUSTED', 'The group has reached a size limit.'),
  GROUP_SUBSCRIBED_TO_TOPIC: permanent(
    'FAILED_PRECONDITION',
    'The offset cannot be deleted while the group subscribes to its topic.',
  ),
  NOT_COORDINATOR: transient(
    'FAILED_PRECONDITION',
    'This broker does not coordinate the group, transaction or lock.',
  ),
  COORDINATOR_LOADING: transient(
    'UNAVAILABLE',
    'The coordinator is still loading its log, or is waiting for another instance of the same static member.',
  ),
  // Locks
  LOCK_LOST: permanent(
    'FAILED_PRECONDITION',
    'The token does not belong to the current holder of the lock: it expired, was released or was never granted.',
  ),
  GUARD_REQUIRED: permanent(
    'FAILED_PRECONDITION',
    'The topic accepts only writes that are guarded by the lock in its guard.lock setting.',
  ),
  LOCK_LIMIT_EXCEEDED: permanent('RESOURCE_EXHAUSTED', 'The lock has too many waiters.'),
  // Quotas
  STATE_QUOTA_EXCEEDED: permanent(
    'RESOURCE_EXHAUSTED',
    'The principal has no room for more groups, offsets, transactional IDs, locks or queues. See `highwater quota usage`.',
  ),
  // Queue delivery
  RECORD_NOT_ACQUIRED: permanent(
    'FAILED_PRECONDITION',
    'The worker does not hold the record: its lock expired, it did not reclaim the record from a new leader, or another worker has it.',
  ),
  RECORD_FINISHED: permanent(
    'FAILED_PRECONDITION',
    'The record was already accepted or is dead, and will not be delivered again.',
  ),
  DELAY_TOO_LONG: permanent(
    'INVALID_ARGUMENT',
    "A job cannot wait this long, because its topic's retention would delete it first.",
  ),
  HANDLERS_HUNG: permanent(
    'RESOURCE_EXHAUSTED',
    'A queue worker stopped because too many handlers kept running after their timeout.',
  ),
  QUEUE_STATE_FENCED: permanent(
    'FAILED_PRECONDITION',
    "Between brokers: another leader or a reset has taken over a queue's state.",
  ),
  // Controllers and membership
  NOT_CONTROLLER: transient('UNAVAILABLE', 'This controller is not the active one.'),
  CONTROLLER_NOT_AVAILABLE: transient('UNAVAILABLE', 'No active controller can be reached.'),
  OUTCOME_UNKNOWN: indeterminate(
    'UNAVAILABLE',
    'The change was proposed, but it is unknown whether it was committed.',
  ),
  STALE_BROKER_EPOCH: permanent(
    'FAILED_PRECONDITION',
    'A later incarnation of this broker is registered.',
  ),
  STALE_PARTITION_EPOCH: transient(
    'ABORTED',
    'The partition has changed since the proposal was made.',
  ),
  INELIGIBLE_REPLICA: transient(
    'FAILED_PRECONDITION',
    'The replica is not currently eligible to join the ISR.',
  ),
  UNKNOWN_BROKER: permanent('NOT_FOUND', 'The broker is not registered.'),
  BROKER_FENCED: transient('UNAVAILABLE', 'The broker is fenced.'),
  DUPLICATE_BROKER: transient(
    'ALREADY_EXISTS',
    'Another running process is registered with this node ID.',
  ),
  INVALID_VOTERS: permanent('FAILED_PRECONDITION', 'The voter change is not currently possible.'),
  CLUSTER_MISMATCH: permanent('FAILED_PRECONDITION', 'The message belongs to a different cluster.'),
  NODE_MISMATCH: permanent(
    'FAILED_PRECONDITION',
    'The message is addressed to a different node or incarnation.',
  ),
  UNSUPPORTED_VERSION: permanent(
    'UNIMPLEMENTED',
    'This node does not support the protocol version, feature level or data format.',
  ),
  STALE_METADATA: transient(
    'UNAVAILABLE',
    "This node's metadata has not reached the requested revision.",
  ),
  // Storage
  DISK_FULL: transient(
    'RESOURCE_EXHAUSTED',
    'Free disk space is below the reserve; nothing was appended.',
  ),
  STORAGE_ERROR: indeterminate('UNAVAILABLE', 'The disk failed; the node is stopping.'),
  // Access
  UNAUTHENTICATED: permanent('UNAUTHENTICATED', 'Credentials are missing or invalid.'),
  PERMISSION_DENIED: permanent(
    'PERMISSION_DENIED',
    'The principal is not authorized for this operation.',
  ),
  UNKNOWN_USER: permanent(
    'NOT_FOUND',
    'The user does not exist, or has no credential of this mechanism.',
  ),
  // Transport
  UNKNOWN_SERVICE: permanent('NOT_FOUND', 'The server has no gRPC service of this name.'),
  OVERLOADED: transient(
    'RESOURCE_EXHAUSTED',
    'The server has reached a resource limit; retry later.',
  ),
  MESSAGE_TOO_LARGE: permanent('RESOURCE_EXHAUSTED', 'The message exceeds the size limit.'),
  DEADLINE_EXCEEDED: indeterminate('DEADLINE_EXCEEDED', 'The deadline passed.'),
  CANCELLED: {
    ...indeterminate('CANCELLED', 'The caller cancelled the request.'),
    retriable: false,
  },
  CONNECTION_LOST: indeterminate(
    'UNAVAILABLE',
    'The connection closed before the response arrived.',
  ),
  SHUTTING_DOWN: transient('UNAVAILABLE', 'The node is shutting down and accepts no new requests.'),
  CLOSED: permanent('CANCELLED', 'This object was closed.'),
  INTERNAL: {
    ...indeterminate('INTERNAL', "A bug in Highwater; see the node's log for details."),
    retriable: false,
  },
} as const satisfies Record<string, ErrorSpec>;

/** A stable error code such as `UNKNOWN_TOPIC`. docs/reference/errors.md lists them all. */
export type ErrorCode = keyof typeof errorTable;

/**
 * Structured details such as IDs, epochs and ranges. Sent as strings in gRPC ErrorInfo metadata.
 */
export type ErrorDetails = Readonly<Record<string, string | number | bigint | boolean>>;

export interface HighwaterErrorOptions {
  readonly details?: ErrorDetails;
  readonly cause?: unknown;
  /** Overrides the code's default outcome, e.g. for a timeout before anything was sent. */
  readonly outcome?: ErrorOutcome;
}

const errorMark = Symbol.for('highwater.error');

/** An operational error, identified by its `code`. */
export class HighwaterError extends Error {
  override readonly name = 'HighwaterError';
  readonly code: ErrorCode;
  /** Structured details, such as the topic, partition or epoch involved. */
  readonly details: Readonly<Record<string, string>>;
  readonly outcome: ErrorOutcome;

  static {
    // Node prints the class name of an uncaught error, and bundlers rename classes.
    Object.defineProperty(HighwaterError, 'name', { value: 'HighwaterError' });
    // `highwater/testing` and each version of the client have a copy of this class. Make `instanceof`
    // accept the errors of all of them, while it works as usual for subclasses.
    Object.defineProperty(HighwaterError.prototype, errorMark, { value: true });
    Object.defineProperty(HighwaterError, Symbol.hasInstance, {
      value(this: unknown, value: unknown): boolean {
        if (this !== HighwaterError) return Function[Symbol.hasInstance].call(this, value);
        return typeof value === 'object' && value !== null && errorMark in value;
      },
    });
  }

  constructor(code: ErrorCode, message: string, options: HighwaterErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.outcome = options.outcome ?? errorTable[code].outcome;
    this.details = Object.fromEntries(
      Object.entries(options.details ?? {}).map(([key, value]) => [key, String(value)]),
    );
  }

  /** True if the same request may succeed later. */
  get retriable(): boolean {
    return errorTable[this.code].retriable;
  }

  /** True unless it is certain that a write had no effect. */
  get mayHaveBeenApplied(): boolean {
    return this.outcome === 'maybe-written';
  }

  /**
   * Returns a HighwaterError unchanged, and wraps anything else as the cause of an INTERNAL error.
   */
  static from(caught: unknown): HighwaterError {
    if (caught instanceof HighwaterError) return caught;
    const text = caught instanceof Error ? caught.message : String(caught);
    return new HighwaterError('INTERNAL', text, { cause: caught });
  }
}

/** Validates an error code received over the network. */
export function isErrorCode(text: string): text is ErrorCode {
  return Object.hasOwn(errorTable, text);
}

/**
 * Brokers return these codes both for deleted partitions and for partitions that they have not
 * learned of yet. Only the metadata can distinguish the two.
 */
export function isUnknownTopicOrPartition({ code }: { readonly code: string }): boolean {
  return code === 'UNKNOWN_TOPIC' || code === 'UNKNOWN_PARTITION';
}

/** Returns the error with the outcome `maybe-written`, for when an earlier step may have been applied. */
export function asMaybeWritten(error: HighwaterError): HighwaterError {
  return withOutcome(error, 'maybe-written');
}

/** Returns the error with the outcome `not-written`, for when the request itself was never sent. */
export function asNotWritten(error: HighwaterError): HighwaterError {
  return withOutcome(error, 'not-written');
}

function withOutcome(error: HighwaterError, outcome: ErrorOutcome): HighwaterError {
  if (error.outcome === outcome) return error;
  const { code, message, details, cause } = error;
  return new HighwaterError(code, message, { details, cause, outcome });
}
