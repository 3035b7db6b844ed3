/**
 * The valid states in which operations are sent: real members, open transactions, held locks and
 * acquired jobs. Each case gets a new one, and every name in it is as long as it may be.
 */
import { randomUUID } from 'node:crypto';
import {
  encodeAssignment,
  encodeSubscription,
} from '../../../broker/coordinator/group/core/consumer-protocol.ts';
import {
  brokerSettings,
  leaderRateSetting,
} from '../../../proto/model/settings/broker-settings.ts';
import { groupSettings } from '../../../proto/model/settings/group-settings.ts';
import { queueSettings } from '../../../proto/model/settings/queue-settings.ts';
import { topicSettings } from '../../../proto/model/settings/topic-settings.ts';
import { guardLockFor } from '../../../proto/model/settings/topic-state.ts';
import { plainLogin } from './caller.ts';
import { batch, batchCases, type Case, setting, settingCases } from './cases.ts';
import type { Values } from './requests.ts';

export const topicKinds = [
  'plain',
  'tiered',
  'compacted',
  'transactional',
  'jobs',
  'moved',
  'wide',
] as const;
export type TopicKind = (typeof topicKinds)[number];

export interface Fixture {
  readonly topicIds: ReadonlyMap<TopicKind, string>;
  /** Sends a valid request, and resolves to the named fields from anywhere in its response. */
  call(operation: string, values: Values, ...fields: string[]): Promise<Values>;
}

/** Values to add, or a step that prepares something and returns them. */
export type Step = Values | ((values: Values, fixture: Fixture) => Values | Promise<Values>);

export interface State {
  readonly name: string;
  readonly operations: RegExp;
  readonly steps: readonly Step[];
  /** Operations that must be able to express whatever was accepted. */
  readonly readers?: readonly string[];
  /** Cases that the schemas cannot describe. */
  readonly cases?: readonly Case[];
  /** Limits the generated cases to these fields, if another state covers the rest. */
  readonly fields?: RegExp;
  /** Limits lists whose every item creates a log or a user. */
  readonly maxItems?: number;
  /** Only a super-user may send the operations. */
  readonly isAdministrative?: boolean;
  /** The state takes long to settle, so many are prepared at once. */
  readonly isSlow?: boolean;
  /** The refusal with which the cluster, rather than validation, answers the valid request. */
  readonly refusal?: RegExp;
}

export function longName(label: string, length = 249): string {
  return `sweep-${label}-`.padEnd(length, 'x');
}

let nameCount = 0;
const newName = (length?: number): string => longName(String(++nameCount), length);
const all = (fields: string, value: unknown): Values =>
  Object.fromEntries(fields.split(' ').map((field) => [field, value]));
const call =
  (operation: string, ...fields: string[]): Step =>
  (values, fixture) =>
    fixture.call(operation, values, ...fields);

function topicFields(name: string, id?: string): Values {
  return {
    ...all('name topic topics topicName topicNames subscribedTopicNames resourceName', name),
    topicId: id,
  };
}

const topic =
  (kind: TopicKind): Step =>
  (_, { topicIds }) =>
    topicFields(longName(kind), topicIds.get(kind));
const byName = { topicId: null };
const groupFields = (name: string): Values =>
  all('group groups groupId groupIds groupsNames queue .key coordinatorKeys', name);

/** What every state starts from. An operation without a state gets only these. */
export const commonSteps: readonly Step[] = [
  topic('plain'),
  () => ({ ...groupFields(newName(255)), requestId: randomUUID() }),
  all('partitions partitionIndexes', 0),
  all('config set configs assignment assignments forgottenTopicsData stop', null),
  all('maxBytes partitionMaxBytes creditBytes', 1_000_000),
  {
    timeoutMs: 20_000,
    sessionTimeoutMs: 60_000,
    rebalanceTimeoutMs: 60_000,
    replicaId: -1,
    resourceType: 2,
    position: true,
  },
];

