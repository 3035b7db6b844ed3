/**
 * Every accepted difference from Apache Kafka that a Kafka client can see. The differential test
 * fails at any other, and `npm run docs` generates docs/reference/kafka-differences.md from these.
 */
import type { Observation } from './sequence.ts';

/** One value on which the brokers disagree. The other properties describe Kafka's step. */
export interface Mismatch extends Observation {
  /** The value's path in the step's view. */
  readonly field: string;
  readonly kafka: unknown;
  readonly highwater: unknown;
}

/** The texts are Markdown, with links relative to `docs/reference`. */
export interface Difference {
  readonly kafka: string;
  readonly highwater: string;
  readonly reason: string;
  /** Recognizes this difference and no other. Absent if no sequence reaches it. */
  readonly matches?: (mismatch: Mismatch) => boolean;
  /** The brokers' states differ afterwards, so the rest of the sequence cannot be compared. */
  readonly endsSequence?: true;
}

/** Each part that is present lists the values that it allows. Of `tags`, the step needs one. */
type Pattern = Partial<Record<'step' | 'tags' | 'kafka' | 'highwater', readonly unknown[]>> & {
  readonly field?: RegExp;
};

/** Matches a mismatch that fits any of the patterns. */
function anyOf(...patterns: Pattern[]): (mismatch: Mismatch) => boolean {
  return (mismatch) =>
    patterns.some(
      ({ step, field, tags, kafka, highwater }) =>
        step?.includes(mismatch.step) !== false &&
        field?.test(mismatch.field) !== false &&
        (tags === undefined || mismatch.tags.some((tag) => tags.includes(tag))) &&
        kafka?.includes(mismatch.kafka) !== false &&
        highwater?.includes(mismatch.highwater) !== false,
    );
}

const badShape = [
  'INVALID_PARTITIONS',
  'INVALID_REPLICATION_FACTOR',
  'INVALID_REPLICA_ASSIGNMENT',
  'INVALID_REQUEST',
];
const commits = ['OffsetCommit', 'TxnOffsetCommit'];
const notAdded = ['TRANSACTION_ABORTABLE', 'INVALID_TXN_STATE'];
const fenced = ['PRODUCER_FENCED', 'INVALID_PRODUCER_EPOCH'];

const cluster: Difference[] = [
  {
    kafka: 'Node IDs start at 0.',
    highwater: 'They start at 1.',
    reason: 'The metadata uses 0 for "all brokers".',
  },
  {
    kafka: 'An admin request with a timeout of 0 does not wait for its outcome.',
    highwater: 'It waits for up to 30 s.',
    reason: 'The response can then report the outcome.',
  },
  {
    kafka: 'A reassignment can be given a new target at any time, even on stopped brokers.',
    highwater:
      'One that is still adding replicas must be cancelled first, and new replicas must be on running brokers.',
    reason: 'A reassignment should be able to finish, or to return to where it began.',
  },
  {
    kafka: 'Runs an unclean election on request for any partition without a leader.',
    highwater: 'Refuses it while a clean one is still possible.',
    reason:
      'It could lose records needlessly. [`highwater cluster elect`](../operations/unclean-election.md) previews the loss.',
  },
  {
    kafka: 'A broker can have several log directories.',
    highwater:
      'It has one, and reports its total size as −1 and the offset lag of its replicas as 0.',
    reason: 'Replicas never move between directories.',
  },
  {
    kafka: 'Has several features that can be updated.',
    highwater: 'Only `highwater.version` can be.',
    reason: 'One [feature level](compatibility.md#feature-levels) covers all formats.',
  },
  {
    kafka:
      '`kafka-metadata-quorum.sh` can add and remove controllers, and shows when a lagging node last caught up.',
    highwater: 'It can only describe the quorum, and shows −1 for that time.',
    reason: '`highwater cluster voters` changes the voters.',
  },
  {
    kafka: 'Has JMX and client telemetry.',
    highwater: 'Has neither.',
    reason: 'Brokers serve [Prometheus metrics](../operations/monitor.md).',
  },
  {
    kafka: 'Has Kerberos, delegation tokens and Streams groups (KIP-1071).',
    highwater: 'Does not [advertise](kafka-apis.md) them.',
    reason: 'They are not implemented. Kafka Streams uses classic groups by default.',
  },
  {
    kafka: 'Tools can use `--bootstrap-controller`.',
    highwater: 'They need `--bootstrap-server`.',
    reason: "Only brokers speak Kafka's protocol.",
  },
  {
    kafka: 'A replication throttle covers all traffic of the listed replicas.',
    highwater:
      'It covers [only existing records](../operations/kafka-tools.md#throttle-a-reassignment), and also unlisted replicas that are being added.',
    reason: 'A reassignment can always catch up.',
  },
  {
    kafka: 'A broker handles requests on many cores.',
    highwater:
      'It uses one. A machine can run several [shards](../operations/many-cores.md), which clients see as brokers.',
    reason: 'A Node process has one event loop.',
  },
  {
    kafka: 'Includes MirrorMaker 2.',
    highwater:
      'Includes [a mirror](../operations/migrate-from-kafka.md) that keeps every offset, but copies only to Highwater.',
    reason: 'Kafka cannot take records at given offsets. MirrorMaker 2 works in both directions.',
  },
];

