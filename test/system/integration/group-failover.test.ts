/**
 * Runs a consumer group through member crashes, hangs, joins and leaves and a coordinator failover.
 * Every record must be handled, in order per key, and committed offsets must never decrease.
 *
 * Members are separate processes that timestamp each record with the machine's monotonic clock. The
 * test also prints how long each rebalance took.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { afterEach, expect, test } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { bundleProgram } from '../../support/bundle-program.ts';
import { ProcessCluster } from '../../support/process-cluster.ts';

const program = await bundleProgram(fileURLToPath(new URL('./group-member.ts', import.meta.url)));
const partitions = 12;
const keys = 48;
const maxBacklog = 400;

interface HandledRecord {
  readonly at: bigint;
  readonly memberId: string;
  readonly partition: number;
  readonly offset: bigint;
  readonly key: string;
  readonly value: number;
}

class Members {
  readonly handled: HandledRecord[] = [];
  readonly running = new Map<string, ChildProcess>();
  readonly #joining = new Map<string, () => void>();
  readonly #brokers: readonly string[];

  constructor(brokers: readonly string[]) {
    this.#brokers = brokers;
  }

  /** Spawns a member and resolves when it is about to join. */
  start(name: string): Promise<void> {
    const args = [program, this.#brokers.join(','), 'billing', 'orders', name];
    const child = spawn(process.execPath, args, {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    this.running.set(name, child);
    createInterface({ input: child.stdout }).on('line', (line) => this.#read(line));
    return new Promise((resolve) => this.#joining.set(name, resolve));
  }

  async end(name: string, signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    const child = this.running.get(name);
    if (child === undefined) throw new Error(`no member ${name}`);
    this.running.delete(name);
    const ended = new Promise((resolve) => child.once('exit', resolve));
    child.kill(signal);
    await ended;
  }

  /** Pauses or resumes a member's process. */
  signal(name: string, signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.running.get(name)?.kill(signal);
  }

  #read(line: string): void {
    const [at = '0', memberId = '', event, partition, offset = '0', key = '', value] =
      line.split(' ');
    if (event === 'joining') this.#joining.get(memberId)?.();
    if (event !== 'handled') return;
    this.handled.push({
      at: BigInt(at),
      memberId,
      partition: Number(partition),
      offset: BigInt(offset),
      key,
      value: Number(value),
    });
  }
}

let cluster: ProcessCluster | undefined;
let client: Client | undefined;
let members: Members | undefined;

afterEach(async () => {
  for (const child of members?.running.values() ?? []) child.kill('SIGKILL');
  await client?.close();
  await cluster?.stop();
});

test('a consumer group skips no record and keeps key order through member and coordinator failures', async () => {
  cluster = await ProcessCluster.start({ nodes: 3 });
  client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions, replicationFactor: 3 });
  const all = new Members(cluster.brokers);
  members = all;
  const workload = new KeyedProducer(client, all.handled);
  const monitor = new CommitMonitor(client);
  const producing = workload.run();
  const observing = monitor.run();
  const settled: Record<string, number> = {};
  const hung: Record<string, number> = {};

  await Promise.all(['a', 'b', 'c', 'd'].map((name) => all.start(name)));
  settled['four join'] = await waitForStableGroup(client, 4);
  const { handled } = members;
  await until(handled, () => handled.length > 500);
  await members.end('a', 'SIGKILL');
  settled['a crash'] = await waitForStableGroup(client, 3);
  await members.start('e');
  settled['a join'] = await waitForStableGroup(client, 4);
  await members.end('b', 'SIGTERM');
  settled['a leave'] = await waitForStableGroup(client, 3);
  const coordinator = await findCoordinator(cluster);
  await cluster.node(coordinator).kill('SIGKILL');
  settled['the coordinator killed'] = await waitForStableGroup(client, 3);
  await members.start('f');
  settled['a join while that node is down'] = await waitForStableGroup(client, 4);
  cluster.node(coordinator).start();
  await cluster.node(coordinator).ready();
  await members.end('c', 'SIGKILL');
  settled['another crash'] = await waitForStableGroup(client, 3);
  members.signal('d', 'SIGSTOP');
  hung['a hang, the session of 4 s included'] = await waitForStableGroup(client, 2);
  members.signal('d', 'SIGCONT');
  settled['the hung member resumes'] = await waitForStableGroup(client, 3);

  workload.stop();
  await producing;
  const sent = workload.acknowledged;
  const wanted = sent.reduce((sum, values) => sum + values, 0);
  const distinct = () => new Set(handled.map(({ key, value }) => `${key}/${value}`)).size;
  await until(handled, () => distinct() >= wanted);
  monitor.stop();
  await observing;
  const repeated = handled.length - wanted;
  console.log(
    JSON.stringify({
      sent: wanted,
      repeated,
      watched: monitor.seen,
      maxSettledMs: Math.max(...Object.values(settled)),
      settledMs: { ...settled, ...hung },
    }),
  );
  expectNothingSkipped(handled, sent);
  expect(monitor.regressions).toEqual([]);
});

/** Sends the sequence 0, 1, 2, … to every key. */
class KeyedProducer {
  readonly acknowledged: number[] = Array.from({ length: keys }, () => 0);
  readonly #client: Client;
  readonly #handled: readonly HandledRecord[];
  #isStopped = false;

  constructor(client: Client, handled: readonly HandledRecord[]) {
    this.#client = client;
    this.#handled = handled;
  }

  stop(): void {
    this.#isStopped = true;
  }

  async run(): Promise<void> {
    const producer = this.#client.producer({ acks: 'all' });
    for (let round = 0; !this.#isStopped; round++) {
      const sends = this.acknowledged.map((_, key) =>
        producer.send({ topic: 'orders', key: `k${key}`, value: String(round) }),
      );
      await Promise.all(sends);
      for (let key = 0; key < keys; key++) this.acknowledged[key] = round + 1;
      // Limit the backlog: members commit every record, which is slow on a busy machine.
      do await new Promise((resolve) => setTimeout(resolve, 100));
      while ((round + 1) * keys - this.#handled.length > maxBacklog && !this.#isStopped);
    }
    await producer.close();
  }
}

/** Polls the committed offsets and records any decrease. */
class CommitMonitor {
  readonly regressions: string[] = [];
  seen = 0;
  readonly #client: Client;
  readonly #highest = new Map<number, bigint>();
  #isStopped = false;

  constructor(client: Client) {
    this.#client = client;
  }

  stop(): void {
    this.#isStopped = true;
  }

  async run(): Promise<void> {
    while (!this.#isStopped) {
      const group = await this.#client.groups.describe('billing').catch(() => undefined);
      for (const { partition, committedOffset: committed } of group?.partitions ?? []) {
        const before = this.#highest.get(partition) ?? -1n;
        const present = committed ?? -1n;
        if (present < before) this.regressions.push(`${partition}: ${before} to ${present}`);
        this.#highest.set(partition, present > before ? present : before);
        this.seen++;
      }
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }
}

/** Waits until `count` members own all partitions, and returns the elapsed milliseconds. */
async function waitForStableGroup(client: Client, count: number): Promise<number> {
  const from = Date.now();
  for (;;) {
    const group = await client.groups.describe('billing').catch(() => undefined);
    const held = new Set(group?.members.flatMap((member) => member.owned));
    const isStable = group?.state === 'stable' && group.members.length === count;
    if (isStable && held.size === partitions) return Date.now() - from;
    if (Date.now() - from > 30_000)
      throw new Error(`not settled: ${JSON.stringify(group?.members)} ${group?.state}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

async function findCoordinator(cluster: ProcessCluster): Promise<number> {
  const channel = new GrpcConnector({ clock: nodeClock }).connect(cluster.node(1).grpc, 'test');
  try {
    const request = { group: 'billing' };
    return (await channel.unary(groupService.findCoordinator, request, { timeoutMs: 5_000 }))
      .nodeId;
  } finally {
    await channel.close();
  }
}

/** Waits for `predicate`. Fails only after a minute without progress, to tolerate slow machines. */
async function until(handled: readonly HandledRecord[], predicate: () => boolean): Promise<void> {
  let seen = handled.length;
  let sinceMs = Date.now();
  while (!predicate()) {
    if (handled.length > seen) sinceMs = Date.now();
    seen = handled.length;
    if (Date.now() - sinceMs > 60_000) throw new Error(`stuck for a minute at ${seen} handled`);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

/** Asserts that each value was first handled after all earlier values of its key. */
function expectNothingSkipped(handled: readonly HandledRecord[], sent: readonly number[]): void {
  const next = new Map<string, number>();
  const violations: string[] = [];
  for (const { key, value, memberId, partition, offset } of handled.toSorted((a, b) =>
    a.at < b.at ? -1 : 1,
  )) {
    const expected = next.get(key) ?? 0;
    if (value > expected)
      violations.push(
        `${memberId} handled ${key} ${value} (${partition}@${offset}) before ${expected}`,
      );
    if (value === expected) next.set(key, value + 1);
  }
  expect(violations).toEqual([]);
  sent.forEach((count, key) => expect(next.get(`k${key}`) ?? 0).toBeGreaterThanOrEqual(count));
}
