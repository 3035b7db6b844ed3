/** Three brokers with one partition of each topic, and a model of what its readers must see. */
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { offset } from '../../../proto/model/offset.ts';
import { batchHeaders } from '../../../proto/records/batch-header.ts';
import { isControl } from '../../../proto/records/control-batch.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../proto/records/record-cursor.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import type { BoundsPlan } from '../cluster/swarm.ts';
import { connectClient, createCluster } from '../scenarios/setup.ts';
import { Violation, World } from '../world.ts';
import { contentOf, filesIn, storedBatches } from './log-files.ts';

export interface KeyValue {
  readonly key: string;
  /** Null deletes the key. */
  readonly value: string | null;
}

export interface SceneOptions {
  readonly world?: World;
  readonly settings?: Readonly<Record<string, string>>;
  readonly bounds?: BoundsPlan;
}

export type DamageScene = Awaited<ReturnType<typeof startDamageScene>>;

/** The scrubber makes a pass every ten `cleaner-check-ms`. */
export async function startDamageScene(
  topics: Readonly<Record<string, Record<string, string>>>,
  { world = new World(1), settings = {}, bounds }: SceneOptions = {},
) {
  const { cluster } = createCluster(
    ['controller', 'broker', 'broker', 'broker'],
    {
      settings: { 'cleaner-check-ms': '200', ...settings },
      bounds: { journalFileBytes: 16_384, ...bounds },
      coordinators: { partitions: 1, segmentBytes: 4_096 },
    },
    world,
  );
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 120_000);
  const brokers = cluster.brokers as readonly [SimNode, SimNode, SimNode];
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await run(connectClient(cluster));
  const assignment = [brokers.map(({ id }) => id)];
  for (const [name, config] of Object.entries(topics))
    await run(client.admin.createTopic({ name, assignment, config }));
  const producer = client.producer({ acks: 'all' });
  const written = new Map<string, KeyValue[]>(Object.keys(topics).map((name) => [name, []]));

  const idOf = (topic: string) => topicNamed(cluster.image, topic)?.topicId ?? '';
  const folder = (topic: string) => `/data/logs/${idOf(topic)}-0`;
  const replica = (node: SimNode, topic: string) => cluster.replica(node.id, idOf(topic), 0);
  const state = (topic: string) =>
    cluster.partitions().find((each) => each.topic.name === topic)?.state;

  /** Undefined if the replica's files hold exactly one valid batch for each of the leader's offsets. */
  const problemOf = (node: SimNode, topic: string): string | undefined => {
    const driver = replica(node, topic);
    if (driver === undefined || driver.isStopped || driver.log.integrity.isDamaged)
      return 'is out of service';
    const leader = replica(cluster.node(state(topic)?.leader ?? 0) ?? node, topic);
    if (driver.highWatermark !== leader?.logEndOffset) return 'is behind';
    const batches = storedBatches(node.disk, folder(topic));
    let next = offset(
      Math.min(batches[0]?.header.baseOffset ?? Infinity, driver.reader.logStartOffset),
    );
    for (const { baseOffset, lastOffset, leaderEpoch } of batches.map(({ header }) => header)) {
      if (baseOffset !== next) break;
      if (
        lastOffset >= driver.reader.logStartOffset &&
        leaderEpoch !== driver.reader.epochAt(lastOffset)
      )
        break;
      next = offset(lastOffset + 1);
    }
    const isInJournal = driver.log.capacity.unstoredBytes > 0 && driver.log.isInMemory(next);
    if (next !== driver.highWatermark && !isInJournal) return `lacks offset ${next}`;
    const files = filesIn(node.disk, folder(topic)).map((path) => contentOf(node.disk, path));
    const valid = Buffer.concat(batches.map(({ bytes }) => bytes));
    return valid.equals(Buffer.concat(files)) ? undefined : 'has invalid bytes';
  };

  return {
    world,
    time,
    cluster,
    client,
    brokers,
    run,
    folder,
    replica,
    state,
    written,
    batches: (node: SimNode, topic: string) => storedBatches(node.disk, folder(topic)),

    /** Writes the records as one batch. */
    async send(topic: string, ...records: KeyValue[]): Promise<void> {
      await run(Promise.all(records.map((record) => producer.send({ topic, ...record }))));
      written.get(topic)?.push(...records);
    },

    /** Writes to all topics at once, which makes the brokers use their flush journals. */
    async sendToAll(record: KeyValue): Promise<void> {
      await run(
        Promise.all([...written.keys()].map((topic) => producer.send({ topic, ...record }))),
      );
      for (const records of written.values()) records.push(record);
    },

    async transact(
      topic: string,
      outcome: 'commit' | 'abort',
      ...records: KeyValue[]
    ): Promise<void> {
      const abort = new Error('abort');
      const ended = client.producer().transaction(async (transaction) => {
        for (const record of records) await transaction.send({ topic, ...record });
        if (outcome === 'abort') throw abort;
      });
      await run(
        ended.catch((error: unknown) => (error === abort ? undefined : Promise.reject(error))),
      );
      if (outcome === 'commit') written.get(topic)?.push(...records);
    },

    /** Shuts the brokers down cleanly, so that nothing looks at their files until they are used. */
    async stopBrokers(): Promise<void> {
      await run(Promise.all(brokers.map((node) => node.running?.stop() ?? Promise.resolve())));
      for (const node of brokers) node.kill();
    },

    /** Waits until every replica is whole and in sync. */
    async expectRepaired(withinMs = 60_000): Promise<void> {
      const broken = () =>
        cluster.partitions().flatMap(({ topic: { name } }) =>
          brokers.flatMap((node) => {
            const problem = problemOf(node, name);
            return problem === undefined ? [] : [`${name} on node ${node.id} ${problem}`];
          }),
        );
      for (let waitedMs = 0; !cluster.isFullyReplicated || broken().length > 0; waitedMs += 250) {
        if (waitedMs > withinMs)
          throw new Violation(
            'repaired',
            `not within ${withinMs} virtual ms: ${broken().join(', ')}`,
          );
        await time.advance(250);
      }
    },

    /** Checks that a committed read of each replica gives what was written, or each key's last value. */
    async expectRecords(): Promise<void> {
      for (const [topic, records] of written) {
        const isCompacted = topics[topic]?.['cleanup.policy'] === 'compact';
        const view = (all: readonly KeyValue[]) =>
          (isCompacted ? lastValues(all) : all).map(describe);
        for (const node of brokers) {
          const driver = replica(node, topic);
          if (driver === undefined)
            throw new Violation('records', `node ${node.id} lacks ${topic}`);
          await time.runUntil(
            () => driver.reader.lastStableOffset === driver.highWatermark,
            30_000,
          );
          const [found, expected] = [view(await run(readCommitted(driver))), view(records)];
          if (found.join() === expected.join()) continue;
          const [extra, missing] = [difference(found, expected), difference(expected, found)];
          throw new Violation(
            'records',
            `${topic} on node ${node.id} has extra [${extra}] and lacks [${missing}]`,
          );
        }
      }
    },
  };
}

