import { describe, expect, it } from 'vitest';
import { locksTopicPartitions } from '../../../broker/coordinator/lock/core/lock-table.ts';
import { openClient } from '../../../client/client.ts';
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { produceApi } from '../../../proto/kafka/messages/records.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { locksTopic } from '../../../proto/metadata/topic-name.ts';
import type { LockGuard } from '../../../proto/model/coordination/locks.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { internalPartition } from '../../../proto/records/internal-partition.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { simulateLockContention } from './lock-contention.ts';
import { createScraper, startCluster } from './setup.ts';

const name = 'indexer';
const topic = 'index';
const lost = { code: 'LOCK_LOST', outcome: 'not-written' };

async function setUp(config: Record<string, string> = {}) {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 40_000);
  await run(client.admin.createTopic({ name: topic, partitions: 1, replicationFactor: 3, config }));
  const producer = client.producer();
  const write = (guard: LockGuard) =>
    run(producer.send({ topic, value: 'v' }, { guard: { name: guard.name, token: guard.token } }));
  const leaderOf = (topicName: string, partition: number) => {
    const node = cluster.node(
      topicNamed(cluster.image, topicName)?.partitions.get(partitionNumber(partition))?.leader ?? 0,
    );
    invariant(node !== undefined, 'the partition has a leader');
    return node;
  };
  const coordinator = () => leaderOf(locksTopic, internalPartition(name, locksTopicPartitions));
  const connect = async (host: string) => {
    const runtime = cluster.clientRuntime(host);
    return {
      clock: runtime.clock,
      hw: await run(openClient(runtime, { brokers: cluster.addresses })),
    };
  };
  return {
    world,
    time: world.time,
    cluster,
    client,
    producer,
    run,
    write,
    leaderOf,
    coordinator,
    connect,
  };
}

describe('locks', () => {
  it.each(['kill', 'pause'] as const)(
    'keep their holder and queue order through a %s of the coordinator',
    async (fault) => {
      const { client, run, time, coordinator } = await setUp();
      const first = await run(client.lock(name));
      const order: string[] = [];
      const waiters: Promise<void>[] = [];
      for (const value of ['a', 'b', 'c']) {
        waiters.push(
          client.lock(name).then((lock) => {
            order.push(value);
            return lock.release();
          }),
        );
        await time.advance(20);
      }
      coordinator()[fault]();
      await time.advance(14_000);
      expect([first.isHeld, order]).toEqual([true, []]);
      await run(Promise.all([first.release(), ...waiters]));
      expect(order).toEqual(['a', 'b', 'c']);
    },
  );

  it('pass from a paused holder to the first waiter that is not paused', async () => {
    const { world, client, run, time, connect, coordinator } = await setUp();
    const { hw, clock } = await connect('paused');
    const first = await run(hw.lock(name, { ttlMs: 2_000, value: 'first' }));
    const pausedWaiter = hw.lock(name, { ttlMs: 1_000 });
    const holders = client.watchLock(name);
    expect((await run(holders.next())).value).toMatchObject({ value: 'first', token: first.token });
    clock.pause();
    const [second, seen] = await run(
      Promise.all([client.lock(name, { value: 'second' }), holders.next()]),
    );
    expect(seen.value).toMatchObject({ value: 'second' });
    expect(first.isHeld).toBe(false);
    expect(first.signal.reason).toMatchObject(lost);
    expect(await createScraper(world)(coordinator(), 'lock_expirations_total')).toBe(1);
    clock.resume();
    await time.advance(500);
    await run(second.release());
    expect((await run(pausedWaiter)).token).toBeGreaterThan(second.token);
  });

  it('leave no claim behind after a try, a timeout, an abort or a close', async () => {
    const { client, run, time, connect } = await setUp();
    const { hw } = await connect('other');
    await run(client.lock(name));
    expect(await run(hw.tryLock('free'))).toBeDefined();
    expect(await run(hw.tryLock(name))).toBeUndefined();
    await expect(run(hw.lock(name, { timeoutMs: 100 }))).rejects.toMatchObject({
      code: 'DEADLINE_EXCEEDED',
    });
    const stop = new AbortController();
    const waits = Promise.allSettled([hw.lock(name, { signal: stop.signal }), hw.lock(name)]);
    await time.advance(50);
    stop.abort();
    await time.advance(50);
    await run(hw.close());
    expect(await waits).toMatchObject([
      { reason: { code: 'CANCELLED' } },
      { reason: { code: 'CLOSED' } },
    ]);
    expect(await run(client.locks.list())).toMatchObject([{ name, waiterCount: 0 }]);
  });

  it('refuse invalid terms, and waiters above the limit', { tags: 'slow' }, async () => {
    const { client, run } = await setUp();
    for (const options of [
      ...[0, -1, Number.NaN, 999, 2 ** 32 + 5_000].map((ttlMs) => ({ ttlMs })),
      { value: 'x'.repeat(1_025) },
    ])
      await expect(client.lock(name, options)).rejects.toMatchObject({ code: 'INVALID_REQUEST' });
    await expect(client.lock('two words')).rejects.toThrow('invalid lock name');
    await run(client.lock(name));
    const flood = Array.from({ length: limits.maxLockWaiters + 1 }, () => client.lock(name));
    await expect(run(Promise.all(flood))).rejects.toMatchObject({ code: 'LOCK_LIMIT_EXCEEDED' });
    expect((await run(client.locks.describe(name))).waiters).toHaveLength(limits.maxLockWaiters);
  });

  it('satisfy their invariants in a randomized run', { tags: 'slow' }, async () => {
    await expect(simulateLockContention(1)).resolves.toBeUndefined();
  });
});

