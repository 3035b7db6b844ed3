import { describe, expect, it } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted-partitions.ts';
import type { ReaderOptions } from '../../../client/reader/reader-options.ts';
import { Session } from '../../../client/session.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { fetchApi, listOffsetsApi } from '../../../proto/kafka/messages/records.ts';
import { shareFetchApi } from '../../../proto/kafka/messages/share-groups.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import type { TransactionOutcome } from '../../../proto/records/control-batch.ts';
import { connectClient, createCluster } from './setup.ts';

const target = { topic: 't', partition: 0 };

/** One partition, led by broker 2 and followed by brokers 3 and 4. */
async function start(config: Record<string, string> = {}, sessionMs = 1_000) {
  const { world, cluster } = createCluster(['controller', 'broker', 'broker', 'broker'], {
    sessionMs,
    settings: { 'cleaner-check-ms': '200' },
  });
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
  for (const node of cluster.nodes) node.start();
  await world.time.advance(2_000);
  const client = await run(connectClient(cluster));
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
  const send = (value: string, key = value) =>
    run(client.producer().send({ topic: 't', key, value }));

  /** Writes the values in a transaction, and returns the function that ends it. */
  const begin = async (...values: string[]) => {
    let decide: ((outcome: TransactionOutcome) => void) | undefined;
    const ended = client.producer().transaction(async (transaction) => {
      for (const value of values) await transaction.send({ topic: 't', key: value, value });
      const outcome = await new Promise((resolve) => {
        decide = resolve;
      });
      if (outcome === 'abort') throw new Error('abort');
    });
    await world.time.runUntil(() => decide !== undefined, 30_000);
    return async (outcome: TransactionOutcome): Promise<void> => {
      decide?.(outcome);
      await run(outcome === 'commit' ? ended : ended.catch(() => undefined));
      await world.time.advance(100);
    };
  };
  const collect = async (options: Partial<ReaderOptions> = {}): Promise<string[]> => {
    const values: string[] = [];
    for await (const { value } of client.reader({
      topic: 't',
      follow: false,
      session: new Session(),
      ...options,
    }))
      values.push(String(value));
    return values;
  };
  return { world, cluster, client, run, send, begin, collect };
}

describe('committed reads', () => {
  it('hide aborted records and stop at an open transaction on every read path', {
    tags: 'slow',
  }, async () => {
    const { cluster, client, run, send, begin, collect } = await start();
    await (await begin('aborted'))('abort');
    await (await begin('committed'))('commit');
    await begin('open');
    await send('plain');

    for (const readFrom of [2, 3]) expect(await run(collect({ readFrom }))).toEqual(['committed']);
    expect(await run(collect({ isolation: 'uncommitted' }))).toEqual([
      'aborted',
      'committed',
      'open',
      'plain',
    ]);
    for (const [isolation, first] of [
      ['committed', 'committed'],
      ['uncommitted', 'aborted'],
    ] as const) {
      const consumer = client.consumer({
        group: isolation,
        topics: ['t'],
        from: 'earliest',
        isolation,
      });
      const next = await run(consumer[Symbol.asyncIterator]().next());
      expect(next).toMatchObject({ value: { value: Buffer.from(first) } });
    }

    // A follower forwards plain reads to the leader.
    const channel = cluster.clientRuntime('plain').connector.connect('host-3:9092', 'control');
    const read = {
      topicId: noTopicId,
      topic: 't',
      partition: partitionNumber(0),
      offset: offset(0),
      maxBytes: 0,
    };
    const request = {
      partitions: [read, { ...read, readUncommitted: true }],
      maxWaitMs: 0,
      maxBytes: 0,
      level: 'leader',
    } as const;
    const { partitions } = await run(
      channel.unary(fetchService.fetchRecords, request, { timeoutMs: 5_000 }),
    );
    expect(partitions.map(({ records }) => records.map((record) => record.offset))).toEqual([
      [2],
      [0, 2, 4, 5],
    ]);

    using kafka = await run(cluster.connectKafka(2));
    for (const [isolationLevel, end] of [6, 4].entries()) {
      const topics = [{ name: 't', partitions: [{ partitionIndex: 0, timestamp: -1 }] }];
      const listed = await run(
        kafka.send(listOffsetsApi, 5, { replicaId: -1, isolationLevel, topics }),
      );
      expect(listed.topics[0]?.partitions[0]?.offset).toBe(end);
    }
    const topics = [
      { topic: 't', partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 10_000 }] },
    ];
    const fetched = await run(kafka.send(fetchApi, 11, { isolationLevel: 1, topics }));
    expect(fetched.responses[0]?.partitions[0]).toMatchObject({
      highWatermark: 6,
      lastStableOffset: 4,
      abortedTransactions: [{ firstOffset: 0 }],
    });
  });

  it('wait for an open transaction if they are linearizable or the session has written past it', {
    tags: 'slow',
  }, async () => {
    const { world, client, run, send, begin, collect } = await start();
    const end = await begin('first');
    await send('second');
    const reads = [collect({ level: 'linearizable' }), collect({ session: client.session() })];
    await world.time.advance(6_000);
    await end('commit');
    for (const reading of reads) expect(await run(reading)).toEqual(['first', 'second']);
  });

  it('leave a group no lag for markers, aborted records or an open transaction', async () => {
    const { client, run, begin } = await start();
    await (await begin('committed'))('commit');
    await (await begin('aborted'))('abort');
    await begin('open');
    const consumer = client.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
    const next = await run(consumer[Symbol.asyncIterator]().next());
    if (next.done !== true) await run(consumer.commit(next.value));
    expect((await run(client.groups.describe('g'))).partitions).toMatchObject([
      { committedOffset: 1n, highWatermark: 5n, lagRecords: 0n },
    ]);
  });
});

