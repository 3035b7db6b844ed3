/**
 * The web console's queries and actions. Each translates fields into calls on a client that carries
 * the user's token, so the brokers authorize and validate it like any other request.
 */

import type { Client, ProducerRecord, RequestOptions } from '../../../client/index.ts';
import {
  type Acl,
  asPrincipal,
  clusterResourceName,
  operationsByResourceType,
  parseAcl,
  parseNamePattern,
} from '../../../proto/model/access/acls.ts';
import {
  deadLetterHeaderPrefix,
  toRedriveHeaders,
} from '../../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { quotaLimitNames } from '../../../proto/model/limits/quotas.ts';
import type { AclsResponse, ResetStepView, WrittenView } from '../messages.ts';
import { toGroupView } from './group-pages.ts';
import { describeLock, listLocks, releaseLock } from './lock-pages.ts';
import { listJobs, listQueues, listSchedules } from './queue-pages.ts';
import { deadLetterSource, type OpenBatch, readRecord } from './record-pages.ts';
import { maxDecodedHeaders } from './record-search.ts';
import type { RequestFields } from './request-fields.ts';
import { listTransactions } from './transaction-pages.ts';

/** Resolves to the JSON response, or to a buffer for a download. */
export type Operation = (
  client: Client,
  fields: RequestFields,
  limits: Required<RequestOptions>,
  open: OpenBatch,
) => Promise<unknown>;

export const queries: Readonly<Record<string, Operation>> = {
  'topic-settings': async ({ admin }, fields, limits) =>
    (await admin.describeTopic(fields.required('topic'), limits)).settings,
  'broker-settings': async ({ admin }, fields, limits) =>
    (await admin.describeBroker(fields.integer('node'), limits)).settings,
  acls: async ({ admin }, _fields, limits): Promise<AclsResponse> => ({
    acls: await admin.acls.list({}, limits),
    areEnforced: await admin.acls.areEnforced(limits),
    operations: operationsByResourceType,
  }),
  users: ({ admin }, _fields, limits) => admin.users.list(limits),
  quotas: ({ admin }, _fields, limits) => admin.quotas.list(limits),
  reassignments: ({ admin }, _fields, limits) => admin.listReassignments(limits),
  group: async ({ groups }, fields, limits) =>
    toGroupView(await groups.describe(fields.required('group'), limits)),
  queues: listQueues,
  queue: ({ admin }, fields, limits) => admin.describeQueue(fields.required('name'), limits),
  jobs: listJobs,
  schedules: listSchedules,
  transactions: listTransactions,
  transaction: ({ transactions }, fields, limits) =>
    transactions.describe(fields.required('id'), limits),
  locks: listLocks,
  lock: describeLock,
  value: async (client, fields, { signal }, open) =>
    (await readRecord(client, fields, signal, open)).value() ?? Buffer.alloc(0),
};

export const actions: Readonly<Record<string, Operation>> = {
  'create-topic': ({ admin }, fields, limits) =>
    admin.createTopic(
      {
        name: fields.required('topic'),
        ...(fields.has('partitions') && { partitions: fields.integer('partitions') }),
        config: Object.fromEntries(fields.pairs('settings')),
        ...(fields.has('replicas') && { replicationFactor: fields.integer('replicas') }),
      },
      limits,
    ),
  'alter-topic': ({ admin }, fields, limits) =>
    admin.alterTopic(
      fields.required('topic'),
      { [fields.required('name')]: fields.text('value').trim() || undefined },
      limits,
    ),
  'add-partitions': ({ admin }, fields, limits) =>
    admin.addPartitions(fields.required('topic'), fields.integer('partitions'), limits),
  'delete-topic': ({ admin }, fields, limits) =>
    admin.deleteTopic(fields.required('topic'), limits),
  produce: (client, fields, limits) =>
    produce(client, limits, {
      topic: fields.required('topic'),
      key: fields.text('key') || null,
      value: fields.has('tombstone') ? null : fields.text('value'),
      headers: fields.pairs('headers'),
      ...optionalPartition(fields),
    }),
  'send-back': sendBack,
  'add-acl': ({ admin }, fields, limits) => admin.acls.alter({ add: [readAcl(fields)] }, limits),
  'remove-acl': ({ admin }, fields, limits) =>
    admin.acls.alter({ remove: [readAcl(fields)] }, limits),
  'set-user': async ({ admin }, fields, limits) => {
    // Hashing the password uses this node's thread pool, so first check the right with an empty change.
    await admin.acls.alter({}, limits);
    await admin.users.set(
      fields.required('user'),
      { password: fields.required('password') },
      limits,
    );
  },
  'delete-user': ({ admin }, fields, limits) => admin.users.delete(fields.required('user'), limits),
  'set-quota': ({ admin }, fields, limits) =>
    admin.quotas.set(
      asPrincipal(fields.required('principal')),
      Object.fromEntries(quotaLimitNames.map((name) => [name, Number(fields.text(name))])),
      limits,
    ),
  'preview-reset': resetGroup(true),
  'reset-group': resetGroup(false),
  'delete-group': ({ groups }, fields, limits) => groups.delete(fields.required('group'), limits),
  'pause-queue': ({ admin }, fields, limits) => admin.pauseQueue(fields.required('name'), limits),
  'resume-queue': ({ admin }, fields, limits) => admin.resumeQueue(fields.required('name'), limits),
  'set-queue-rate': ({ admin }, fields, limits) =>
    admin.alterQueue(
      fields.required('name'),
      {
        rate: fields.has('limit')
          ? { limit: fields.integer('limit'), intervalMs: fields.integer('intervalMs') }
          : null,
      },
      limits,
    ),
  'cancel-job': ({ admin }, fields, limits) =>
    admin.cancelJob(fields.required('name'), fields.required('job'), limits),
  'retry-job': ({ admin }, fields, limits) =>
    admin.retryJob(fields.required('name'), fields.required('job'), limits),
  'redrive-queue': ({ admin }, fields, limits) =>
    admin.redriveQueue(fields.required('name'), { limit: fields.integer('limit') }, limits),
  'abort-transaction': ({ transactions }, fields, limits) =>
    transactions.abort(fields.required('id'), limits),
  'release-lock': releaseLock,
  drain: ({ admin }, fields, limits) => admin.drainBroker(fields.integer('node'), limits),
  'undo-drain': ({ admin }, fields, limits) =>
    admin.drainBroker(fields.integer('node'), { ...limits, undo: true }),
};