const topics: Difference[] = [
  {
    kafka: 'Creates a missing topic when a client asks for it.',
    highwater: '`highwater server` does so only with `auto-create-topics=on`.',
    reason: 'A misspelled name should fail.',
  },
  {
    kafka: 'The default replication factor and `min.insync.replicas` are 1.',
    highwater: 'They are 3 and 2, given three brokers.',
    reason: 'A topic with default settings should survive the loss of a broker.',
    matches: ({ field, kafka }) =>
      field.endsWith('.min.insync.replicas.configSource') && kafka === 3,
  },
  {
    kafka: 'Segments have 1 GiB by default.',
    highwater: 'They have 128 MiB.',
    reason: 'Retention and compaction work on whole segments, so smaller ones free space sooner.',
    matches: ({ field, highwater }) =>
      field.endsWith('.segment.bytes.value') && highwater === '134217728',
  },
  {
    kafka:
      'Applies `compression.*`, index sizes, `preallocate`, jitter and the delay before deleting files.',
    highwater:
      '[Stores and returns them](configuration.md#other-kafka-topic-settings), without any effect.',
    reason: "They tune Kafka's storage engine. Producers choose the compression.",
  },
  {
    kafka: 'Rolls a segment as often as `segment.ms` says.',
    highwater: 'Waits at least 100 ms, and 10 ms for each segment that the log has.',
    reason: 'One topic must not fill a broker with files.',
  },
  {
    kafka:
      'Accepts a `min.insync.replicas` above the replication factor, and requires fewer replicas.',
    highwater:
      'Refuses it on a topic. A cluster-wide default is lowered, and described as lowered.',
    reason: 'The topic would promise copies that it cannot have.',
    matches: anyOf({
      tags: ['min.insync.replicas=2'],
      kafka: ['NONE'],
      highwater: ['INVALID_CONFIG'],
    }),
    endsSequence: true,
  },
  {
    kafka:
      'Refuses `segment.bytes` below 1 MiB, `compression.gzip.level=0`, and spaces or empty items in some lists.',
    highwater:
      'Accepts segments from 4 KiB and that level, and ignores the spaces and empty items.',
    reason: 'Kafka 3 accepted small segments, and the rest is harmless.',
    matches: anyOf({
      tags: [
        'segment.bytes=1048575',
        'compression.gzip.level=0',
        'cleanup.policy=compact,',
        'append nothing',
      ],
      kafka: ['INVALID_CONFIG'],
      highwater: ['NONE'],
    }),
    endsSequence: true,
  },
  {
    kafka: 'CreatePartitions refuses an empty list of assignments.',
    highwater: 'It places the new partitions automatically.',
    reason: 'Some clients send an empty list instead of null.',
    matches: anyOf({ step: ['CreatePartitions'], tags: ['empty assignment'], highwater: ['NONE'] }),
    endsSequence: true,
  },
  {
    kafka: 'Checks names such as `a.1` and `a_1` for a collision only against existing topics.',
    highwater: 'Also checks those of one request against each other.',
    reason: 'Their metrics would collide all the same.',
    matches: anyOf({ tags: ['colliding names'], highwater: ['INVALID_TOPIC_EXCEPTION'] }),
    endsSequence: true,
  },
  {
    kafka: 'Deleting an unknown setting succeeds.',
    highwater: 'It fails with `INVALID_CONFIG`.',
    reason: 'A misspelled name would leave the real setting in force.',
    matches: anyOf({ tags: ['delete unknown'], kafka: ['NONE'], highwater: ['INVALID_CONFIG'] }),
    endsSequence: true,
  },
  {
    kafka:
      "Of several mistakes in one request, reports a new topic's name before its settings and replicas, and an altered topic's settings before its name.",
    highwater: 'May report another of the mistakes.',
    reason:
      'The broker checks what it can before it asks the controller. The request fails either way.',
    matches: anyOf(
      {
        step: ['CreateTopics'],
        kafka: ['TOPIC_ALREADY_EXISTS', 'INVALID_TOPIC_EXCEPTION', 'INVALID_CONFIG'],
        highwater: badShape,
      },
      {
        step: ['CreateTopics'],
        kafka: ['TOPIC_ALREADY_EXISTS', 'INVALID_TOPIC_EXCEPTION', ...badShape],
        highwater: ['INVALID_CONFIG'],
        tags: ['checked by the broker'],
      },
      {
        step: ['CreatePartitions'],
        kafka: ['UNKNOWN_TOPIC_OR_PARTITION', 'INVALID_PARTITIONS'],
        highwater: ['INVALID_REPLICA_ASSIGNMENT'],
      },
      {
        step: ['IncrementalAlterConfigs'],
        tags: ['empty name'],
        kafka: ['INVALID_CONFIG'],
        highwater: ['INVALID_REQUEST'],
      },
      {
        step: ['AlterConfigs', 'IncrementalAlterConfigs'],
        kafka: ['INVALID_CONFIG'],
        highwater: ['UNKNOWN_TOPIC_OR_PARTITION', 'INVALID_TOPIC_EXCEPTION'],
      },
    ),
  },
  {
    kafka: 'Many settings of a broker can change while it runs.',
    highwater:
      '[Fewer can](configuration.md#dynamic-broker-settings). Sizes of thread pools and the timing of Kerberos logins are stored without any effect. Others, such as those of listeners, are refused.',
    reason:
      'Tuning a Java process is harmless to ignore, but a security setting must not appear to be in force.',
  },
  {
    kafka:
      'Defaults such as `log.retention.ms` can differ between brokers, and apply to internal topics.',
    highwater:
      'They are [set for the whole cluster](../operations/topic-defaults.md), and internal topics ignore them.',
    reason: 'Replicas must agree, and a default must not delete committed offsets.',
  },
  {
    kafka: 'Uploads of a tiered topic can be paused, with `remote.log.copy.disable`.',
    highwater:
      'It is refused. Tiering can only be [turned off](../operations/tiered-storage.md#turn-tiering-off).',
    reason: 'A topic whose uploads are paused would keep every recovery point from being made.',
  },
  {
    kafka: 'DeleteRecords refuses compacted topics.',
    highwater:
      'It works on them, and waits for open transactions below the offset and for every replica that could become the leader.',
    reason: 'Records that were reported as deleted must not return after an election.',
  },
  {
    kafka: 'Tiered storage uses a plugin for any store.',
    highwater:
      "It is [built in](../operations/tiered-storage.md), and an object store needs S3's API.",
    reason: 'Most object stores have that API.',
  },
  {
    kafka: 'Removes a tombstone after `delete.retention.ms`.',
    highwater: 'Also waits until all replicas are in sync.',
    reason: 'A replica that missed it would keep the deleted value.',
  },
  {
    kafka: "Retention by time trusts the broker's clock.",
    highwater: "It also checks a second node's clock.",
    reason: 'One fast clock must not delete records early.',
  },
];

