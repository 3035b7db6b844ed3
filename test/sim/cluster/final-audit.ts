/**
 * The final audit reads every replica in full and compares it with the others and with the clients'
 * ledgers. Each guaranteed record must appear once, at its acknowledged offset and in send order.
 * Records reported as not written must be absent.
 */
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { diskBlockBytes } from '../../../broker/storage/core/damaged-ranges.ts';
import { offset } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../proto/records/record-cursor.ts';
import { guardedTopic } from '../../support/locks/contender.ts';
import { type DerivedState, DerivedStateChecker } from '../checkers/derived-state.ts';
import { storedBatches } from '../damage/log-files.ts';
import { Violation } from '../world.ts';
import type { ClusterClients } from './clients/cluster-clients.ts';
import { type Ledger, mayBeAt, type SentRecord } from './clients/ledger.ts';
import type { SeenRecords } from './clients/reader.ts';
import { auditCompacted, type KeyedRecord } from './compacted-audit.ts';
import type { SimCluster } from './sim-cluster.ts';
import { queueTopics } from './variants/queues.ts';

const readMs = 20_000;
const repairMs = 30_000;

/** The contents of one replica. */
interface ReadLog {
  readonly node: number;
  readonly found: readonly KeyedRecord[];
  /** Log start offset. */
  readonly start: number;
}

/** Throws the first difference that it finds. */
export async function auditReplicas(cluster: SimCluster, clients: ClusterClients): Promise<void> {
  await repairLatentDamage(cluster);
  const { seen } = clients;
  // If any partition is halted, writes to the others may still be in flight.
  const isHalted = cluster.partitions().some(({ state }) => cluster.hasHalted(state));
  if (!isHalted) await clients.transactions?.auditReplicas();
  for (const { topic, state } of cluster.partitions()) {
    if (cluster.swarm.transactions?.topics.some(({ name }) => name === topic.name)) continue;
    if (topic.isInternal || topic.name === guardedTopic) continue;
    if (Object.values(queueTopics).includes(topic.name)) continue;
    const sent = clients.ledgerFor(topic);
    if (sent === undefined && !isHalted)
      throw new Violation('audit', `topic ${topic.name} has an ID that no client created`);
    if (sent === undefined) continue;
    const { ledger } = sent;
    const partitionKey = `${sent.name}/${state.partition}`;
    const lostFrom = (epoch: number): number =>
      clients.losses.lostFrom(`${topic.topicId}/${state.partition}`, epoch);
    ledger.excuseLosses(partitionKey, lostFrom);
    const logs: ReadLog[] = [];
    for (const node of state.replicas) {
      const driver = cluster.replica(node, topic.topicId, state.partition);
      if (driver === undefined) throw new Violation('audit', `node ${node} has no ${partitionKey}`);
      // The replica's state reflects a deletion only once it is durable, which takes time on a slow
      // disk.
      const isStartApplied = (): boolean =>
        driver.state.log.logStartOffset === driver.log.logStartOffset;
      await cluster.world.time.runUntil(isStartApplied, readMs);
      const derived = new DerivedStateChecker();
      const found = await cluster.world.time.complete(
        cluster.hasHalted(state)
          ? readIntactRecords(cluster, node, driver)
          : readRecords(driver, driver.highWatermark, derived),
        readMs,
      );
      logs.push({ node, found, start: driver.reader.logStartOffset });
      // A node reads only so much producer state from disk in one tick.
      if (!isHalted)
        await cluster.world.time.runUntil(
          () => driver.log.capacity.checkAppend(0) !== 'OVERLOADED',
          readMs,
        );
      if (driver.reader.logStartOffset < driver.reader.localStartOffset) {
        cluster.world.reach('replica audited through the bucket');
        if (!isHalted)
          derived.expectSameProducers(`node ${node} ${partitionKey}`, derivedState(driver));
      } else if (!isHalted && !topic.settings.compacts)
        derived.expectSame(
          `node ${node} ${partitionKey}`,
          derivedState(driver),
          driver.log.logStartOffset,
        );
    }
    if (cluster.hasHalted(state)) {
      if (!cluster.swarm.isOverBudget) auditHalted(partitionKey, logs, ledger);
      continue;
    }
    if (topic.settings.compacts) {
      auditCompacted(partitionKey, logs, ledger);
      continue;
    }
    for (const log of logs) {
      auditLog(partitionKey, log, ledger);
      expectSeen(partitionKey, log.found, seen, lostFrom);
    }
    if (!isHalted) expectEqual(partitionKey, logs);
  }
}