describe('guarded writes', () => {
  it('refuse an older token after a fence, also on the next leader', async () => {
    const { client, run, write, leaderOf } = await setUp();
    const first = await run(client.lock(name));
    await write(first);
    await run(client.locks.release(first));
    const second = await run(client.lock(name));
    expect(await run(second.fence(topic))).toEqual([{ partition: 0, endOffset: 1n }]);
    await expect(write(first)).rejects.toMatchObject(lost);
    leaderOf(topic, 0).kill();
    await expect(write(first)).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect((await write(second)).offset).toBe(1n);
  });

  it('are checked in transactions, whose end a fence waits for', { tags: 'slow' }, async () => {
    const { client, producer, run, time } = await setUp({ 'guard.lock': name });
    await run(client.admin.createTopic({ name: 'other' }));
    const guard = { name, token: (await run(client.lock(name))).token };
    const sendAtomically = () =>
      run(producer.sendBatch([{ topic }, { topic: 'other' }], { guard, atomic: true }));
    await sendAtomically();
    const slow = producer.transaction(async (tx) => {
      const receipt = await tx.send({ topic }, { guard });
      await sleep(time.clock, 1_500);
      return receipt;
    });
    await time.advance(500);
    await run(client.locks.release(guard));
    const [end] = await run((await run(client.lock(name))).fence(topic));
    expect(end?.endOffset).toBeGreaterThan((await run(slow)).offset ?? Infinity);
    await expect(sendAtomically()).rejects.toMatchObject(lost);
  });

  it('cannot be bypassed with the Kafka protocol', async () => {
    const { cluster, run, time, leaderOf } = await setUp({ 'guard.lock': name });
    await time.advance(100);
    const kafka = await run(cluster.connectKafka(leaderOf(topic, 0).id));
    const builder = new BatchBuilder({ maxBytes: 1_024 });
    builder.append(0, null, 'v');
    const topicData = [{ name: topic, partitionData: [{ records: builder.seal() }] }];
    const { responses } = await run(
      kafka.send(produceApi, 9, { acks: -1, timeoutMs: 5_000, topicData }),
    );
    const result = responses[0]?.partitionResponses[0];
    expect(result?.errorCode).toBe(kafkaErrors.INVALID_RECORD);
    expect(result?.errorMessage).toContain('guarded by lock');
  });

  it('refuse made-up, foreign and released tokens without affecting the holder', async () => {
    const { client, producer, run, write } = await setUp();
    await expect(write({ name, token: 1n })).rejects.toMatchObject(lost);
    const [lock, other] = await run(Promise.all([client.lock(name), client.lock('other')]));
    for (const token of [0n, 2n ** 64n - 1n, other.token])
      await expect(write({ name, token })).rejects.toMatchObject(lost);
    await run(other.release());
    await expect(write(other)).rejects.toMatchObject(lost);
    const sends = [lock, { name, token: 1n }, lock].map((guard) =>
      producer.send({ topic }, { guard }),
    );
    expect(await run(Promise.allSettled(sends))).toMatchObject([
      { value: { offset: 0n } },
      { reason: lost },
      { value: { offset: 1n } },
    ]);
  });

  it('are the only writes that a topic with guard.lock accepts, however they are sent', async () => {
    const { client, producer, run, write } = await setUp({ 'guard.lock': name });
    const guard = await run(client.lock(name));
    await expect(run(producer.send({ topic }))).rejects.toMatchObject({ code: 'GUARD_REQUIRED' });
    await expect(write(await run(client.lock('other')))).rejects.toMatchObject({
      code: 'GUARD_REQUIRED',
    });
    await expect(producer.send({ topic }, { guard, acks: 'leader' })).rejects.toThrow(
      'with a guard',
    );
    for (const atomic of [false, true])
      await run(producer.sendBatch([{ topic }, { topic }], { guard, atomic }));
    const writer = producer.writer({ guard });
    await writer.write({ topic });
    await run(writer.flush());
    expect((await write(guard)).offset).toBe(5n);
  });

  it("wait for an unreachable coordinator in their producer's order, without delaying other producers", async () => {
    const { client, producer, run, time, coordinator, cluster } = await setUp();
    const guard = await run(client.lock(name));
    const frozen = coordinator();
    const replicas = cluster.brokers.filter((node) => node !== frozen).map(({ id }) => id);
    await run(client.admin.createTopic({ name: 'apart', assignment: [replicas] }));
    const [record, other] = [{ topic: 'apart' }, client.producer()];
    await run(Promise.all([producer.send(record), other.send(record)]));
    frozen.pause();
    const waiting = [producer.send(record, { guard }), producer.send(record)];
    await time.advance(50);
    const receipts = await run(Promise.all([...waiting, other.send(record)]));
    expect(receipts.map(({ offset }) => offset)).toEqual([3n, 4n, 2n]);
  });
});