const records: Difference[] = [
  {
    kafka: 'Acknowledges records that are only in the page cache.',
    highwater: 'Flushes them first, by default.',
    reason: 'Acknowledged records should survive a power failure.',
  },
  {
    kafka: 'The size of a batch is limited only by settings.',
    highwater: 'A batch has [at most 10 MiB](limits.md).',
    reason: 'Replication and reads work within a fixed memory budget.',
  },
  {
    kafka: 'Any request can have 100 MiB.',
    highwater: 'Only [Produce](kafka-records.md#large-requests) can. Others have 16 MiB.',
    reason: 'Decoding them would block other clients.',
  },
  {
    kafka: 'A producer that a partition does not know may start at any sequence.',
    highwater:
      'It may first be [told to retry](kafka-records.md#idempotence), and must start at the lowest sequence that it has sent.',
    reason: 'A batch must not overtake one that was refused.',
  },
  {
    kafka: 'The batch behind one that was told to retry gets `OUT_OF_ORDER_SEQUENCE_NUMBER`.',
    highwater: 'It gets `REQUEST_TIMED_OUT`.',
    reason: 'librdkafka would renumber its batches, which can duplicate records.',
  },
  {
    kafka: 'A batch with the sequence of an aborted one is acknowledged as its duplicate.',
    highwater: 'It gets `UNKNOWN_PRODUCER_ID`.',
    reason:
      'Its records would be [missing from the next commit](../client/kafka-clients.md#a-pitfall-in-librdkafka).',
  },
  {
    kafka:
      'A partition that is repeated in a Produce, ListOffsets or DeleteRecords request has one result.',
    highwater: 'Each entry has a result, except that DeleteRecords refuses the partition.',
    reason: 'No entry is dropped silently.',
    matches: ({ step, tags, kafka }) =>
      step === 'ListOffsets' && tags.includes('repeated partition') && kafka === undefined,
  },
  {
    kafka: 'The lookup of the largest timestamp can return a deleted record.',
    highwater: 'It returns a record that is still in the log.',
    reason: 'A consumer could not fetch that offset.',
    matches: ({ tags, field }) =>
      tags.includes('max timestamp after a deletion') && !field.endsWith('errorCode'),
  },
  {
    kafka: 'Leader epochs start at 0, and ListOffsets reports one even for an empty log.',
    highwater: 'They start at 1, and an empty log may report none.',
    reason: 'An offset has the epoch of a record. Clients skip their truncation check without one.',
    matches: ({ tags, highwater }) => tags.includes('empty log') && highwater === 'none',
  },
  {
    kafka: 'DeleteRecords also deletes the records of an open transaction.',
    highwater: 'It waits for the transaction to end, until the request times out.',
    reason: 'A rebuilt replica learns of open transactions from their records.',
  },
  {
    kafka: 'DeleteRecords checks that the partition exists before it checks for a negative offset.',
    highwater: 'It checks the offset first.',
    reason: 'The request fails either way.',
    matches: ({ step, tags, kafka, highwater }) =>
      step === 'DeleteRecords' &&
      tags.includes('negative offset') &&
      kafka === 'UNKNOWN_TOPIC_OR_PARTITION' &&
      highwater === 'OFFSET_OUT_OF_RANGE',
  },
  {
    kafka: 'Any connection can use any [fetch session](kafka-records.md#fetch-sessions).',
    highwater: 'A connection has at most one, which no other can use and which ends with it.',
    reason:
      "No client can disturb another's session. Clients open a new one, as after an eviction.",
  },
  {
    kafka: 'A full cache of fetch sessions turns new ones away, unless it has old or smaller ones.',
    highwater: 'It evicts the largest session of the principal that holds the most.',
    reason: 'Its budget is in bytes, and one client must not keep the others out.',
  },
  {
    kafka: 'A full fetch fills its response in the order of its partitions.',
    highwater: 'Partitions that returned records on the same connection go last.',
    reason:
      'Some clients never change their order, so a backlog would starve the later partitions.',
  },
];

