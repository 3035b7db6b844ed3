/** Writes a cluster's data once, and then damages one fresh copy of it for each seed. */
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Client } from '../../../client/index.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import type { ProcessNode } from '../../../tools/testing/process-node.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import {
  type DamageKind,
  damageRandomFile,
  type FileDamage,
  findRefusal,
} from '../../support/file-damage.ts';
import { oneOf } from '../fuzz/random.ts';
import type { DamageCluster } from './damage-cluster.ts';

/**
 * - `repaired`: the node logged the damage, and again serves every record.
 * - `refused`: the node exited with an error that names the file and the guide to the fix.
 * - `reported`: as `repaired`, but a partition without a second copy refuses to serve what is left.
 */
type Outcome = 'no effect' | 'repaired' | 'refused' | 'reported' | 'FAILED';

export interface TrialResult extends FileDamage {
  /** How the cluster ended before the damage. */
  readonly ending: 'stopped' | 'crashed';
  readonly outcome: Outcome;
  /** What the node logged about the damage, or why the trial failed. */
  readonly evidence: string;
}

/** The values of each topic in sorted order. Of a compacted topic, the latest of each key. */
type Contents = Record<string, string[]>;

const replicated = ['orders', 'keys', 'late'];
const olderCopies = ['young', 'restarted', 'recent'];
const timeoutMs = 45_000;
const damageEvents =
  /"event":"(log-damaged|log-lost|log-metadata-lost|log-tail-truncated|metadata-rows-damaged|quorum-damaged|directory-formatted|voter-storage-lost)"/g;

/** Leaves copies of the cluster from several moments, and returns what its topics hold at the end. */
export async function prepareData(cluster: DamageCluster): Promise<Contents> {
  await cluster.start(1, 2, 3, 4);
  await cluster.ready();
  await using client = await cluster.connect();
  const create = (name: string, assignment: number[][], config = {}) =>
    client.admin.createTopic({ name, assignment, config: { 'segment.bytes': 4_096, ...config } });
  // With this many busy logs, the flush journal is used.
  await create(
    'orders',
    Array.from({ length: 6 }, () => [1, 2]),
  );
  await create('keys', [[1, 2]], { 'cleanup.policy': 'compact' });
  await create('alone', [[1]]);
  await write(client, ['orders', 'keys', 'alone'], 'first');
  await writeAborted(client);
  await cluster.stop(1);
  cluster.save('young');
  await cluster.start(1);
  await cluster.ready();
  cluster.save('restarted');
  await create('late', [[1, 2]]);
  await write(client, replicated, 'second');
  cluster.save('recent');
  await write(client, replicated, 'third');
  const contents: Contents = {};
  for (const topic of [...replicated, 'alone']) contents[topic] = await read(client, topic);
  cluster.save('crashed');
  // Node 1 stops last, so that it can be elected without node 2.
  for (const id of [2, 1, 3, 4]) await cluster.stop(id);
  cluster.save('stopped');
  return contents;
}

async function write(client: Client, topics: readonly string[], label: string): Promise<void> {
  await using producer = client.producer({ acks: 'all' });
  for (let round = 0; round < 12; round++) {
    const records = topics.flatMap((topic) =>
      Array.from({ length: 6 }, (_, at) => ({
        topic,
        partition: topic === 'orders' ? at : 0,
        key: `${(round + at) % 9}`,
        value: `${label} ${round} ${at} `.padEnd(topic === 'orders' ? 400 : 70, '.'),
      })),
    );
    await Promise.all(records.map((record) => producer.send(record)));
  }
}

async function writeAborted(client: Client): Promise<void> {
  await using producer = client.producer({ transactionalId: 'aborter' });
  const abort = new Error('abort');
  await producer
    .transaction(async (tx) => {
      for (const topic of ['orders', 'alone'])
        await tx.send({ topic, partition: 0, value: 'aborted' });
      throw abort;
    })
    .catch((caught: unknown) => {
      if (caught !== abort) throw caught;
    });
}

async function read(client: Client, topic: string): Promise<string[]> {
  const values = new Map<unknown, string>();
  const signal = AbortSignal.timeout(5_000);
  for await (const record of client.reader({ topic, follow: false, signal }))
    values.set(topic === 'keys' ? String(record.key) : values.size, record.text() ?? '');
  signal.throwIfAborted();
  return [...values.values()].sort();
}