const withSetting = (name: string, value: string): Values => ({
  set: true,
  configs: true,
  ...setting(name, value),
});
const withConfig = (name: string, value: string): Values => ({
  config: true,
  'config.key': name,
  'config.value': value,
});
const unusedTopic: Step = () => ({
  ...topicFields(newName()),
  ...all('.partitions numPartitions replicationFactor', 1),
});
const newTopic = [unusedTopic, call('CreateTopic', 'topicId')];
const plainRecord = {
  records: true,
  batches: null,
  batchBytes: 0,
  ...all('records.key records.value', Buffer.from('k')),
};
const write: Step = (values, fixture) =>
  fixture.call(
    'Produce',
    { ...values, ...batch(), transactionalId: null },
    'leaderEpoch',
    'baseOffset',
  );

const newMember: Step = () => ({ memberId: newName(255) });
const generation = (value: unknown): Values =>
  all('generation generationId memberEpoch generationIdOrMemberEpoch', value);
const classicJoin = {
  protocolType: 'consumer',
  ...all('protocolName protocols.name', 'range'),
  'protocols.metadata': encodeSubscription([longName('plain')]),
  assignments: true,
  'assignments.assignment': encodeAssignment([{ topic: longName('plain'), partitions: [0] }]),
  groupInstanceId: longName('instance', 200),
};
const classicMember: Step[] = [
  classicJoin,
  call('Kafka/JoinGroup', 'memberId', 'generationId'),
  (values) => generation(values['generationId']),
];
const stableClassicMember = [...classicMember, call('Kafka/SyncGroup')];
const consumerJoin = [newMember, { topicPartitions: [] }];
const consumerMember: Step[] = [
  ...consumerJoin,
  call('Kafka/ConsumerGroupHeartbeat', 'memberEpoch'),
  (values) => ({ ...generation(values['memberEpoch']), topicPartitions: true }),
];
const nativeMember: Step[] = [
  newMember,
  { hello: true },
  call('Join', 'generation'),
  (values) => generation(values['generation']),
];

const transactionalId: Step = () => ({
  ...all('transactionalId transactionalIds', newName(249)),
  transactionTimeoutMs: 20_000,
});
const producer: Step[] = [
  transactionalId,
  call('Kafka/InitProducerId', 'producerId', 'producerEpoch'),
  all('transaction current commit committed', true),
];
const transactionalBatch: Step = ({ producerId, producerEpoch }) =>
  batch({
    producerId: Number(producerId),
    producerEpoch: Number(producerEpoch),
    baseSequence: 0,
    isTransactional: true,
  });
const openTransaction = [topic('transactional'), ...producer, transactionalBatch, call('Produce')];

const freeLock: Step = () => ({ name: newName(), claimId: newName(255), ttlMs: 600_000 });
const heldLock = [freeLock, call('AcquireLock', 'token'), { guard: true }];

const queueFields = (name: string): Values => ({
  ...groupFields(name),
  name,
  resourceName: name,
  resourceType: 32,
});
const unusedQueue: Step[] = [
  topic('jobs'),
  () => queueFields(newName()),
  withConfig('queue.topics', longName('jobs')),
];
const newQueue = [...unusedQueue, call('CreateQueue')];
const readyJob = [
  topic('jobs'),
  queueFields(longName('queue')),
  newMember,
  write,
  { maxRecords: 1, maxWaitMs: 200, acknowledgementBatches: null },
];
const acquired = (operation: string): Step[] => [
  ...readyJob,
  call(operation, 'firstOffset', 'lastOffset'),
  { acknowledgementBatches: true, ...all('type acknowledgeTypes shareSessionEpoch maxWaitMs', 1) },
];
const jobOffset: Step = ({ firstOffset }) => ({ offset: firstOffset });

const acl: Step = () => ({ ...all('principal principalFilter', `User:${newName()}`), host: '*' });
const grpcAcl = {
  permission: 'allow',
  operation: 'read',
  resourceType: 'topic',
  patternType: 'literal',
  remove: null,
};
const kafkaAcl = {
  resourceTypeFilter: 2,
  resourceNameFilter: longName('plain'),
  operation: 3,
  permissionType: 3,
};
const user: Step = () => ({
  name: newName(),
  set: true,
  deletions: null,
  iterations: 4_096,
  'set.mechanism': 'SCRAM-SHA-256',
  mechanism: 1,
  ...all('salt storedKey serverKey saltedPassword', Buffer.alloc(32, 1)),
});

