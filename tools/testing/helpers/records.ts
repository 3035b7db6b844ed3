/** Reads a topic for a test's assertions. */

import type { FetchedRecord } from '../../../broker/api/plain/record-decoder.ts';
import type { TransactionListing } from '../../../broker/coordinator/transaction/core/transaction-state.ts';
import {
  invalidRequest,
  truncate,
  validateChoice,
  validateCount,
  validatePartition,
} from '../../../client/validation.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { failureToError } from '../../../proto/model/failure.ts';
import { partitionKey } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { plural } from '../../lib/command-line/output.ts';
import { checkName } from '../arguments.ts';
import type { ReadOptions, TopicRecord } from '../cluster.ts';
import type { Brokers, NamedPartition, ServingBroker } from './brokers.ts';
import { listSome, NotYet } from './wait.ts';

const optionNames = ['partition', 'where', 'isolation'] as const;
const pageBytes = 1024 * 1024;
/** Writes that are acknowledged become readable in milliseconds, unless a test has broken a follower. */
const maxSettleMs = 1_000;

export async function readTopic(
  brokers: Brokers,
  topic: string,
  options: ReadOptions,
): Promise<TopicRecord[]> {
  const wait = brokers.waits.begin(options, 'read', optionNames);
  const reader = new TopicReader(brokers, topic, options);
  const settledByMs = Math.min(nodeClock.now() + maxSettleMs, wait.deadlineMs);
  return wait.until(`topic "${topic}" to be readable`, async () => {
    try {
      await requireSettled(brokers, reader.partitions());
    } catch (caught) {
      if (nodeClock.now() < settledByMs) throw caught;
    }
    requireTopic(brokers, topic);
    return (await reader.read()).filter((record) => reader.selects(record));
  });
}

export async function waitForRecords(
  brokers: Brokers,
  topic: string,
  wanted: number,
  options: ReadOptions,
): Promise<TopicRecord[]> {
  const wait = brokers.waits.begin(options, 'waitForRecords', optionNames);
  const noun = options.where === undefined ? 'record' : 'matching record';
  if (typeof wanted === 'object')
    throw invalidRequest(
      'waitForRecords: the count comes before the options, as in waitForRecords(topic, 1, options)',
    );
  validateCount(wanted, 1, 'count');
  const reader = new TopicReader(brokers, topic, options);
  return wait.until(`${plural(wanted, noun)} in topic "${topic}"`, async () => {
    const all = await reader.read();
    const selected = all.filter((record) => reader.selects(record));
    if (selected.length >= wanted) return selected;
    const matching = options.where === undefined ? '' : `, of which ${selected.length} match`;
    const sample = all.length === 0 ? '' : `: ${describeRecords(all)}`;
    const isBlocked = (await unfinishedTransactions(brokers)).some(({ state }) => state === 'open');
    const hint =
      isBlocked && options.isolation !== 'uncommitted' ? '. A transaction is still open' : '';
    throw new NotYet(`it has ${plural(all.length, 'record')}${matching}${sample}${hint}`);
  });
}

export function describeRecords(records: readonly TopicRecord[]): string {
  const quote = (text: string | null) => JSON.stringify(text && truncate(text, 80));
  const shown = records
    .slice(0, 5)
    .map(({ key, value }) => `${quote(value)}${key === null ? '' : ` with key ${quote(key)}`}`);
  return listSome(Object.assign(shown, { length: records.length }));
}

/** A topic that is missing now is most likely misspelled, so `read` does not wait for it. */
function requireTopic(brokers: Brokers, name: string): void {
  if (brokers.serving().length === 0) return;
  try {
    brokers.topic(name);
  } catch (caught) {
    throw new HighwaterError('UNKNOWN_TOPIC', (caught as Error).message);
  }
}

/**
 * Throws `NotYet` while a write that a client has seen succeed may not be readable: one with `acks=1`
 * that followers are copying, or one whose transaction is being completed.
 */
export async function requireSettled(
  brokers: Brokers,
  partitions: readonly NamedPartition[],
): Promise<void> {
  const ending = (await unfinishedTransactions(brokers)).find(({ state }) => state !== 'open');
  if (ending !== undefined)
    throw new NotYet(`the transaction of "${ending.transactionalId}" is still ${ending.state}`);
  for (const target of partitions) {
    const { topicId, partition } = brokers.partition(target);
    const replica = brokers.leaderOf(target).role.replicaManager?.find(topicId, partition);
    if (replica !== undefined && replica.highWatermark < replica.logEndOffset)
      throw new NotYet(`${target.topic}/${partition} has records that are not replicated yet`);
  }
}