export async function runTrial(
  cluster: DamageCluster,
  contents: Contents,
  {
    seed,
    ...choice
  }: { readonly seed: number; readonly kinds?: readonly DamageKind[]; readonly prefix?: string },
): Promise<TrialResult> {
  const random = new SeededRandom(seed);
  const ending = oneOf(random, ['stopped', 'crashed'] as const);
  cluster.restore(ending);
  const copies = olderCopies.map((name) => join(cluster.root, name, 'node-1'));
  const damage = damageRandomFile({ data: cluster.dataOf(1), olderCopies: copies, random }, choice);
  try {
    return { ...damage, ending, ...(await judge(cluster, contents, damage)) };
  } catch (caught) {
    return { ...damage, ending, outcome: 'FAILED', evidence: String(caught) };
  } finally {
    await cluster.killAll();
  }
}

async function judge(
  cluster: DamageCluster,
  contents: Contents,
  damage: FileDamage,
): Promise<Pick<TrialResult, 'outcome' | 'evidence'>> {
  const victim = cluster.startVictim();
  await cluster.start(3, 4);
  // The damaged node gets the chance to be elected before the one with the intact copy returns.
  const log = () => Promise.resolve(victim.log.join(''));
  await until(
    log,
    (text) => !victim.isRunning || text.includes('"lease-held"'),
    'a lease',
    timeoutMs,
  );
  if (!victim.isRunning) return judgeRefusal(victim, damage);
  await cluster.start(2);
  await using client = await cluster.connect();
  for (const topic of replicated) await expectServedByVictim(client, topic, contents);
  const alone = await readAlone(client);
  if (alone !== undefined) expectContents('alone', alone, contents);
  await victim.ready(timeoutMs);
  if (victim.crashes.length > 0) throw new Error(victim.crashes.join());
  const events = new Set(Array.from((await log()).matchAll(damageEvents), ([, event]) => event));
  const outcome = events.size > 0 ? 'repaired' : 'no effect';
  return { outcome: alone === undefined ? 'reported' : outcome, evidence: [...events].join(', ') };
}

async function judgeRefusal(victim: ProcessNode, { file }: FileDamage) {
  const code = await victim.ended;
  const evidence = findRefusal(victim.log.join(''), victim.data, file);
  if (code === 1 && evidence !== undefined) return { outcome: 'refused', evidence } as const;
  throw new Error(`exited without naming the file and the fix: ${victim.crashes.join()}`);
}

/** Reads a topic while node 1 leads all of it. A read may fail or cause a repair, but never be wrong. */
async function expectServedByVictim(
  client: Client,
  topic: string,
  contents: Contents,
): Promise<void> {
  const isLedByVictim = async (): Promise<boolean> => {
    const { partitions } = await client.admin.describeTopic(topic);
    if (partitions.some(({ isr }) => isr.length < 2)) return false;
    const others = partitions.filter(({ leader }) => leader !== 1);
    await Promise.all(
      others.map(({ partition }) => client.admin.electLeader({ topic, partition }, { leader: 1 })),
    );
    return others.length === 0;
  };
  const { values } = await until(
    async () => {
      const found = (await isLedByVictim()) ? await read(client, topic) : undefined;
      const isRight = found === undefined || isDeepStrictEqual(found, contents[topic]);
      return { values: isRight && !(await isLedByVictim()) ? undefined : found };
    },
    (result) => result.values !== undefined,
    `node 1 to serve topic ${topic}, with both replicas in sync`,
    timeoutMs,
  );
  expectContents(topic, values ?? [], contents);
}

/** Reads the topic that has no other copy. Returns undefined if it has no leader or cannot be read. */
async function readAlone(client: Client): Promise<string[] | undefined> {
  const { partitions } = await client.admin.describeTopic('alone');
  if (partitions[0]?.leader === undefined) return undefined;
  return read(client, 'alone').catch(() => undefined);
}

function expectContents(topic: string, found: readonly string[], contents: Contents): void {
  if (isDeepStrictEqual(found, contents[topic])) return;
  throw new Error(
    `topic ${topic} has ${found.length} records that differ from the ${contents[topic]?.length} written`,
  );
}