const groups: Difference[] = [
  {
    kafka: 'An empty classic group waits 3 s for more members, by default.',
    highwater: 'It waits about 500 ms, or `group-initial-delay-ms`.',
    reason: 'Consumers start sooner.',
  },
  {
    kafka:
      'A member whose group no longer exists gets `GROUP_ID_NOT_FOUND`, or `ILLEGAL_GENERATION` for some commits.',
    highwater: 'It gets `UNKNOWN_MEMBER_ID`.',
    reason: 'Clients then rejoin. Most treat `GROUP_ID_NOT_FOUND` as fatal.',
    matches: anyOf(
      {
        step: commits,
        tags: ['no group'],
        kafka: ['GROUP_ID_NOT_FOUND', 'ILLEGAL_GENERATION'],
        highwater: ['UNKNOWN_MEMBER_ID'],
      },
      {
        step: ['ConsumerGroupHeartbeat', 'ShareGroupHeartbeat'],
        tags: ['no group', 'blank group', 'offsets only', 'classic group'],
        kafka: ['GROUP_ID_NOT_FOUND'],
        highwater: ['UNKNOWN_MEMBER_ID'],
      },
    ),
  },
  {
    kafka:
      'A client that gets `MEMBER_ID_REQUIRED` is a pending member: its settings have been checked, and rebalances wait for it.',
    highwater: 'It only has an ID. Its settings are checked when it joins with that.',
    reason: 'A client that never returns does not hold up the group.',
    matches: anyOf({
      step: ['JoinGroup'],
      tags: ['first join'],
      kafka: ['INVALID_SESSION_TIMEOUT', 'INCONSISTENT_GROUP_PROTOCOL'],
      highwater: ['MEMBER_ID_REQUIRED'],
    }),
  },
  {
    kafka:
      'A static classic consumer that restarts with different topics keeps its old assignment.',
    highwater: 'It causes a rebalance.',
    reason: 'Nobody would read its new topics.',
  },
  {
    kafka: 'The session timeout of a classic member is at least 6 s, by default.',
    highwater: 'It is at least 1 s.',
    reason: 'Failures can be detected sooner.',
  },
  {
    kafka: "A KIP-848 member's epoch follows the group's.",
    highwater:
      "It advances when the member's partitions change. The same assignor may also choose other partitions.",
    reason: 'These members share their groups with native ones.',
  },
  {
    kafka: "Each new coordinator restarts every member's timeouts.",
    highwater: 'Only the first one does.',
    reason: 'A dead member is removed even if the coordinator keeps moving.',
  },
  {
    kafka:
      'KIP-848 members send a heartbeat every 5 s, and `consumer.session.timeout.ms` can be 45 to 60 s, by default.',
    highwater:
      'They send one every second, and the [settings](configuration.md#consumer-group) have wider ranges.',
    reason: 'Partitions move sooner.',
  },
  {
    kafka: 'A live classic group cannot move to KIP-848 if an assignment has user data.',
    highwater:
      'It [can](../client/change-group-protocol.md) if it uses a standard assignor, but not if a partition has several owners.',
    reason: "librdkafka's `cooperative-sticky` sends data that no member reads.",
  },
  {
    kafka:
      'A classic member of a KIP-848 group rejoins at every rebalance, and may commit the partitions that it kept with an older generation.',
    highwater:
      'It rejoins when its own partitions change, and must state the generation of its latest join.',
    reason:
      'An eager member reads its partitions again after a join, so an older commit could repeat output.',
  },
  {
    kafka:
      'A group becomes classic as its last KIP-848 member leaves. Members that are behind get `ILLEGAL_GENERATION`.',
    highwater: 'It first lets classic members finish releasing partitions, and fences none.',
    reason: 'A fenced member cannot commit what it has processed.',
  },
  {
    kafka: "Records a member's rack.",
    highwater: 'Does not.',
    reason: 'No assignor uses it.',
  },
  {
    kafka: 'DescribeGroups describes only classic groups.',
    highwater: 'It describes KIP-848 and native groups too.',
    reason: 'Older tools can show them.',
  },
  {
    kafka: 'A group ID can be any string. An empty one can have offsets.',
    highwater: 'It has 1 to 255 bytes and no control characters, or else gets `INVALID_GROUP_ID`.',
    reason: 'Names appear in logs, metrics and terminals.',
    matches: anyOf({ tags: ['empty group ID'], highwater: ['INVALID_GROUP_ID'] }),
  },
  {
    kafka: 'A pending member can leave, which causes a rebalance.',
    highwater: 'It gets `UNKNOWN_MEMBER_ID`.',
    reason: 'It never had partitions.',
    matches: anyOf({ tags: ['never joined'], kafka: ['NONE'], highwater: ['UNKNOWN_MEMBER_ID'] }),
    endsSequence: true,
  },
  {
    kafka: 'DescribeGroups shows no assignments once a rebalance has been interrupted.',
    highwater: 'It shows those of the last complete rebalance.',
    reason: 'Cooperative members still consume them.',
    matches: (mismatch) =>
      mismatch.view.get('0.groupState') !== 'Stable' &&
      anyOf({ step: ['DescribeGroups'], field: /memberAssignment$/, kafka: [''] })(mismatch),
  },
  {
    kafka: 'A KIP-848 group is `Reconciling` while a static member restarts.',
    highwater: 'It stays `Stable`.',
    reason: 'No partition is moving.',
    matches: anyOf({ tags: ['member away'], kafka: ['Reconciling'], highwater: ['Stable'] }),
  },
  {
    kafka:
      'SyncGroup must name the protocol from version 5 on, and a KIP-848 member must use OffsetCommit version 9 or later.',
    highwater: 'Neither is required.',
    reason: 'The generation or epoch already fences these requests.',
  },
  {
    kafka:
      'Has the group settings `consumer.assignment.interval.ms`, `share.assignment.interval.ms`, `share.renew.acknowledge.enable`, `*.assignor.offload.enable` and `streams.*`.',
    highwater: 'Stores the first without any effect, and refuses the others with `INVALID_CONFIG`.',
    reason:
      'The coordinator schedules assignments itself, locks can always be renewed, and there are no Streams groups.',
  },
];

