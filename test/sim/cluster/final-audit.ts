/**
 * The end of a run: reads every replica whole and compares it with the others and with what clients
 * were told. Acknowledged within a promise: there, once, where the receipt says, in the order in which
 * its writer sent it. Definitely not written: not there.
 */
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { offset } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../proto/records/record-cursor.ts';
import { FoundInLog, type KeptBesideLog } from '../checkers/log-agrees.ts';
import { Violation } from '../world.ts';
import type { ClusterClients } from './cluster-clients.ts';
import { judgeCompacted, type KeyedRecord } from './compacted-audit.ts';
import { type Ledger, mayBeAt, type SentRecord } from './ledger.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { SeenRecords } from './sim-reader.ts';

const readMs = 20_000;

/** All that one replica holds. */
interface ReadLog {
  readonly node: number;
  readonly found: readonly KeyedRecord[];
  /** Records below are deleted there. */
  readonly start: number;
}

/** Throws the first difference that it finds. */
export async function auditReplicas(cluster: SimCluster, clients: ClusterClients): Promise<void> {
  const { seen } = clients;
  // Then writers still write what has not halted.
  const isHalted = cluster.partitions().some(({ state }) => cluster.hasHalted(state));
  for (const { topic, state } of cluster.partitions()) {
    if (topic.isInternal) continue;
    const told = clients.told(topic);
    if (told === undefined && !isHalted)
      throw new Violation('audit', `nobody made the ${topic.name} that is there`);
    if (told === undefined) continue;
    const { ledger } = told;
    const place = `${told.name}/${state.partition}`;
    const lostFrom = (epoch: number): number =>
      clients.losses.lostFrom(`${topic.topicId}/${state.partition}`, epoch);
    ledger.forgive(place, lostFrom);
    const logs: ReadLog[] = [];
    for (const node of state.replicas) {
      const driver = cluster.replica(node, topic.topicId, state.partition);
      if (driver === undefined) throw new Violation('audit', `node ${node} has no ${place}`);
      // The replica is told of a deletion once that is durable, which a slow disk takes its time for.
      const isTold = (): boolean => driver.state.log.start === driver.log.startOffset;
      await cluster.world.time.runUntil(isTold, readMs);
      const beside = new FoundInLog();
      const found = await cluster.world.time.complete(
        recordsOf(
          driver,
          cluster.hasHalted(state) ? driver.log.endOffset : driver.highWatermark,
          beside,
        ),
        readMs,
      );
      logs.push({ node, found, start: driver.log.startOffset });
      if (!isHalted && !topic.settings.compacts)
        beside.expectSame(`node ${node} ${place}`, keptBeside(driver), driver.log.startOffset);
    }
    if (cluster.hasHalted(state)) {
      if (!cluster.swarm.isOverBudget) judgeHalted(place, logs, ledger);
      continue;
    }
    if (topic.settings.compacts) {
      judgeCompacted(place, logs, ledger);
      continue;
    }
    for (const log of logs) {
      judge(place, log, ledger);
      expectSeen(place, log.found, seen, lostFrom);
    }
    if (!isHalted) expectEqual(place, logs);
  }
}

/** Of what no replica has deleted each has the same. */
function expectEqual(place: string, logs: readonly ReadLog[]): void {
  const from = Math.max(...logs.map(({ start }) => start));
  const shared = logs.map(({ found }) => found.filter(({ offset: at }) => at >= from));
  const counts = shared.map(({ length }) => length);
  if (new Set(shared.map((found) => JSON.stringify(found))).size > 1)
    throw new Violation(
      'replicas-agree',
      `${place}: from ${from} on they differ, with ${counts.join(', ')} records`,
    );
}

function keptBeside({ log, state }: PartitionDriver): KeptBesideLog {
  return { history: state.log.history, judgeProducer: (header) => log.checkSequence(header) };
}