async function readCommitted({
  reader,
  highWatermark: below,
}: PartitionDriver): Promise<KeyValue[]> {
  const records: KeyValue[] = [];
  for (let at = reader.logStartOffset; at < below;) {
    const read = await reader.read({
      from: at,
      maxBytes: 1_000_000,
      upTo: below,
      isCommitted: true,
    });
    for (const bytes of read.buffers)
      for (const header of batchHeaders(bytes)) {
        if (isControl(header) || read.aborted?.find(header) !== undefined) continue;
        const cursor = openBatch(bytes, header);
        if (!(cursor instanceof RecordCursor)) throw new Violation('records', cursor.reason);
        while (cursor.next())
          if (cursor.offset >= at)
            records.push({ key: String(cursor.key()), value: cursor.value()?.toString() ?? null });
      }
    at = read.endOffset;
  }
  return records;
}

function lastValues(records: readonly KeyValue[]): KeyValue[] {
  const last = new Map(records.map((record) => [record.key, record]));
  return [...last.values()]
    .filter(({ value }) => value !== null)
    .sort((a, b) => (a.key < b.key ? -1 : 1));
}

function describe({ key, value }: KeyValue): string {
  return `${key}=${value?.trim() ?? null}`;
}

function difference(a: readonly string[], b: readonly string[]): string {
  return a.filter((each) => !b.includes(each)).join(', ');
}
