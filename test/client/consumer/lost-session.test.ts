import { afterEach, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, withRecords } from '../support/records.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

/** A member that handles and commits what comes, and what it was told of its commits; broker 1 coordinates its group, broker 2 leads. */
async function member(sessionTimeoutMs: number) {
  cluster = new FakeCluster();
  cluster.elect(cluster.createTopic('orders'), 0, 2);
  const hw = await cluster.connect();
  const events: string[] = [];
  const handled: string[] = [];
  const told: string[] = [];
  const reasons: (HighwaterError | undefined)[] = [];
  const consumer = hw.consumer({
    group: 'billing',
    topics: ['orders'],
    from: 'earliest',
    sessionTimeoutMs,
    onEvent(event) {
      events.push(event.kind);
      if (event.kind === 'coordinator-lost') reasons.push(event.error);
    },
  });
  void (async () => {
    for await (const record of consumer) {
      handled.push(record.text());
      consumer.commit(record).then(
        () => told.push(record.text()),
        (error: unknown) => told.push(`${record.text()} ${HighwaterError.from(error).code}`),
      );
    }
  })();
  await write(hw, ['1', '2']);
  await cluster.time.advance(3_500);
  expect(handled).toEqual(['1', '2']);
  return { hw, events, handled, told, reasons };
}

async function write(hw: Client, values: readonly string[]): Promise<void> {
  const producer = hw.producer();
  await cluster.run(Promise.all(values.map((value) => producer.send({ topic: 'orders', value }))));
}

it('a member whose coordinator stood still for a session, and kept it, goes on', async () => {
  const { hw, events, handled } = await member(1_000);
  cluster.hang(1);
  await cluster.time.advance(1_500);
  expect(events).toEqual(['assigned', 'lost']);
  cluster.unhang(1);
  await cluster.time.advance(3_000);
  await write(hw, ['3', '4']);
  await cluster.time.advance(1_000);
  expect(events).toEqual(['assigned', 'lost', 'assigned']);
  expect(handled).toEqual(['1', '2', '3', '4']);
  // By it a group that was deleted meanwhile knows where to go on.
  expect(new Set(cluster.knownGenerations)).toEqual(new Set([0, 1]));
});

it('a member that stood still for a session itself, and was kept, goes on', async () => {
  const { hw, events, handled } = await member(3_000);
  cluster.clientClock.pause();
  await cluster.time.advance(4_000);
  cluster.clientClock.resume();
  await cluster.time.advance(3_000);
  await write(hw, ['3', '4']);
  await cluster.time.advance(1_000);
  expect(events).toEqual(['assigned', 'lost', 'assigned']);
  expect(handled).toEqual(['1', '2', '3', '4']);
});

it('a partition begins behind a commit of before the session was lost that is still tried', async () => {
  const { hw, events, handled } = await member(1_000);
  cluster.acceptsCommits = false;
  cluster.hang(1);
  await write(hw, ['3']);
  await cluster.time.advance(1_500);
  expect(events).toEqual(['assigned', 'lost']);
  expect(handled).toEqual(['1', '2', '3']);
  cluster.unhang(1);
  await cluster.time.advance(2_000);
  cluster.acceptsCommits = true;
  await cluster.time.advance(2_000);
  await write(hw, ['4']);
  await cluster.time.advance(1_000);
  expect(events).toEqual(['assigned', 'lost', 'assigned']);
  expect(handled).toEqual(['1', '2', '3', '4']);
  expect(cluster.commits).toEqual([1, 2, 3, 4]);
});

it('a commit that was not sent before its session was lost is refused', async () => {
  const { hw, events, handled, told } = await member(1_000);
  cluster.hang(1);
  await write(hw, ['3']);
  await cluster.time.advance(100);
  await write(hw, ['4']);
  await cluster.time.advance(1_500);
  expect(events).toEqual(['assigned', 'lost']);
  expect(told).toEqual(['1', '2', '4 STALE_GENERATION']);
  cluster.unhang(1);
  await cluster.time.advance(3_000);
  expect(told).toEqual(['1', '2', '4 STALE_GENERATION', '3', '4']);
  expect(handled).toEqual(['1', '2', '3', '4', '4']);
});