const groupReaders = [
  'FetchOffsets',
  'DescribeGroup',
  'Kafka/OffsetFetch',
  'Kafka/DescribeGroups',
  'Kafka/ConsumerGroupDescribe',
];
const topicReaders = ['DescribeTopic', 'Kafka/DescribeConfigs', 'Kafka/Metadata'];
const queueReaders = [
  'DescribeQueue',
  'Kafka/DescribeConfigs',
  'Kafka/ShareGroupDescribe',
  'Kafka/DescribeShareGroupOffsets',
];
const transactionReaders = ['DescribeTransaction', 'Kafka/DescribeTransactions'];
const commits = 'CommitOffsets|Kafka/OffsetCommit';
const commitScalars = /(partition|Index|[oO]ffset|Epoch|generation|etadata|topicId)$/;
const noFields = /^$/;

function state(
  name: string,
  operations: string,
  steps: readonly Step[],
  options: Partial<State> = {},
): State {
  return { name, operations: new RegExp(`^(${operations})$`), steps, ...options };
}

const topicStates = [
  state(
    'an unused name',
    'CreateTopic|Kafka/CreateTopics',
    [unusedTopic, all('replicas brokerIds', 1)],
    { maxItems: 32, readers: topicReaders },
  ),
  state(
    'validation only',
    'CreateTopic|Kafka/CreateTopics',
    [unusedTopic, all('replicas brokerIds', 1), { validateOnly: true }],
    { fields: /(s|config|assignment)$/ },
  ),
  state('a new topic', 'DeleteTopic', newTopic),
  state('a new topic', 'Kafka/DeleteTopics', [...newTopic, byName]),
  state('a new topic', 'AddPartitions|Kafka/CreatePartitions', [
    ...newTopic,
    all('.partitions count', 2),
  ]),
  state('a new topic', 'AlterTopic', [...newTopic, write, withSetting('retention.ms', '-1')], {
    cases: settingCases(topicSettings),
    readers: topicReaders,
  }),
  state(
    'a new topic',
    'Kafka/(Incremental)?AlterConfigs',
    [...newTopic, withSetting('retention.ms', '-1')],
    { readers: topicReaders },
  ),
  state(
    'a restore',
    'RestoreRecords',
    [
      withConfig('guard.lock', guardLockFor({ kind: 'restoring', sourceId: randomUUID() })),
      ...newTopic,
      () => batch(),
    ],
    { cases: batchCases(), isAdministrative: true },
  ),
];

const recordStates = [
  state('plain records', 'Produce', [topic('tiered'), byName, plainRecord]),
  state('a tiered topic', 'ProduceStream', [topic('tiered'), () => batch()], {
    fields: /(s|Id)$/,
    readers: ['Kafka/DescribeProducers'],
  }),
  state('a tiered topic', 'Kafka/Produce', [topic('tiered'), () => batch(), { acks: -1 }], {
    cases: batchCases(),
    readers: ['Kafka/DescribeProducers'],
  }),
  state('a compacted topic', 'Produce', [topic('compacted'), () => batch()], {
    cases: batchCases(),
    fields: noFields,
  }),
  state('a record', 'Fetch(Records|Stream)?|AwaitStored|Kafka/(Fetch|OffsetForLeaderEpoch)', [
    write,
    ({ baseOffset }) => all('offset fetchOffset', baseOffset),
  ]),
  state('a search by time', '(Kafka/)?ListOffsets', [topic('tiered'), { timestamp: 1 }]),
  state('a wide topic', 'FetchRecords|ListOffsets', [topic('wide'), byName], {
    fields: /partitions$/,
  }),
  state('a wide topic', 'Kafka/Metadata', [
    topic('wide'),
    byName,
    { allowAutoTopicCreation: false },
  ]),
];