async function recordsOf(
  driver: PartitionDriver,
  below: PartitionDriver['highWatermark'],
  beside: FoundInLog,
): Promise<readonly KeyedRecord[]> {
  const found: KeyedRecord[] = [];
  for (let at = driver.log.startOffset; at < below; ) {
    const batches = await driver.log.read(at, { maxBytes: 4_000_000, below });
    const before = at;
    for (const bytes of batches) at = takeBatches(bytes, found, beside);
    if (at === before) throw new Violation('audit', `nothing can be read at ${at}`);
  }
  return found;
}

/** Returns the offset after the last record. */
function takeBatches(
  bytes: Buffer,
  found: KeyedRecord[],
  beside: FoundInLog,
): ReturnType<typeof offset> {
  let end = offset(0);
  for (let at = 0; at < bytes.length; ) {
    const header = readBatchHeader(bytes, at);
    if (header.kind !== 'batch') throw new Violation('audit', `a log holds ${header.kind}`);
    beside.take(header);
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

function judge(place: string, { node, found, start }: ReadLog, ledger: Ledger): void {
  const where = `node ${node} ${place}`;
  const seen = new Map<string, number>();
  const promised = new Set(ledger.promised);
  const lastOf = new Map<number, SentRecord>();
  for (const { offset: at, value } of found) {
    const record = ledger.records.get(value);
    if (record === undefined || !mayBeAt(record, place))
      throw new Violation('no-strangers', `${where} has ${name(value)}, which nobody sent there`);
    if (seen.has(value))
      throw new Violation(
        'no-duplicates',
        `${where} has ${name(value)} at ${seen.get(value)} and ${at}`,
      );
    seen.set(value, at);
    if (record.fate === 'not-written')
      throw new Violation('not-written', `${where} has ${name(value)}, which was refused`);
    if (record.fate !== 'acknowledged') continue;
    if (promised.has(record) && record.offset !== at)
      throw new Violation('receipt', `${where}: ${name(value)} at ${at}, not at ${record.offset}`);
    // Without a sequence a record may pass those that are sent again.
    if (record.acks === 'none') continue;
    const last = lastOf.get(record.writer);
    if (last !== undefined && last.number > record.number)
      throw new Violation('order', `${where}: ${name(value)} after ${name(last.value)}`);
    lastOf.set(record.writer, record);
  }
  for (const record of ledger.promised) {
    if (record.place !== place || seen.has(record.value)) continue;
    if ((record.offset ?? start) < start) continue;
    const what = `${name(record.value)} at ${record.offset}, acknowledged at ${record.acks}`;
    throw new Violation('acknowledged-is-kept', `${where} lacks ${what}`);
  }
}

/** S16: what was read once is there for ever. */
function expectSeen(
  place: string,
  found: readonly KeyedRecord[],
  seen: SeenRecords,
  lostFrom: (epoch: number) => number,
): void {
  const values = new Map(found.map((record) => [record.offset, record.value]));
  for (const [at, { value, epoch }] of seen.values.get(place) ?? [])
    if (values.get(at) !== value && at < lostFrom(epoch))
      throw new Violation('reads-are-kept', `${place}: ${name(value)} was read at ${at}`);
}

/** A partition that waits for an operator: somebody still has each record, or where keys are compacted a later one. */
function judgeHalted(place: string, logs: readonly ReadLog[], ledger: Ledger): void {
  const deletedBelow = Math.max(...logs.map(({ start }) => start));
  const seen = new Set(logs.flatMap(({ found }) => found.map(({ value }) => value)));
  const lastOf = new Map<string, number>();
  for (const { key, offset } of logs.flatMap(({ found }) => found))
    if (key !== undefined) lastOf.set(key, Math.max(offset, lastOf.get(key) ?? offset));
  for (const record of ledger.promised) {
    if (record.place !== place || seen.has(record.value)) continue;
    if ((record.offset ?? deletedBelow) < deletedBelow) continue;
    const last = lastOf.get(record.key ?? '');
    if (last === undefined || last < (record.offset ?? 0))
      throw new Violation('halted-keeps', `nobody has ${name(record.value)} of ${place}`);
  }
}

function name(value: string): string {
  return value.split(' ', 1)[0] ?? '';
}