/** The authorized operations in the description of a group that was not found. */
const noOperations = -(2 ** 31);

const offsets: Difference[] = [
  {
    kafka: '`__consumer_offsets` can be fetched.',
    highwater: 'It appears empty. Lag monitors must use OffsetFetch.',
    reason: 'Groups are stored in another format.',
  },
  {
    kafka:
      'A group with no offsets that never had a member exists until the next periodic cleanup.',
    highwater: 'It does not exist.',
    reason: 'There is nothing to store.',
    matches: anyOf({
      step: ['OffsetDelete', 'DeleteGroups', 'DescribeGroups', 'ListGroups'],
      tags: ['blank group'],
      highwater: ['GROUP_ID_NOT_FOUND', 'Dead', noOperations, undefined],
    }),
  },
  {
    kafka:
      'An OffsetFetch that fails with a coordinator error lists no partitions. An unstable partition has offset -1.',
    highwater:
      'It lists them too, as `UNSTABLE_OFFSET_COMMIT` for newer clients. An unstable partition has offset -1000.',
    reason:
      'librdkafka then asks again. Otherwise it would never read the partition, or could reset its position.',
  },
  {
    kafka: 'Returns any committed leader epoch unchanged.',
    highwater: 'Returns -1 for one below 1.',
    reason: 'Leader epochs start at 1.',
    matches: anyOf({ field: /committedLeaderEpoch$/, kafka: [0, -5], highwater: [-1] }),
  },
  {
    kafka:
      'A fetch of all stable offsets leaves out a partition whose first offset is in an open transaction.',
    highwater: 'It reports `UNSTABLE_OFFSET_COMMIT` for it.',
    reason: 'The caller would take the partition to have no offset.',
    matches: anyOf({
      tags: ['all offsets'],
      kafka: [undefined],
      highwater: ['UNSTABLE_OFFSET_COMMIT'],
    }),
  },
  {
    kafka: 'Deletes a group whose offsets are in an open transaction.',
    highwater: 'Responds with `NON_EMPTY_GROUP` until the transaction ends.',
    reason: 'The group is still in use.',
    matches: anyOf({ tags: ['pending offsets'], kafka: ['NONE'], highwater: ['NON_EMPTY_GROUP'] }),
    endsSequence: true,
  },
  {
    kafka: 'OffsetFetch checks the member ID and epoch, if the group uses KIP-848.',
    highwater:
      'It only refuses an epoch that the group has not reached, with `STALE_MEMBER_EPOCH`.',
    reason:
      'Anyone may read the offsets without naming a member. A higher epoch shows that the coordinator may be out of date.',
    matches: anyOf({
      tags: ['names a member'],
      kafka: ['NONE', 'UNKNOWN_MEMBER_ID'],
      highwater: ['NONE', 'STALE_MEMBER_EPOCH'],
    }),
  },
  {
    kafka: 'A commit by a replaced static KIP-848 member gets `UNKNOWN_MEMBER_ID`.',
    highwater: 'It gets `FENCED_INSTANCE_ID`, as its heartbeat does.',
    reason: 'Every request identifies its sender by one rule.',
    matches: anyOf({
      step: commits,
      tags: ['consumer group'],
      kafka: ['UNKNOWN_MEMBER_ID'],
      highwater: ['FENCED_INSTANCE_ID'],
    }),
  },
  {
    kafka:
      'Offsets of topics that a live group no longer subscribes to expire. The retention time of an OffsetCommit before version 5 can make them expire sooner.',
    highwater:
      'A group with members keeps its offsets, and that time can only make them outlast `offsets-retention-ms`.',
    reason: 'A lost offset makes a consumer skip or repeat records.',
  },
  {
    kafka: 'A commit with too much metadata for a missing partition reports the partition.',
    highwater: 'It reports `OFFSET_METADATA_TOO_LARGE`.',
    reason: 'Limits are checked before anything is looked up.',
    matches: anyOf({
      step: commits,
      kafka: ['UNKNOWN_TOPIC_OR_PARTITION'],
      highwater: ['OFFSET_METADATA_TOO_LARGE'],
    }),
  },
];

