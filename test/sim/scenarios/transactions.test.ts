import { describe, expect, it } from 'vitest';
import { encodeTransactionRecord } from '../../../broker/coordinator/transaction/record-codec.ts';
import type { TransformHandler } from '../../../client/consumer/transform.ts';
import type { Producer } from '../../../client/producer/producer.ts';
import type { SendBatchOptions } from '../../../client/producer/producer-options.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { groupsTopic, transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { batchHeaders } from '../../../proto/records/batch-header.ts';
import { nextRecord } from '../../client/support/records.ts';
import { rejection } from '../../client/support/rejection.ts';
import { ScriptedProducer } from './scripted-producer.ts';
import { createScraper } from './setup.ts';
import {
  placementOf,
  startTransactionCluster,
  type TransactionCluster,
} from './transaction-cluster.ts';

const spread = (...values: string[]) =>
  values.map((value, index) => ({ topic: 'out', partition: index % 3, value }));

/** Writes in a transaction and leaves it open. The returned function writes `more` and commits. */
async function leaveOpen({ time }: TransactionCluster, producer: Producer, ...values: string[]) {
  let proceed: ((more: string[]) => void) | undefined;
  const ended = producer.transaction(async (tx) => {
    await tx.sendBatch(spread(...values));
    await tx.sendBatch(spread(...(await new Promise<string[]>((resolve) => (proceed = resolve)))));
  });
  await time.runUntil(() => proceed !== undefined, 30_000);
  return (...more: string[]) => {
    proceed?.(more);
    return ended;
  };
}

