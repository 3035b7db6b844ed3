/**
 * Coverage goals: situations that a few hundred seeds must reach, or passing proves nothing about
 * them. A goal is a product log event, optionally followed by its reason, or a `World.reach` label.
 */
export const clusterGoals: readonly string[] = [
  // Acknowledgement levels, deduplicated retries and unknown outcomes.
  'ack all',
  'ack leader',
  'ack none',
  'ack semi-sync',
  'semi-sync degraded ack',
  'retry deduplicated',
  'send OUT_OF_ORDER_SEQUENCE maybe-written',
  // Elections and leadership transfers.
  'electing',
  'leader-elected',
  'election-started',
  'election-waiting',
  'leadership-transfer-started',
  'leadership-offered',
  'eligible replica elected',
  'stepped-down',
  'truncated',
  // ISR, ELR and semi-sync membership.
  'isr-shrink-proposed',
  'isr-expand-proposed',
  'eligible outside the in-sync set',
  'suspect replica',
  'semi-sync member outside the in-sync set',
  'semi-sync members settled',
  'reassignment-started',
  // Automatic repair.
  'repair checked',
  'repair-blocked',
  'repair-ended all replicas of the broker are now on other brokers',
  // Brokers and controllers.
  'broker-fenced',
  'broker-stopping no heartbeat within the session timeout',
  'broker-unfenced the broker reconnected before fencing completed',
  'lease-lost',
  'write without a lease rejected',
  'clean shutdown',
  'disk-lost',
  'quorum-stepped-down majority-unreachable',
  'quorum-stepped-down higher-term',
  'quorum-log-truncated',
  'quorum-snapshot-installed',
  'quorum-campaign transfer',
  // Disks.
  'journal flushed',
  'journal replayed',
  'log-tail-truncated',
  'disk-full',
  'segment read while serving',
  'tight tailCacheBytes',
  'tight maxWriteBytes',
  'tight maxPooledReadBytes',
  'tight maxUnstoredBytesPerLog',
  'tight maxIdleHandles',
  'tight journalFileBytes',
  'tight checkpointMs',
  // Group membership changes while the coordinator's log is busy.
  'rebalance-deferred',
  // Compaction.
  'log-compacted',
  // Topic deletion, including brokers that return with logs no longer assigned to them.
  'topic recreated',
  'log deleted',
  'log quarantined',
  // Admin operations.
  'operator: elect',
  'operator: reassign',
  'operator: drain',
  'operator: alter',
  'operator: cancel',
  'operator: replace a move',
  'operator: resize',
  'operator: move back',
  'removed broker rejoined',
  'reshaper: add partitions',
  'reshaper: alter',
  'reshaper: spread',
  'voters: add',
  'voters: remove',
];

export const kafkaGroupGoals: readonly string[] = [
  'kafka-classic join retried',
  'kafka-classic sync retried',
  'kafka-classic sync REBALANCE_IN_PROGRESS',
  'kafka-classic heartbeat UNKNOWN_MEMBER_ID',
  'kafka-classic commit NONE',
  'kafka-classic commit ILLEGAL_GENERATION',
  'kafka-classic commit FENCED_INSTANCE_ID',
  'kafka-consumer heartbeat retried',
  'kafka-consumer heartbeat UNKNOWN_MEMBER_ID',
  'kafka-consumer commit NONE',
  'kafka-consumer commit STALE_MEMBER_EPOCH',
  'kafka-consumer commit FENCED_INSTANCE_ID',
  'kafka-mixed joined with a leader',
  'kafka-mixed joined without a leader',
  'kafka-mixed commit NONE',
  'kafka-mixed commit ILLEGAL_GENERATION',
];

export const quorumGoals: readonly string[] = [
  'elected',
  'quorum-campaign transfer',
  'quorum-stepped-down majority-unreachable',
  'quorum-stepped-down higher-term',
  'quorum-stepped-down removed',
  'quorum-log-truncated',
  'quorum-snapshot-installed',
  'quorum-log-repaired',
  'quorum-undisturbed',
  'damage-found',
  'add-voter done',
  'remove-voter done',
  'transfer done',
  'propose OUTCOME_UNKNOWN',
  'propose NOT_CONTROLLER',
];

export const kafkaGoals: readonly string[] = [
  'kafka ack',
  'kafka produce unanswered',
  'kafka produce NOT_LEADER_OR_FOLLOWER',
  'kafka produce REQUEST_TIMED_OUT',
  'kafka fetch FENCED_LEADER_EPOCH',
  'kafka position validated',
];

export const aclGoals: readonly string[] = [
  'tenant write admitted',
  'tenant write denied',
  'tenant read records',
  'tenant saw a topic',
  'tenant stream revoked',
];

export const transactionGoals: readonly string[] = [
  'transaction commit',
  'transaction abort',
  'transaction unknown',
  'transaction committed unknowingly',
  'transaction-timed-out',
  'transactional client PRODUCER_FENCED',
  'atomic batch commit',
  'TV1 transaction commit',
  'TV1 transaction abort',
  'late EndTxn refused',
  'late Produce refused',
  'record transformed',
  'committed read: leader',
  'committed read: nearest',
  'committed read: kafka',
  'transactions audited',
];