const transactions: Difference[] = [
  {
    kafka:
      'A producer whose transactional ID now has another producer ID gets `INVALID_PRODUCER_ID_MAPPING`.',
    highwater: 'It is fenced.',
    reason: 'Another instance has taken over, so it must not try to recover.',
    matches: anyOf({
      tags: ['other producer'],
      kafka: ['INVALID_PRODUCER_ID_MAPPING'],
      highwater: fenced,
    }),
  },
  {
    kafka:
      'With transaction version 2, committing an aborted transaction gets `INVALID_TXN_STATE`.',
    highwater: 'It gets `PRODUCER_FENCED`.',
    reason:
      'A timeout can cause this, and Kafka Streams recovers only from the latter (KAFKA-20785).',
    matches: (mismatch) =>
      mismatch.tags.includes('CompleteAbort') &&
      anyOf({
        step: ['EndTxn'],
        tags: ['previous'],
        kafka: ['INVALID_TXN_STATE'],
        highwater: fenced,
      })(mismatch),
  },
  {
    kafka:
      'InitProducerId aborts an open transaction, makes the client retry, and bumps the epoch again. The state is then `Empty`.',
    highwater:
      'One request and one bump do both. The state is `CompleteAbort`, so a further abort succeeds as a retry.',
    reason: 'A restarted producer does not have to back off.',
    matches: anyOf(
      {
        step: ['DescribeTransactions'],
        tags: ['aborted by init'],
        kafka: ['Empty'],
        highwater: ['CompleteAbort'],
      },
      {
        step: ['EndTxn'],
        tags: ['abort after init'],
        kafka: ['INVALID_TXN_STATE', 'PRODUCER_FENCED'],
        highwater: ['NONE'],
      },
    ),
  },
  {
    kafka: 'InitProducerId with a wrong epoch aborts the open transaction.',
    highwater: 'It leaves the transaction alone.',
    reason: 'A fenced producer must not disturb its successor.',
    matches: anyOf({
      step: ['is open'],
      tags: ['previous', 'older', 'future epoch'],
      kafka: [false],
    }),
    endsSequence: true,
  },
  {
    kafka: 'InitProducerId accepts the previous epoch even after the new one has been used.',
    highwater: 'It then refuses it.',
    reason: 'That cannot be a retry, and two producers would share an epoch.',
    matches: (mismatch) =>
      mismatch.tags.includes('epoch used') &&
      anyOf({ step: ['InitProducerId'], tags: ['previous'], kafka: ['NONE'], highwater: fenced })(
        mismatch,
      ),
  },
  {
    kafka: 'DescribeTransactions lists a `__consumer_offsets` partition for committed offsets.',
    highwater: 'It lists only partitions with records.',
    reason: 'The group itself takes part in the transaction.',
    matches: anyOf({
      step: ['DescribeTransactions'],
      field: /__consumer_offsets$/,
      highwater: [undefined],
    }),
  },
  {
    kafka:
      'A write outside the transaction gets `TRANSACTION_ABORTABLE` or `INVALID_TXN_STATE`, depending on the versions of concurrent requests.',
    highwater: "Only the request's own version decides.",
    reason: 'Older clients do not know the former.',
    matches: anyOf({ step: ['Produce', 'TxnOffsetCommit'], kafka: notAdded, highwater: notAdded }),
  },
  {
    kafka: 'A commit of offsets for unknown topics alone does not begin a transaction.',
    highwater: 'It does, so the transaction can be committed, without any effect.',
    reason: 'The group joins the transaction whatever happens to the individual offsets.',
    matches: anyOf({
      step: ['EndTxn'],
      tags: ['only unknown topics'],
      kafka: ['INVALID_TXN_STATE'],
      highwater: ['NONE'],
    }),
  },
  {
    kafka:
      "A refused write with too high an epoch makes the producer's next write fail as out of order.",
    highwater: 'It has no effect.',
    reason: 'A refused request should change nothing.',
  },
  {
    kafka: 'Repeating InitProducerId with the previous epoch resets the state to `Empty`.',
    highwater: "It keeps the last transaction's outcome.",
    reason: 'A retry should change nothing.',
    matches: anyOf({
      step: ['state after retry'],
      kafka: ['Empty'],
      highwater: ['CompleteAbort', 'CompleteCommit'],
    }),
    endsSequence: true,
  },
];