/**
 * A run can end before the scrubber reaches injected corruption. Reading the damaged disks exposes
 * it, and the brokers then get `repairMs` to repair it. Anything left fails the audit.
 */
async function repairLatentDamage(cluster: SimCluster): Promise<void> {
  const { time } = cluster.world;
  const reads = cluster.brokers
    .filter((node) => node.hasDamagedDisk)
    .flatMap(({ id }) =>
      cluster
        .partitions()
        .map(({ topic, state }) => cluster.replica(id, topic.topicId, state.partition)),
    )
    .filter((driver) => driver !== undefined)
    .map((driver) => readRecords(driver, driver.highWatermark, new DerivedStateChecker()));
  if (reads.length === 0) return;
  const results = await time.complete(Promise.allSettled(reads), readMs);
  if (results.some(({ status }) => status === 'rejected')) await time.advance(repairMs);
}

/** Checks that replicas are identical above the highest log start offset. */
function expectEqual(partitionKey: string, logs: readonly ReadLog[]): void {
  const from = Math.max(...logs.map(({ start }) => start));
  const shared = logs.map(({ found }) => found.filter(({ offset: at }) => at >= from));
  const counts = shared.map(({ length }) => length);
  if (new Set(shared.map((found) => JSON.stringify(found))).size > 1)
    throw new Violation(
      'replicas-agree',
      `${partitionKey}: replicas differ above offset ${from}, holding ${counts.join(', ')} records`,
    );
}

function derivedState({ log, state }: PartitionDriver): DerivedState {
  return { history: state.log.epochs, checkSequence: (header) => log.producers.check(header) };
}

async function readRecords(
  driver: PartitionDriver,
  below: PartitionDriver['highWatermark'],
  derived: DerivedStateChecker,
): Promise<readonly KeyedRecord[]> {
  const found: KeyedRecord[] = [];
  if (driver.reader.remote !== undefined) await driver.reader.remote.refresh();
  for (let at = driver.reader.logStartOffset; at < below;) {
    const batches = await driver.reader.read({ from: at, maxBytes: 4_000_000, upTo: below });
    const before = at;
    for (const bytes of batches.buffers) at = decodeBatches(bytes, found, derived);
    if (at === before) throw new Violation('audit', `nothing can be read at ${at}`);
  }
  return found;
}

/**
 * Reads a halted partition's replica up to its damage. A log does not serve a first block that ends in
 * damage (rule repair-from-any-replica), but an unclean election would keep it, so that block is read from the disk.
 */
async function readIntactRecords(
  cluster: SimCluster,
  node: number,
  driver: PartitionDriver,
): Promise<readonly KeyedRecord[]> {
  const below = offset(Math.min(driver.log.logEndOffset, driver.intactEnd));
  const derived = new DerivedStateChecker();
  const disk = cluster.node(node)?.disk;
  const stored = disk
    ? storedBatches(disk, `/data/logs/${driver.topicId}-${driver.partition}`)
    : [];
  const intact = stored.filter(({ header }) => header.lastOffset < below);
  const isOnlyFirstBlock =
    intact[0]?.header.baseOffset === 0 &&
    intact.reduce((sum, { bytes }) => sum + bytes.length, 0) <= diskBlockBytes;
  if (below === driver.log.logEndOffset || !isOnlyFirstBlock)
    return readRecords(driver, below, derived);
  const found: KeyedRecord[] = [];
  for (const { bytes } of intact) decodeBatches(bytes, found, derived);
  return found;
}