const groupStates = [
  state('no group', 'Join', [newMember, { hello: true }]),
  state('no group', 'Kafka/JoinGroup', [classicJoin, { rebalanceTimeoutMs: 1 }]),
  state('no group', 'Kafka/ConsumerGroupHeartbeat', consumerJoin),
  state('no group', 'CommitOffsets', [topic('wide'), byName]),
  state('no group', 'Kafka/OffsetCommit', [topic('wide')]),
  state('no group', 'AlterGroup', [withSetting('consumer.session.timeout.ms', '50000')], {
    cases: settingCases(groupSettings),
  }),
  state('offsets', 'FetchOffsets|DeleteGroup|Kafka/(Offset(Fetch|Delete)|DeleteGroups)', [
    { metadata: '€'.repeat(4_096) },
    call('CommitOffsets'),
    { requestId: null },
  ]),
  state('a joined classic member', 'Kafka/SyncGroup', classicMember, { isSlow: true }),
  state(
    'a classic member',
    'DescribeGroup|Kafka/(JoinGroup|Heartbeat|LeaveGroup)',
    stableClassicMember,
    { isSlow: true },
  ),
  state('a classic member', commits, stableClassicMember, { isSlow: true, fields: commitScalars }),
  state('a KIP-848 member', 'Kafka/ConsumerGroupHeartbeat', consumerMember),
  state('a KIP-848 member', commits, consumerMember, { fields: commitScalars }),
  state(
    'a KIP-848 member',
    'Join',
    [...consumerMember, newMember, { hello: true, generation: 0 }],
    { fields: /hello/ },
  ),
  state(
    'a native member',
    'CommitOffsets|Kafka/(DescribeGroups|ConsumerGroupDescribe)',
    nativeMember,
  ),
  state('a native member', 'Kafka/JoinGroup', [...nativeMember, classicJoin, { memberId: '' }]),
].map((entry) => ({ ...entry, readers: groupReaders }));

const transactionStates = [
  state('an unused ID', 'FindTransactionCoordinator|Kafka/InitProducerId', [transactionalId]),
  state(
    'a transactional producer',
    'Produce',
    [topic('transactional'), ...producer, transactionalBatch],
    { fields: /(Id|Data|partitions?|index)$/ },
  ),
  state(
    'a transactional producer',
    'Kafka/Produce',
    [topic('transactional'), ...producer, transactionalBatch, { acks: -1 }],
    { fields: /(Id|Data|partitions?|index)$/ },
  ),
  state(
    'an open transaction',
    'InitTransactions|(End|Describe)Transaction|Kafka/(Add.*ToTxn|EndTxn|TxnOffsetCommit|Describe(Transactions|Producers))',
    openTransaction,
  ),
  state('an open transaction', 'CommitOffsets', openTransaction, { fields: commitScalars }),
  state('an open transaction', 'AbortTransaction', [
    ...openTransaction,
    call('DescribeTransaction', 'number'),
  ]),
].map((entry) => ({ ...entry, readers: transactionReaders }));

const lockStates = [
  state('a free lock', 'AcquireLock', [freeLock]),
  state('a held lock', '(Acquire|Release|Revoke|Describe|Watch)Lock|RenewLocks', heldLock),
  state('a held lock', 'FencePartition', heldLock),
  state('a held lock', 'Produce', [...heldLock, plainRecord], { fields: /guard|partitions$/ }),
].map((entry) => ({ ...entry, readers: ['DescribeLock'] }));

const queueStates = [
  state('an unused name', 'CreateQueue', unusedQueue),
  state(
    'a new queue',
    'AlterQueue',
    [...newQueue, withSetting('share.delivery.count.limit', '3')],
    { cases: settingCases(queueSettings) },
  ),
  state('a new queue', '(Reset|Delete)Queue|Kafka/(Alter|Delete)ShareGroupOffsets', newQueue),
  state('a new queue', 'QueueHeartbeat|Kafka/ShareGroupHeartbeat', [...newQueue, newMember]),
  state(
    'a ready job',
    'Receive|DescribeQueue|Kafka/(ShareFetch|ShareGroupDescribe|DescribeShareGroupOffsets)',
    readyJob,
  ),
  state(
    'a new queue',
    'RestoreQueue',
    [...newQueue, { fromOffset: 0, startOffset: 0, offset: 0, count: 1, endOffset: 1 }],
    { isAdministrative: true },
  ),
  state('an acquired job', 'ListJobs|CancelJob', [...acquired('Receive'), jobOffset, { state: 1 }]),
  state('a delayed job', 'RetryJob', [
    ...acquired('Receive'),
    { type: 2, delayMs: 60_000 },
    call('Acknowledge'),
    jobOffset,
  ]),
  state('an acquired job', 'Acknowledge|ReleaseWorker', [...acquired('Receive'), { type: 2 }]),
  state('a ready job', 'Work', [...readyJob, { receive: true }]),
  state('an acquired job', 'Work', [...acquired('Receive'), { acknowledge: true, type: 2 }]),
  state('a job from ShareFetch', 'Kafka/Share(Acknowledge|Fetch)', acquired('Kafka/ShareFetch')),
  state('a job from ShareFetch, and a transaction', 'Acknowledge', [
    ...acquired('Kafka/ShareFetch'),
    ...producer,
  ]),
].map((entry) => ({ ...entry, readers: queueReaders }));

