/** Consumer features against a real cluster: patterns, pausing, handler errors and commits. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import {
  type Client,
  type Consumer,
  type ConsumerEvent,
  connect,
  type ReadRecord,
} from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import type { InProcessCluster } from '../../../tools/testing/in-process-cluster.ts';

let cluster: InProcessCluster;
let hw: Client;

beforeAll(async () => {
  // Short retention for the expiry test. The other tests finish sooner or keep their members.
  cluster = await startDevCluster({ nodes: 3, settings: { 'offsets-retention-ms': '4000' } });
  hw = await connect({ brokers: cluster.brokers });
});

afterAll(async () => {
  await hw.close();
  await cluster.close();
});

async function createTopic(name: string, values: readonly string[], partitions = 1): Promise<void> {
  await hw.admin.createTopic({ name, partitions, replicationFactor: 3 });
  const producer = hw.producer();
  for (const value of values) await producer.send({ topic: name, key: value, value });
  await producer.close();
}

async function next(records: AsyncIterator<ReadRecord>, count: number): Promise<string[]> {
  const values: string[] = [];
  while (values.length < count) {
    const step: IteratorResult<ReadRecord, unknown> = await records.next();
    if (step.done === true) break;
    values.push(step.value.text());
  }
  return values;
}

function assignedPartitions({ assignment }: Consumer): number[] {
  return assignment.map(({ partition }) => partition).toSorted((a, b) => a - b);
}

async function committedOffset(group: string, topic: string): Promise<bigint | undefined> {
  const { partitions } = await hw.groups.describe(group);
  return partitions.find((entry) => entry.topic === topic)?.committedOffset;
}

describe('Consumer', () => {
  it('pauses, resumes and seeks a partition, and commits the resulting position', async () => {
    await createTopic('moved', ['0', '1', '2', '3']);
    await using consumer = hw.consumer({ group: 'movers', topics: ['moved'], from: 'earliest' });
    const records = consumer[Symbol.asyncIterator]();
    expect(await next(records, 2)).toEqual(['0', '1']);
    consumer.pause([{ topic: 'moved', partition: 0 }]);
    const held = next(records, 1);
    await hw.producer().send({ topic: 'moved', value: '4' });
    consumer.resume();
    expect(await held).toEqual(['2']);
    consumer.seek({ topic: 'moved', partition: 0, offset: 1n });
    expect(await next(records, 4)).toEqual(['1', '2', '3', '4']);
    await consumer.commit();
    expect(await committedOffset('movers', 'moved')).toBe(4n);
    expect(() => consumer.seek({ topic: 'moved', partition: 7, offset: 0n })).toThrow(
      /moved\/7 is not assigned/,
    );
  });

  it('subscribes by pattern to both existing and newly created topics', async () => {
    await createTopic('shop-a', ['a']);
    const pattern = { group: 'watchers', topicPattern: 'shop-.*', from: 'earliest' } as const;
    await using consumer = hw.consumer(pattern);
    const records = consumer[Symbol.asyncIterator]();
    expect(await next(records, 1)).toEqual(['a']);
    await createTopic('workshop-c', ['not this one']);
    await createTopic('shop-b', ['b']);
    expect(await next(records, 1)).toEqual(['b']);
  });

  it('dead-letters a record with its error after the last retry, then commits it', async () => {
    await createTopic('jobs', ['good', 'bad', 'last']);
    await createTopic('jobs.failed', []);
    const events: ConsumerEvent[] = [];
    const attempts = new Map<string, number>();
    const onEvent = (event: ConsumerEvent): void => void events.push(event);
    const consumer = hw.consumer({ group: 'workers', topics: ['jobs'], from: 'earliest', onEvent });
    const running = consumer.run(
      (record) => {
        attempts.set(record.text(), (attempts.get(record.text()) ?? 0) + 1);
        if (record.text() === 'bad') throw new Error('cannot be done');
        if (record.text() === 'last') setImmediate(() => void consumer.close());
      },
      { retry: { retries: 2, initialDelayMs: 1 }, deadLetter: { topic: 'jobs.failed' } },
    );
    await running;
    expect(Object.fromEntries(attempts)).toEqual({ good: 1, bad: 3, last: 1 });
    expect(await committedOffset('workers', 'jobs')).toBe(3n);
    expect(events).toContainEqual(expect.objectContaining({ kind: 'dead-letter', offset: 1n }));
    const reader = hw.reader({ topic: 'jobs.failed', from: 'earliest', follow: false });
    for await (const copy of reader) {
      expect([String(copy.key), copy.text()]).toEqual(['bad', 'bad']);
      expect(String(copy.header('highwater.dead-letter.error'))).toBe('Error: cannot be done');
      expect(String(copy.header('highwater.dead-letter.offset'))).toBe('1');
    }
  });

  it('rejects run() and redelivers the failed record when there is no dead-letter topic', async () => {
    await createTopic('strict', ['good', 'bad']);
    await using consumer = hw.consumer({ group: 'strict', topics: ['strict'], from: 'earliest' });
    const seen: string[] = [];
    const failing = consumer.run((record) => {
      seen.push(record.text());
      if (record.text() === 'bad') throw new Error('cannot be done');
    });
    await expect(failing).rejects.toThrow('cannot be done');
    expect(seen).toEqual(['good', 'bad']);
    expect(await committedOffset('strict', 'strict')).toBe(1n);
    expect(await next(consumer[Symbol.asyncIterator](), 1)).toEqual(['bad']);
  });

  it('does not auto-commit the record that is still being handled', async () => {
    await createTopic('auto', ['0', '1', '2']);
    const options = { group: 'auto', topics: ['auto'], from: 'earliest' } as const;
    const first = hw.consumer({ ...options, autoCommit: true, autoCommitIntervalMs: 20 });
    for await (const record of first) {
      if (record.offset < 2n) continue;
      await expect.poll(() => committedOffset('auto', 'auto')).toBe(2n);
      break;
    }
    await first.close();
    await using second = hw.consumer(options);
    expect(await next(second[Symbol.asyncIterator](), 1)).toEqual(['2']);
  });

  it('reports a slow handler and keeps its partitions past the session timeout', async () => {
    await createTopic('slow', ['long', 'short']);
    const events: string[] = [];
    let reported: () => void = () => undefined;
    const onEvent = ({ kind }: ConsumerEvent): void => {
      events.push(kind);
      if (kind === 'slow-handler') reported();
    };
    await using consumer = hw.consumer({
      ...{ group: 'slow', topics: ['slow'], from: 'earliest' },
      ...{ sessionTimeoutMs: 1_000, slowHandlerMs: 1_500, onEvent },
    });
    for await (const record of consumer) {
      if (record.text() === 'long') await new Promise<void>((resolve) => (reported = resolve));
      await consumer.commit(record);
      if (record.text() === 'short') break;
    }
    expect(events).toEqual(['assigned', 'slow-handler']);
  });

  it('gives a restarted static member its previous partitions without a rebalance', async () => {
    await createTopic('shared', [], 6);
    const moved: ConsumerEvent[] = [];
    const options = { group: 'static', topics: ['shared'], from: 'earliest' } as const;
    await using other = hw.consumer({
      ...options,
      instanceId: 'b',
      onEvent: (event) => void moved.push(event),
    });
    void other.run(() => undefined);
    const client = await connect({ brokers: cluster.brokers });
    const consumer = client.consumer({ ...options, instanceId: 'a', sessionTimeoutMs: 600_000 });
    const replaced = expect(consumer.run(() => undefined)).rejects.toThrow(
      'replaced by another process',
    );
    await expect.poll(() => [consumer.assignment.length, other.assignment.length]).toEqual([3, 3]);
    const before = assignedPartitions(consumer);
    moved.length = 0;
    // Simulate a restart: the previous instance never leaves the group.
    await using restarted = hw.consumer({ ...options, instanceId: 'a' });
    void restarted.run(() => undefined);
    await expect.poll(() => assignedPartitions(restarted)).toEqual(before);
    expect(moved).toEqual([]);
    await replaced;
    await client.close();
  });

  it('expires an empty group after the offsets retention, but keeps a group with members', async () => {
    await createTopic('kept', ['x']);
    await using stays = hw.consumer({ group: 'stays', topics: ['kept'], from: 'earliest' });
    await using leaves = hw.consumer({ group: 'leaves', topics: ['kept'], from: 'earliest' });
    for (const consumer of [stays, leaves]) {
      for await (const record of consumer) {
        await consumer.commit(record);
        break;
      }
    }
    await leaves.close();
    const names = async () => (await hw.groups.list()).map(({ group }) => group);
    expect(await names()).toContain('leaves');
    await expect.poll(names, { timeout: 20_000 }).not.toContain('leaves');
    expect(await committedOffset('stays', 'kept')).toBeDefined();
  });
});