describe('producer.transaction', () => {
  it('publishes a commit, and nothing of a transaction that throws or has a failed send', {
    tags: 'slow',
  }, async () => {
    const { client, run, output } = await startTransactionCluster();
    const producer = client.producer();
    const leaked = await run(
      producer.transaction((tx) => {
        void tx.sendBatch(spread('a', 'b', 'c'));
        return tx;
      }),
    );
    const thrown = producer.transaction(async (tx) => {
      await tx.sendBatch(spread('x', 'x'));
      await producer.send({ topic: 'out', partition: 0, value: 'plain' });
      void tx.sendBatch(spread('x', 'x', 'x'));
      throw new Error('no funds');
    });
    await expect(run(thrown)).rejects.toThrow('no funds');
    const swallowed = producer.transaction(async (tx) => {
      await tx.sendBatch(spread('y'));
      await tx.send({ topic: 'out', value: Buffer.alloc(2 ** 21) }).catch(() => undefined);
    });
    expect(await run(rejection(swallowed))).toMatchObject({ code: 'RECORD_TOO_LARGE' });
    expect(await rejection(leaked.send({ topic: 'out' }))).toMatchObject({
      code: 'INVALID_TRANSACTION_STATE',
    });
    await run(producer.sendBatch(spread('d', 'e'), { atomic: true }));
    await run(
      rejection(producer.sendBatch([...spread('z'), { topic: 'missing' }], { atomic: true })),
    );
    expect(await output()).toEqual(['a', 'b', 'c', 'd', 'e', 'plain']);
  });

  it('lets no atomic batch escape its abort', async () => {
    const { client, run, output } = await startTransactionCluster();
    const options: SendBatchOptions = { atomic: true };
    const aborted = client.producer().transaction(async (tx) => {
      await tx.sendBatch(spread('a', 'b'), options);
      throw new Error('no funds');
    });
    const error = await run(aborted.catch((caught: unknown) => caught));
    expect(await output()).toEqual([]);
    expect(error).toMatchObject({ code: 'INVALID_REQUEST' });
  });

  it("makes its session's readers wait for it only once it commits", { tags: 'slow' }, async () => {
    const scenario = await startTransactionCluster();
    const { client, run } = scenario;
    const read = async () => {
      const values: string[] = [];
      for await (const { value } of client.reader({ topic: 'out', follow: false }))
        values.push(String(value));
      return values;
    };
    // Holds the last stable offset below the commit until it times out.
    await leaveOpen(scenario, client.producer({ transactionTimeoutMs: 4_000 }), 'abandoned');
    const readInside = client.producer({ transactionTimeoutMs: 2_000 }).transaction(async (tx) => {
      await tx.sendBatch(spread('a'));
      return read();
    });
    expect(await run(readInside)).toEqual([]);
    expect(await run(read())).toEqual(['a']);
  });

  it("begins during its predecessor's markers without a retry (KAFKA-18575)", async () => {
    const { client, run, output } = await startTransactionCluster();
    const producer = client.producer();
    const write = (value: string) =>
      producer.transaction((tx) => tx.sendBatch(spread(value, value, value)));
    await run(write('a'));
    const { sendRetries } = client.stats();
    await run(Promise.all([write('b'), write('c'), producer.close()]));
    expect((await output()).join('')).toBe('aaabbbccc');
    expect(client.stats().sendRetries).toBe(sendRetries);
  });

  it('is aborted by its timeout or an operator, and fenced by a successor', {
    tags: 'slow',
  }, async () => {
    const scenario = await startTransactionCluster();
    const { client, run, time, output, world, leaderOf } = scenario;
    const producer = client.producer({ transactionalId: 'p', transactionTimeoutMs: 1_000 });
    const aborted = { code: 'TRANSACTION_ABORTED', outcome: 'not-written' };
    expect(await run(client.transactions.list())).toEqual([]);

    let commit = await leaveOpen(scenario, producer, 'late');
    await time.advance(1_500);
    expect(await run(rejection(commit('later')))).toMatchObject(aborted);
    expect(
      await createScraper(world)(leaderOf(transactionsTopic, 'p'), 'transaction_timeouts_total'),
    ).toBe(1);

    commit = await leaveOpen(scenario, producer, 'unwanted');
    expect(await run(client.transactions.describe('p'))).toMatchObject({
      state: 'open',
      partitions: [{ topic: 'out', partition: 0 }],
    });
    await run(client.transactions.abort('p'));
    expect(await run(rejection(commit()))).toMatchObject(aborted);

    commit = await leaveOpen(scenario, producer, 'zombie');
    await run(
      client
        .producer({ transactionalId: 'p' })
        .transaction((tx) => tx.sendBatch(spread('successor'))),
    );
    expect(await run(rejection(commit('zombie')))).toMatchObject({
      code: 'PRODUCER_FENCED',
      outcome: 'not-written',
    });
    expect(await run(rejection(producer.transaction(() => undefined)))).toMatchObject({
      code: 'PRODUCER_FENCED',
    });
    expect(await output()).toEqual(['successor']);
    expect(await run(client.transactions.list())).toMatchObject([
      { transactionalId: 'p', state: 'committed' },
    ]);
  });

  it('reports an unanswered commit as unknown, and survives the loss of its coordinator', {
    tags: 'slow',
  }, async () => {
    const scenario = await startTransactionCluster();
    const { client, cluster, run, time, output, leaderOf } = scenario;
    const producer = client.producer({ transactionalId: 'p', deliveryTimeoutMs: 5_000 });
    let commit = await leaveOpen(scenario, producer, 'a', 'b', 'c');
    const followers = cluster.brokers.filter((node) => node !== leaderOf(transactionsTopic, 'p'));
    for (const node of followers) node.pause();
    expect(await run(rejection(commit()))).toMatchObject({
      code: 'OUTCOME_UNKNOWN',
      outcome: 'maybe-written',
    });
    for (const node of followers) node.resume();
    await time.advance(3_000);

    commit = await leaveOpen(scenario, producer, 'd', 'e');
    leaderOf(transactionsTopic, 'p').kill();
    await run(commit('f'));
    expect((await output()).join('')).toBe('abcdef');
  });

  it('continues after its idle ID has expired', async () => {
    const settings = { 'transactional-id-retention-ms': '1000' };
    const { client, run, time, output } = await startTransactionCluster({ settings });
    const producer = client.producer({ transactionalId: 'p' });
    const write = (value: string) => producer.transaction((tx) => tx.sendBatch(spread(value)));
    await run(write('a'));
    await time.advance(3_000);
    expect(await run(rejection(write('b')))).toMatchObject({ code: 'UNKNOWN_TRANSACTIONAL_ID' });
    await run(write('c'));
    expect(await output()).toEqual(['a', 'c']);
  });

  it('can commit or time out while every disk is full, but not begin', {
    tags: 'slow',
  }, async () => {
    const reserveBytes = 8 * 2 ** 20;
    const scenario = await startTransactionCluster({ bounds: { reserveBytes } });
    const { client, cluster, run, time, output } = scenario;
    await leaveOpen(scenario, client.producer({ transactionTimeoutMs: 5_000 }), 'abandoned');
    const commit = await leaveOpen(scenario, client.producer(), 'kept');
    for (const { disk } of cluster.brokers)
      disk.capacityBytes = disk.usedBytes + 0.9 * reserveBytes;
    await time.advance(3_000);
    await run(commit());
    const refused = client.producer({ deliveryTimeoutMs: 3_000 }).transaction(() => undefined);
    expect(await run(rejection(refused))).toMatchObject({ code: 'DISK_FULL' });
    expect(await output()).toEqual(['kept']);
  });

  it('finishes although one of its topics was deleted', async () => {
    const { client, run, output } = await startTransactionCluster();
    const producer = client.producer();
    await run(
      producer.transaction(async (tx) => {
        await tx.sendBatch([{ topic: 'in' }, ...spread('a')]);
        await client.admin.deleteTopic('in');
      }),
    );
    await run(producer.transaction((tx) => tx.sendBatch(spread('b'))));
    expect(await output()).toEqual(['a', 'b']);
  });
});