export async function unfinishedTransactions(
  brokers: Brokers,
): Promise<(TransactionListing & { readonly broker: ServingBroker })[]> {
  const found: (TransactionListing & { readonly broker: ServingBroker })[] = [];
  for (const broker of brokers.serving())
    await brokers.call(broker, ({ transactions }, context) =>
      transactions.listLocal(context, { isUnfinishedOnly: true }, (listing) =>
        found.push({ ...listing, broker }),
      ),
    );
  return found;
}

/** Reads a partition from `from`, or from its start if that is later, up to its end. */
export function readPartition(
  brokers: Brokers,
  target: NamedPartition,
  from: number,
  readUncommitted = false,
): Promise<{ readonly records: TopicRecord[]; readonly next: number }> {
  const { topicId, partition } = brokers.partition(target);
  const ref = { topic: '', topicId, partition };
  return brokers.call(brokers.leaderOf(target), async ({ offsets, plain }, context) => {
    const [start] = await offsets.list(context, [{ ...ref, target: 'earliest' }], 'leader');
    if (start?.failure !== undefined) throw new NotYet(start.failure.message);
    const records: TopicRecord[] = [];
    for (let next = Math.max(from, start?.position?.offset ?? 0); ;) {
      const partitions = [{ ...ref, offset: offset(next), maxBytes: 0, readUncommitted }];
      const request = { partitions, level: 'leader', maxWaitMs: 0, maxBytes: pageBytes } as const;
      const [page] = await plain.fetch(context, request);
      // Records may have been deleted, or the topic replaced, since the start was looked up.
      if (['OFFSET_OUT_OF_RANGE', 'UNKNOWN_TOPIC'].includes(page?.failure?.code ?? ''))
        throw new NotYet(`${target.topic}/${partition} has no offset ${next}`);
      if (page?.failure !== undefined) throw failureToError(page.failure);
      for (const record of page?.records ?? []) records.push(toTopicRecord(partition, record));
      if (page?.caughtUp === true) return { records, next: page.nextOffset };
      if (page === undefined || page.nextOffset <= next)
        throw new NotYet(
          `the new leader of ${target.topic}/${partition} does not know its high watermark yet`,
        );
      next = page.nextOffset;
    }
  });
}

/** Reads a topic again and again, each time only what is new. */
class TopicReader {
  readonly #brokers: Brokers;
  readonly #topic: string;
  readonly #options: ReadOptions;
  /** By topic ID and partition, so that a topic which is created again is read from its start. */
  readonly #read = new Map<string, { records: TopicRecord[]; next: number }>();

  constructor(brokers: Brokers, topic: string, options: ReadOptions) {
    const { partition = 0, where, isolation = 'committed' } = options;
    validatePartition(partition);
    validateChoice(isolation, ['committed', 'uncommitted'], 'isolation');
    if (where !== undefined && typeof where !== 'function')
      throw invalidRequest('where: expected a function that takes a record');
    this.#brokers = brokers;
    this.#topic = checkName(topic, 'topic');
    this.#options = options;
  }

  partitions(): NamedPartition[] {
    const { partition: only } = this.#options;
    const all = this.#brokers.topic(this.#topic).partitions.keys();
    const numbers = only === undefined ? all.sort((a, b) => a - b) : [only];
    return numbers.map((partition) => ({ topic: this.#topic, partition }));
  }

  selects(record: TopicRecord): boolean {
    return this.#options.where === undefined || this.#options.where(record);
  }

  async read(): Promise<TopicRecord[]> {
    const isUncommitted = this.#options.isolation === 'uncommitted';
    const { topicId } = this.#brokers.topic(this.#topic);
    const lists: TopicRecord[][] = [];
    for (const target of this.partitions()) {
      const key = partitionKey(topicId, target.partition);
      const before = this.#read.get(key) ?? { records: [], next: 0 };
      const added = await readPartition(this.#brokers, target, before.next, isUncommitted);
      const records = before.records.concat(added.records);
      this.#read.set(key, { records, next: added.next });
      lists.push(records);
    }
    return lists.flat();
  }
}

/** Copies the bytes, which may be views of a broker's cache. */
function toTopicRecord(partition: number, record: FetchedRecord): TopicRecord {
  const { key, value, headers } = record;
  return {
    partition,
    offset: record.offset,
    timestamp: record.timestamp,
    key: key?.toString() ?? null,
    value: value?.toString() ?? null,
    headers: Object.fromEntries(headers.map((each) => [each.key, each.value?.toString() ?? null])),
    keyBytes: key === undefined ? null : Buffer.from(key),
    valueBytes: value === undefined ? null : Buffer.from(value),
  };
}