describe('rebuilding a replica with transactions', () => {
  it('restores open and aborted transactions, because deletion stops at the LSO', async () => {
    const { world, cluster, client, run, begin, collect } = await start();
    await (await begin('deleted', 'aborted'))('abort');
    const end = await begin('open');
    await run(client.admin.deleteRecords({ ...target, before: 1n }));
    const deleting = client.admin.deleteRecords({ ...target, before: 4n }, { timeoutMs: 500 });
    await expect(run(deleting)).rejects.toThrow('until the transaction at offset 3 has ended');
    cluster.node(4)?.loseDisk();
    cluster.node(4)?.start();
    await world.time.advance(4_000);
    const topicId = topicNamed(cluster.image, 't')?.topicId ?? '';
    expect(cluster.replica(4, topicId, 0)?.reader.lastStableOffset).toBe(3);
    await end('commit');
    expect(await run(collect({ readFrom: 4 }))).toEqual(['open']);
  });

  it('copies the log again if the leader has compacted away the marker of an open transaction', {
    tags: 'slow',
  }, async () => {
    const { world, cluster, client, run, send, begin, collect } = await start(
      {
        'cleanup.policy': 'compact',
        'segment.bytes': '4096',
        'min.cleanable.dirty.ratio': '0',
        'replica.lag.time.max.ms': '300',
      },
      10_000,
    );
    await begin('aborted');
    cluster.node(4)?.losePower();
    // The marker is written directly, because the coordinator may depend on broker 4.
    const leader = cluster.replica(2, topicNamed(cluster.image, 't')?.topicId ?? '', 0);
    for (const open of [...(leader?.log.transactions.open?.values() ?? [])])
      void leader?.appendMarker({ ...open, coordinatorEpoch: 0, outcome: 'abort' }, Infinity);
    // Broker 4 is reassigned away and back before it is fenced, and keeps its log. Meanwhile every
    // assigned replica is in sync, so the leader may drop markers.
    await run(client.admin.reassignPartition(target, [2, 3]));
    const filler = 'x'.repeat(4_096);
    for (let pass = 0; pass < 4; pass++) {
      await send(filler, 'filler');
      await world.time.advance(500);
    }
    await run(client.admin.reassignPartition(target, [2, 3, 4]));
    cluster.node(4)?.start();
    await world.time.advance(2_000);
    expect(world.reached.get('transaction-marker-missed')).toBe(1);
    expect(new Set(await run(collect({ readFrom: 4 })))).toEqual(new Set([filler]));
  });
});

describe('a queue with share.isolation.level=read_uncommitted', () => {
  async function startQueue() {
    const started = await start();
    const { world, cluster, client, run } = started;
    const { topicId } = await run(client.admin.describeTopic('t'));
    const config = (level: 'read_committed' | 'read_uncommitted') => ({
      config: { 'share.isolation.level': level },
    });
    await run(
      client.admin.createQueue({ name: 'q', topics: ['t'], ...config('read_uncommitted') }),
    );
    const kafka = await run(cluster.connectKafka(2));
    let shareSessionEpoch = 0;
    /** Resolves to the offsets that one fetch acquires. */
    const receive = async (maxRecords: number): Promise<number[]> => {
      const { responses } = await run(
        kafka.send(shareFetchApi, 2, {
          groupId: 'q',
          memberId: 'm',
          shareSessionEpoch: shareSessionEpoch++,
          maxRecords,
          maxWaitMs: 5_000,
          topics: [{ topicId, partitions: [{}] }],
        }),
      );
      const [partition] = responses.flatMap(({ partitions }) => partitions);
      expect(partition?.errorCode).toBe(0);
      return (partition?.acquiredRecords ?? []).flatMap(({ firstOffset, lastOffset }) =>
        Array.from({ length: lastOffset - firstOffset + 1 }, (_, index) => firstOffset + index),
      );
    };
    const readCommitted = async () => {
      await run(client.admin.alterQueue('q', config('read_committed')));
      await world.time.advance(500);
    };
    return { ...started, receive, readCommitted };
  }

  it('delivers aborted records and those of open transactions, but no markers', async () => {
    const { begin, send, receive } = await startQueue();
    await (await begin('aborted'))('abort');
    await begin('open');
    await send('plain');
    expect(await receive(10)).toEqual([0, 2, 3]);
  });

  it('holds back the open records that it has read ahead, and drops them on an abort, once it is changed to read_committed', async () => {
    const { begin, send, receive, readCommitted } = await startQueue();
    const end = await begin('first', 'second', 'third');
    expect(await receive(1)).toEqual([0]);
    await readCommitted();
    await send('behind the open transaction');
    expect(await receive(1)).toEqual([]);
    await end('abort');
    expect(await receive(10)).toEqual([3]);
  });
});