describe('offsets in a transaction', () => {
  const options = { group: 'g', topics: ['in'], from: 'earliest' } as const;

  it('take effect only with the commit', { tags: 'slow' }, async () => {
    const { client, run, time } = await startTransactionCluster();
    const [producer, consumer] = [client.producer(), client.consumer(options)];
    await run(producer.send({ topic: 'in', partition: 0 }));
    const record = await run(nextRecord(consumer[Symbol.asyncIterator]()));
    const committed = async () => {
      await time.advance(100);
      return (
        (await run(client.groups.describe('g'))).partitions.find(({ partition }) => partition === 0)
          ?.committedOffset ?? 0n
      );
    };
    await run(
      rejection(
        producer.transaction((tx) => {
          tx.commitOffset(consumer, record);
          void tx.send({ topic: 'missing' });
        }),
      ),
    );
    expect(await committed()).toBe(0n);
    await run(producer.transaction((tx) => tx.commitOffset(consumer, record)));
    expect(await committed()).toBe(1n);
  });

  it('do not keep the group from starting on other partitions while they are pending', {
    tags: 'slow',
  }, async () => {
    const { client, run, time } = await startTransactionCluster();
    const [producer, consumer] = [client.producer(), client.consumer(options)];
    await run(producer.send({ topic: 'in', partition: 0 }));
    const record = await run(nextRecord(consumer[Symbol.asyncIterator]()));
    void producer.transaction((tx) => {
      tx.commitOffset(consumer, record);
      tx.stage({ send: () => new Promise(() => undefined), onCommitted: () => undefined });
    });
    await time.advance(2_000);
    const newcomer = client.consumer({ group: 'g', topics: ['out'], from: 'latest' });
    await time.advance(2_000);
    expect(newcomer.assignment).toHaveLength(3);
  });

  it('abort their transaction if the consumer has lost the partition', async () => {
    const { client, run, output } = await startTransactionCluster();
    const [producer, consumer] = [client.producer(), client.consumer(options)];
    await run(producer.send({ topic: 'in', partition: 0 }));
    const record = await run(nextRecord(consumer[Symbol.asyncIterator]()));
    const zombie = producer.transaction(async (tx) => {
      tx.commitOffset(consumer, record);
      await tx.sendBatch(spread('zombie'));
      await consumer.close();
    });
    expect(await run(rejection(zombie))).toMatchObject({ outcome: 'not-written' });
    expect(await output()).toEqual([]);
  });

  it('let transform copy each record once through a handler error, a rebalance and a failover', {
    tags: 'slow',
  }, async () => {
    const { client, run, time, output, leaderOf } = await startTransactionCluster();
    const values = Array.from({ length: 60 }, (_, index) => String(index)).sort();
    await run(
      client.producer().sendBatch(spread(...values).map((record) => ({ ...record, topic: 'in' }))),
    );
    let calls = 0;
    const copy: TransformHandler = async ({ value }, tx) => {
      await tx.send({ topic: 'out', key: value, value });
      if (++calls === 7) throw new Error('bug');
      if (calls === 30) leaderOf(groupsTopic, 'g').kill();
    };
    const first = client.consumer(options);
    await expect(run(first.transform(copy, { maxRecords: 5 }))).rejects.toThrow('bug');
    const consumers = [first, client.consumer(options)];
    const runs = consumers.map((consumer) => consumer.transform(copy, { maxRecords: 5 }));
    await time.advance(8_000);
    await run(Promise.all([...runs, ...consumers.map((consumer) => consumer.close())]));
    expect(await output()).toEqual(values);
  });
});

describe('a hanging transaction', () => {
  it('is aborted by its leader with an event, while a slow one is left alone', {
    tags: 'slow',
  }, async () => {
    const scenario = await startTransactionCluster();
    const { client, cluster, run, time, output, leaderOf } = scenario;
    const commit = await leaveOpen(scenario, client.producer(), 'slow');
    const ids = ['a', 'b', 'c', 'd', 'e', 'f'];
    const id = ids.find((each) => leaderOf(transactionsTopic, each) !== leaderOf('out', 0)) ?? '';
    const orphan = new ScriptedProducer(cluster, id, 2);
    expect([await run(orphan.init()), await run(orphan.write('out', 'orphan'))]).toEqual([
      'NONE',
      'NONE',
    ]);
    // The next coordinator loads this tombstone, as if an unclean election had erased the records.
    const builder = new BatchBuilder({ maxBytes: 1024 });
    const { key } = encodeTransactionRecord({ transactionalId: id, state: undefined });
    builder.append(time.clock.wall(), key, null);
    const batch = builder.seal();
    const coordinator = leaderOf(transactionsTopic, id);
    const replica = cluster.replica(
      coordinator.id,
      topicNamed(cluster.image, transactionsTopic)?.topicId ?? '',
      placementOf(cluster, transactionsTopic, id).partition,
    );
    for (const header of batchHeaders(batch))
      replica?.produce(
        { batch, header, verdict: { kind: 'fresh' }, acks: 'none', deadlineMs: Infinity },
        () => undefined,
      );
    await time.advance(100);
    coordinator.kill();

    const resolved = async () => {
      for await (const event of client.admin.events({ follow: true }))
        if (event.kind === 'transaction-resolved') return event;
      return undefined;
    };
    expect(await run(resolved())).toMatchObject({ subject: 'out/0' });
    await run(commit('still open'));
    expect(await output()).toEqual(['slow', 'still open']);
  });
});