/** Without a `patternType`, a name that ends in `*` is a prefix. */
function readAcl(fields: RequestFields): Acl {
  const resourceType = fields.required('resourceType');
  const resourceName =
    resourceType === 'cluster' ? clusterResourceName : fields.required('resourceName');
  const acl = parseAcl({
    principal: asPrincipal(fields.required('principal')),
    host: fields.text('host') || '*',
    permission: fields.required('permission'),
    operation: fields.required('operation'),
    resourceType,
    ...(fields.has('patternType')
      ? { resourceName, patternType: fields.text('patternType') }
      : parseNamePattern(resourceName)),
  });
  if (typeof acl === 'string') throw new HighwaterError('INVALID_REQUEST', acl);
  return acl;
}

function optionalPartition(fields: RequestFields): { readonly partition?: number } {
  return fields.has('partition') ? { partition: fields.integer('partition') } : {};
}

function resetGroup(dryRun: boolean): Operation {
  return async ({ groups }, fields, limits): Promise<ResetStepView[]> => {
    const reset = {
      topic: fields.required('topic'),
      to: fields.position('to'),
      dryRun,
      ...optionalPartition(fields),
    };
    const steps = await groups.reset(fields.required('group'), reset, limits);
    return steps.map(({ partition, from, to }) => ({
      partition,
      from: from?.toString() ?? null,
      to: String(to),
    }));
  };
}

async function produce(
  client: Client,
  { timeoutMs, signal }: Required<RequestOptions>,
  record: ProducerRecord,
): Promise<WrittenView> {
  const producer = client.producer({ deliveryTimeoutMs: timeoutMs, closeTimeoutMs: 1 });
  try {
    const { partition, offset } = await producer.send(record, { signal });
    return { topic: record.topic, partition, offset: String(offset) };
  } finally {
    await producer.close();
  }
}

/**
 * Copies a dead letter to the partition that it came from. A queue's letter is retried as its dead job,
 * so that a later redrive does not run it again.
 */
async function sendBack(
  client: Client,
  fields: RequestFields,
  limits: Required<RequestOptions>,
  open: OpenBatch,
): Promise<WrittenView> {
  const letter = await readRecord(client, fields, limits.signal, open);
  const headers = letter.headers(maxDecodedHeaders);
  const source = deadLetterSource(headers);
  if (source === undefined || headers.length < letter.headerCount())
    throw new HighwaterError(
      'INVALID_REQUEST',
      `cannot send back the record at offset ${letter.offset}: it needs ${deadLetterHeaderPrefix}topic and .partition headers, and at most ${maxDecodedHeaders} headers in total`,
    );
  const topic = fields.required('topic');
  const group = headers
    .find(({ key }) => key === `${deadLetterHeaderPrefix}group`)
    ?.value?.toString();
  const queue = (await client.admin.listQueues(limits)).find(({ name }) => name === group);
  if (queue?.settings.deadLetter === topic && queue.settings.topics.includes(source.topic)) {
    const job = { topic, partition: fields.integer('partition'), offset: BigInt(letter.offset) };
    const copy = await client.admin.retryJob(queue.name, job, limits);
    return { ...copy, offset: String(copy.offset) };
  }
  return produce(client, limits, {
    ...source,
    key: letter.key(),
    value: letter.value(),
    headers: toRedriveHeaders(headers),
  });
}