const shareGroups: Difference[] = [
  {
    kafka:
      'In 4.4, a dead letter omits its record by default. Its topic must opt in and start with `dlq.`, and automatic creation waits for the first dead letter.',
    highwater:
      'It includes the record by default. Its topic needs no opt-in or, by default, prefix. Automatic creation happens when a client names the topic, and needs its permission.',
    reason:
      'A redrive needs the record, and whoever names the topic must be allowed to write to it.',
  },
  {
    kafka: '`share.isolation.level` defaults to `read_uncommitted`.',
    highwater: 'It defaults to `read_committed`.',
    reason: 'A job from an aborted transaction should run only if someone has asked for that.',
  },
  {
    kafka: "A group's configs exist apart from the group.",
    highwater: "Setting a share group's configs creates the queue, and deleting it removes them.",
    reason: "A queue's settings are part of the queue.",
  },
  {
    kafka: 'Divides the partitions among the members.',
    highwater:
      'Every member gets all partitions of a topic with up to 32, and otherwise at least 32. A partition goes to at least three members, if there are that many.',
    reason: 'Any idle member can take the next record.',
  },
  {
    kafka: 'Group and member epochs advance.',
    highwater: 'They are always 1.',
    reason: 'Assignments are not exclusive, so there is nothing to fence.',
  },
  {
    kafka: 'A fetch waits for `fetch.min.bytes`.',
    highwater: 'It returns as soon as any record is ready.',
    reason: 'Jobs start without delay.',
  },
  {
    kafka: 'Delivers records in smaller batches as they near their delivery limit.',
    highwater:
      'Records that have been abandoned twice are delivered in groups that halve with each crash, and their delivery count rises only once they are alone.',
    reason: 'A record that crashes its worker does not use up the attempts of others.',
  },
  {
    kafka:
      'Acknowledging records below the start offset succeeds, and beyond the last acquired one gets `INVALID_REQUEST`.',
    highwater: 'Both get `INVALID_RECORD_STATE`, like any record that the member does not hold.',
    reason: 'A member whose lock timed out learns that another has processed its record.',
    matches: anyOf(
      {
        step: ['ShareAcknowledge'],
        tags: ['beyond acquired'],
        kafka: ['INVALID_REQUEST'],
        highwater: ['INVALID_RECORD_STATE'],
      },
      {
        step: ['ShareAcknowledge'],
        tags: ['all finished'],
        kafka: ['NONE'],
        highwater: ['INVALID_RECORD_STATE'],
      },
    ),
  },
  {
    kafka: 'Applies the rest of an acknowledgement that begins below the start offset.',
    highwater: 'Applies none of it.',
    reason: "A partition's acknowledgements have one error code, so they succeed or fail together.",
    matches: anyOf({
      step: ['ShareAcknowledge'],
      tags: ['first finished'],
      kafka: ['NONE'],
      highwater: ['INVALID_RECORD_STATE'],
    }),
    endsSequence: true,
  },
  {
    kafka:
      'In 4.4, an acknowledgement that begins below the start offset can fail its whole request with `UNKNOWN_SERVER_ERROR`.',
    highwater: 'Only that partition fails, with `INVALID_RECORD_STATE`.',
    reason: 'Kafka throws a `NullPointerException` there.',
    matches: anyOf({
      step: ['ShareAcknowledge'],
      tags: ['first finished'],
      kafka: ['UNKNOWN_SERVER_ERROR'],
    }),
    endsSequence: true,
  },
  {
    kafka: 'A group ID has one type, and requests for another get `GROUP_ID_NOT_FOUND`.',
    highwater:
      'A queue and a consumer group can share a name, but not have members at once: a join gets `INCONSISTENT_GROUP_PROTOCOL`, and a commit `UNKNOWN_MEMBER_ID`. While the queue has no members, tools list and delete the consumer group.',
    reason: 'Queues are stored apart from consumer groups.',
    matches: anyOf({
      step: commits,
      tags: ['share group'],
      kafka: ['GROUP_ID_NOT_FOUND'],
      highwater: ['UNKNOWN_MEMBER_ID'],
    }),
  },
  {
    kafka: 'Has a `__share_group_state` topic, and APIs for it.',
    highwater: 'Has neither.',
    reason: "Only Kafka's brokers use them.",
  },
  {
    kafka: "Deleting a topic's offsets again gets `UNKNOWN_TOPIC_OR_PARTITION`.",
    highwater: 'It succeeds.',
    reason: 'A retry after a lost response should not fail.',
    matches: anyOf({
      step: ['DeleteShareGroupOffsets'],
      tags: ['topic exists'],
      kafka: ['UNKNOWN_TOPIC_OR_PARTITION'],
      highwater: ['NONE'],
    }),
  },
  {
    kafka: 'Setting the offset of a negative partition gets `UNKNOWN_SERVER_ERROR`.',
    highwater: 'That partition gets `UNKNOWN_TOPIC_OR_PARTITION`.',
    reason: "The mistake is the client's.",
    matches: anyOf({ step: ['AlterShareGroupOffsets'], kafka: ['UNKNOWN_SERVER_ERROR'] }),
    endsSequence: true,
  },
];