/** Node 3 is a drained follower. None of these may move leadership away from node 1. */
const clusterStates = [
  state('an ACL', 'AlterAcls|ListAcls', [acl, grpcAcl], { maxItems: 1_000 }),
  state('an ACL', 'Kafka/(Create|Describe|Delete)Acls', [acl, kafkaAcl, call('Kafka/CreateAcls')]),
  state('a user', 'AlterUser|Kafka/AlterUserScramCredentials', [user], { maxItems: 1_000 }),
  state('a user', 'Kafka/DescribeUserScramCredentials', [user, call('AlterUser')]),
  state(
    'a quota',
    'AlterQuota|Kafka/(Alter|Describe)ClientQuotas',
    [
      acl,
      () => all('entityName match', newName()),
      { connections: 9, entityType: 'user', 'ops.key': 'producer_byte_rate', 'ops.value': 1e9 },
    ],
    { maxItems: 1_000, readers: ['ListQuotas', 'Kafka/DescribeClientQuotas'] },
  ),
  state('a broker', 'AlterBroker', [{ nodeId: 3 }, withSetting(leaderRateSetting, '1000000000')], {
    cases: settingCases(brokerSettings),
  }),
  state('a broker', 'DrainBroker', [{ nodeId: 3 }], { fields: /Id$/ }),
  state('a broker', 'RemoveBroker', [{ nodeId: 3 }], { refusal: /replica/ }),
  state('a voter', 'ChangeVoter', [{ nodeId: 3 }], { fields: /Id$|address/ }),
  state('a voter', 'TransferController|SetLogLevel|DescribeNode', [{ nodeId: 1, level: 'info' }]),
  state('three replicas', 'ReassignPartition', [topic('moved'), { replicas: [1, 2] }]),
  state('a new topic', 'ElectLeader|Kafka/AlterPartitionReassignments', [
    ...newTopic,
    { replicas: 1 },
  ]),
  state('a preferred leader', 'Kafka/ElectLeaders', [], { refusal: /ELECTION_NOT_NEEDED/ }),
  state('a backup', 'CreateRecoveryPoint', [{ waitedMs: 1e9 }], { isAdministrative: true }),
  state('a backup', 'HoldRecoveryPoint', [{ sequence: 1, release: true }], {
    isAdministrative: true,
  }),
  state('a coordinator', 'RepairCoordinator', [{ topic: '__groups' }]),
  state('the quorum', 'Kafka/DescribeQuorum', [{ topicName: '__cluster_metadata' }]),
  state('the feature level', 'FinalizeFeatures|Kafka/UpdateFeatures', [
    call('DescribeCluster', 'featureLevel'),
    ({ featureLevel }) => ({
      feature: 'highwater.version',
      ...all('level maxVersionLevel', featureLevel),
    }),
  ]),
].map((entry) => ({ ...entry, isAdministrative: true }));

const states = [
  ...topicStates,
  ...recordStates,
  ...groupStates,
  ...transactionStates,
  ...lockStates,
  ...queueStates,
  ...clusterStates,
  state('a new connection', 'Kafka/(Sasl.*|ApiVersions)', [
    {
      mechanism: 'PLAIN',
      authBytes: plainLogin('sweep'),
      ...all('clientSoftwareName clientSoftwareVersion', 'sweep'),
    },
  ]),
];

export function statesOf(operation: string): State[] {
  const found = states.filter(({ operations }) => operations.test(operation));
  return found.length > 0 ? found : [state('a wide topic', operation, [topic('wide')])];
}