/** Returns the offset after the last record. */
function decodeBatches(
  bytes: Buffer,
  found: KeyedRecord[],
  derived: DerivedStateChecker,
): ReturnType<typeof offset> {
  let end = offset(0);
  for (let at = 0; at < bytes.length;) {
    const header = readBatchHeader(bytes, at);
    if (header.kind !== 'batch') throw new Violation('audit', `a log holds ${header.kind}`);
    derived.add(header);
    const cursor = openBatch(bytes, header);
    if (!(cursor instanceof RecordCursor))
      throw new Violation('audit', `a log holds a damaged batch at ${header.baseOffset}`);
    while (cursor.next())
      found.push({
        offset: cursor.offset,
        key: cursor.key()?.toString(),
        value: cursor.value()?.toString() ?? '',
      });
    at += header.byteLength;
    end = offset(header.lastOffset + 1);
  }
  return end;
}

function auditLog(partitionKey: string, { node, found, start }: ReadLog, ledger: Ledger): void {
  const where = `node ${node} ${partitionKey}`;
  const seen = new Map<string, number>();
  const guaranteed = new Set(ledger.guaranteed);
  const lastOf = new Map<number, SentRecord>();
  for (const { offset: at, value } of found) {
    const record = ledger.records.get(value);
    if (record === undefined || !mayBeAt(record, partitionKey))
      throw new Violation(
        'no-phantom-records',
        `${where} has ${recordId(value)}, which was never sent to this partition`,
      );
    if (seen.has(value))
      throw new Violation(
        'no-duplicates',
        `${where} has ${recordId(value)} at ${seen.get(value)} and ${at}`,
      );
    seen.set(value, at);
    if (record.outcome === 'not-written')
      throw new Violation('not-written', `${where} has ${recordId(value)}, which was rejected`);
    if (record.outcome !== 'acknowledged') continue;
    if (guaranteed.has(record) && record.offset !== at)
      throw new Violation(
        'receipt',
        `${where}: ${recordId(value)} at ${at}, not at ${record.offset}`,
      );
    // `acks=none` records have no sequence number and may overtake retries.
    if (record.acks === 'none') continue;
    const last = lastOf.get(record.writer);
    if (last !== undefined && last.number > record.number)
      throw new Violation('order', `${where}: ${recordId(value)} after ${recordId(last.value)}`);
    lastOf.set(record.writer, record);
  }
  for (const record of ledger.guaranteed) {
    if (record.partitionKey !== partitionKey || seen.has(record.value)) continue;
    if ((record.offset ?? start) < start) continue;
    const what = `${recordId(record.value)} at ${record.offset}, acknowledged at ${record.acks}`;
    throw new Violation('acknowledged-is-kept', `${where} lacks ${what}`);
  }
}

/** Checks that every record a reader saw is still in the log (rule read-records-stay-readable). */
function expectSeen(
  partitionKey: string,
  found: readonly KeyedRecord[],
  seen: SeenRecords,
  lostFrom: (epoch: number) => number,
): void {
  const values = new Map(found.map((record) => [record.offset, record.value]));
  for (const [at, { value, epoch }] of seen.values.get(partitionKey) ?? [])
    if (values.get(at) !== value && at < lostFrom(epoch))
      throw new Violation(
        'reads-are-kept',
        `${partitionKey}: ${recordId(value)} was read at ${at}`,
      );
}

/**
 * Checks that some replica of a halted partition has each guaranteed record, or a later one with
 * its key.
 */
function auditHalted(partitionKey: string, logs: readonly ReadLog[], ledger: Ledger): void {
  const deletedBelow = Math.max(...logs.map(({ start }) => start));
  const seen = new Set(logs.flatMap(({ found }) => found.map(({ value }) => value)));
  const lastOf = new Map<string, number>();
  for (const { key, offset } of logs.flatMap(({ found }) => found))
    if (key !== undefined) lastOf.set(key, Math.max(offset, lastOf.get(key) ?? offset));
  for (const record of ledger.guaranteed) {
    if (record.partitionKey !== partitionKey || seen.has(record.value)) continue;
    if ((record.offset ?? deletedBelow) < deletedBelow) continue;
    const last = lastOf.get(record.key ?? '');
    if (last === undefined || last < (record.offset ?? 0))
      throw new Violation(
        'halted-keeps',
        `no replica of ${partitionKey} has ${recordId(record.value)}`,
      );
  }
}

function recordId(value: string): string {
  return value.split(' ', 1)[0] ?? '';
}