const security: Difference[] = [
  {
    kafka: 'Allows plaintext on any address.',
    highwater: 'Needs `insecure-listen` for that beyond loopback.',
    reason: 'A cluster should not be exposed by accident.',
  },
  {
    kafka: 'Client certificates are off by default.',
    highwater: 'By default, they are [required](../operations/tls.md) once `tls-ca` is set.',
    reason: 'Encryption alone lets anyone connect.',
  },
  {
    kafka: 'Enforces ACLs once an authorizer is set.',
    highwater: 'Enforces them whenever authentication is on.',
    reason: 'Signing in should not grant every permission.',
  },
  {
    kafka: '`describe` on the cluster reveals all groups and ACLs.',
    highwater:
      'It [does not reveal](../operations/access-control.md) other groups, or the ACLs of hidden resources.',
    reason: 'Every user of the console needs that permission.',
  },
  {
    kafka: 'Sessions outlive a deleted user or a changed password.',
    highwater: 'They [end](../operations/authentication.md#passwords).',
    reason: 'A leaked password must stop working.',
  },
  {
    kafka: 'Has quotas by client ID and IP address.',
    highwater: 'Has [quotas](../operations/quotas.md) only by user.',
    reason: 'A client chooses its own ID. The others are not implemented.',
  },
];

export const differencesByArea = {
  'Cluster and tools': cluster,
  'Topics and settings': topics,
  'Producing and fetching': records,
  'Consumer groups': groups,
  'Committed offsets': offsets,
  Transactions: transactions,
  'Share groups': shareGroups,
  'Security and quotas': security,
};

export const differences = Object.values(differencesByArea).flat();