it.each(['OVERLOADED', 'DISK_FULL'] as const)(
  'a commit that meets %s keeps the member in its group',
  async (code) => {
    const { hw, events, told } = await member(3_000);
    cluster.commitError = code;
    cluster.acceptsCommits = false;
    await write(hw, ['3']);
    await cluster.time.advance(1_000);
    cluster.acceptsCommits = true;
    await cluster.time.advance(1_000);
    expect(told).toEqual(['1', '2', '3']);
    expect(events).toEqual(['assigned']);
    expect(cluster.knownGenerations).toEqual([0]);
  },
);

it('a member whose coordinator is another one from now on is told when it has found it', async () => {
  const { events, handled } = await member(6_000);
  cluster.coordinator = 3;
  cluster.hang(1);
  await cluster.time.advance(5_000);
  expect(events).toEqual(['assigned', 'coordinator-lost', 'coordinator-found']);
  expect(handled).toEqual(['1', '2']);
});

it('a member whose coordinator falls silent is told of a lost connection, and to where', async () => {
  const { reasons } = await member(6_000);
  cluster.hang(1);
  await cluster.time.advance(5_000);
  expect(reasons).toMatchObject([{ code: 'CONNECTION_LOST', retriable: true }]);
  expect(reasons[0]?.message).toContain(cluster.addresses[0]);
});

it('a member that is refused again and again is told of it once for each reason', async () => {
  const { events } = await member(6_000);
  cluster.joinError = 'COORDINATOR_LOADING';
  cluster.failMemberStream(new HighwaterError('NOT_COORDINATOR', 'moved'));
  await cluster.time.advance(3_000);
  cluster.joinError = undefined;
  await cluster.time.advance(1_000);
  expect(events).toEqual(['assigned', 'coordinator-lost', 'coordinator-lost', 'coordinator-found']);
});

it('a run begins none of the records that wait once its session is over, while it still looks for a coordinator', async () => {
  cluster = new FakeCluster(1);
  const hw = await withRecords(cluster, 10);
  const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
  const consumer = hw.consumer({ ...options, sessionTimeoutMs: 5_000 });
  const ends: (() => void)[] = [];
  void consumer.run(() => new Promise((resolve) => ends.push(resolve)));
  await cluster.time.advance(100);
  cluster.hang(1);
  await cluster.time.advance(6_500);
  ends[0]?.();
  await cluster.time.advance(100);
  expect(ends).toHaveLength(1);
});

/** A loop that has finished two records and committed none when its session is lost; then it joins again. */
async function lostUncommitted() {
  cluster = new FakeCluster(1);
  const hw = await withRecords(cluster, 10);
  const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
  const consumer = hw.consumer({ ...options, sessionTimeoutMs: 1_000 });
  const records = consumer[Symbol.asyncIterator]();
  const take = async (count: number): Promise<void> => {
    for (let at = 0; at < count; at++) await cluster.run(nextRecord(records));
  };
  await take(3);
  cluster.hang(1);
  await cluster.time.advance(1_500);
  cluster.unhang(1);
  await cluster.time.advance(3_000);
  return { consumer, take };
}

it('a commit of all that is finished says once that a lost session took some of it', async () => {
  const { consumer } = await lostUncommitted();
  await expect(cluster.run(consumer.commit())).rejects.toMatchObject({ code: 'STALE_GENERATION' });
  await cluster.run(consumer.commit());
  expect(cluster.commits).toEqual([]);
});

it('a commit of all that is finished says nothing of a loss that is made up for', async () => {
  const { consumer, take } = await lostUncommitted();
  await take(4);
  await cluster.run(consumer.commit());
  expect(cluster.commits).toEqual([3]);
});
