/** What a producer promises, where its retry meets something that random seeds hardly ever put there. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import type { SendBatchOptions } from '../../../client/producer/producer-record.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import type { VirtualClock } from '../../support/runtime/virtual-clock.ts';
import { startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

const place = { topic: 't', partition: 0 };

/** Node 2 leads, 3 follows, 4 has no replica. The producer has a machine of its own. */
async function writing() {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time } = world;
  const { admin } = client;
  const run = <Result>(work: Promise<Result>) => time.complete(work, 60_000);
  await run(admin.createTopic({ name: 't', assignment: [[2, 3]] }));
  const machine = cluster.clientRuntime('p');
  const opening = openClient(machine, { brokers: cluster.addresses });
  const own = await run(opening);
  const producer = own.producer();
  const send = (value: string, how?: SendBatchOptions) =>
    producer.sendBatch([{ topic: 't', value }], how).then(
      () => 'written',
      ({ code, outcome }: HighwaterError) => `${code} ${outcome}`,
    );
  const [leader, follower] = cluster.brokers as [SimNode, SimNode];
  /** Sends a batch for each, and the producer hears nothing. Returns what makes it send them again. */
  const unanswered = async (values: readonly string[], how?: SendBatchOptions) => {
    for (const { host } of cluster.brokers) cluster.rpc.hold(host, 'p');
    const sent = values.map((value) => send(value, { atomic: true, ...how }));
    await time.advance(200);
    return () => {
      for (const { host } of cluster.brokers) cluster.rpc.disconnect(host, 'p');
      for (const { host } of cluster.brokers) cluster.rpc.release(host, 'p');
      return run(Promise.all(sent));
    };
  };
  const read = async () => {
    const values: string[] = [];
    await world.sleep(1_000);
    for await (const record of client.reader({ topic: 't', from: 'earliest', follow: false }))
      values.push(record.text());
    return values;
  };
  const moveToNew = async () => {
    await run(admin.reassign(place, [4]));
    await time.runUntil(() => cluster.partitions()[0]?.state.leader === 4, 20_000);
  };
  const log = () => run(read());
  const jumpWalls = (ms: number) => {
    for (const node of cluster.nodes) node.jumpWall(ms);
    (machine.clock as VirtualClock).jumpWall(ms);
  };
  return {
    time,
    cluster,
    own,
    producer,
    admin,
    leader,
    follower,
    run,
    send,
    unanswered,
    moveToNew,
    jumpWalls,
    log,
  };
}

it('a record at none does not overtake one that is refused for a while', async () => {
  const { time, cluster, leader, follower, admin, run, send, log } = await writing();
  await run(admin.alterTopic('t', { 'min.insync.replicas': '2' }));
  await run(send('a'));
  follower.kill();
  await time.advance(3_000);
  cluster.rpc.hold(leader.host, 'p');
  const sent = [send('b'), send('c', { acks: 'none' }), send('d', { acks: 'leader' })];
  await time.advance(200);
  cluster.rpc.release(leader.host, 'p');
  follower.start();
  expect(await run(Promise.all(sent))).toEqual(['written', 'written', 'written']);
  expect(await log()).toEqual(['a', 'b', 'c', 'd']);
});

it('a replica that was built meanwhile knows all batches in flight, and more wait behind them', async () => {
  const { run, send, unanswered, moveToNew, log } = await writing();
  await run(send('a'));
  const values = 'b c d e f g h i'.split(' ');
  const retry = await unanswered(values);
  await moveToNew();
  expect(await retry()).toEqual(values.map(() => 'written'));
  expect(await log()).toEqual(['a', ...values]);
});

it('one that was built after the records were deleted does not take them again', async () => {
  const { admin, run, send, unanswered, moveToNew, log } = await writing();
  await run(send('a'));
  const retry = await unanswered(['b']);
  await run(admin.deleteRecords({ ...place, before: 2n }));
  await moveToNew();
  expect(await retry()).toEqual(['UNKNOWN_PRODUCER maybe-written']);
  expect(await run(send('c'))).toBe('written');
  expect(await log()).toEqual(['c']);
});

it('such a replica takes a first batch that was lost on its way', async () => {
  const { time, cluster, admin, leader, run, send, moveToNew, log } = await writing();
  await run(send('without a sequence', { acks: 'none' }));
  await time.advance(500);
  cluster.rpc.hold('p', leader.host);
  const sent = send('a');
  await time.advance(200);
  await run(admin.deleteRecords({ ...place, before: 1n }));
  await moveToNew();
  cluster.rpc.disconnect('p', leader.host);
  expect(await run(sent)).toBe('written');
  expect(await log()).toEqual(['a']);
});

it('a producer that was forgotten while it was idle goes on, in order', async () => {
  const { admin, run, send, moveToNew, log } = await writing();
  await run(send('a'));
  await run(admin.deleteRecords({ ...place, before: 1n }));
  await moveToNew();
  const sent = ['b', 'c', 'd'].map((value) => send(value, { atomic: true }));
  expect(await run(Promise.all(sent))).toEqual(['written', 'written', 'written']);
  expect(await log()).toEqual(['b', 'c', 'd']);
});

it('one that was quiet for days, while others wrote, gets through a failover with its next records', async () => {
  const { own, admin, leader, run, send, unanswered, jumpWalls, log } = await writing();
  await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
  await run(send('a'));
  jumpWalls(2 * 86_400_000);
  await run(own.producer().send({ topic: 't', value: 'other' }));
  const unsequenced = send('none', { acks: 'none' });
  const retry = await unanswered(['b', 'c']);
  leader.kill();
  expect([await unsequenced, ...(await retry())]).toEqual(['written', 'written', 'written']);
  expect(await log()).toEqual(['a', 'other', 'none', 'b', 'c']);
});

it('a clock that jumps under a batch in flight does not end its sequence', async () => {
  const { run, send, unanswered, jumpWalls, log } = await writing();
  await run(send('a'));
  const retry = await unanswered(['b']);
  jumpWalls(13 * 3_600_000);
  const next = send('c');
  expect([...(await retry()), await run(next)]).toEqual(['written', 'written']);
  expect(await log()).toEqual(['a', 'b', 'c']);
});

it('the next leader knows a conditional batch that the topic has become too small for', async () => {
  const { time, admin, leader, run, send, unanswered, log } = await writing();
  await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
  await run(send('a'));
  const large = 'b'.repeat(5_000);
  const retry = await unanswered([large], { expectedOffset: 1n });
  await run(admin.alterTopic('t', { 'max.message.bytes': '2000' }));
  leader.kill();
  await time.advance(3_000);
  expect(await retry()).toEqual(['written']);
  expect(await log()).toEqual(['a', large]);
});

it('the receipt of a batch whose beginning is deleted names the epoch of its records', async () => {
  const { time, cluster, own, producer, admin, leader, run } = await writing();
  await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
  const { leaderEpoch } = await run(producer.send({ topic: 't', value: 'a' }));
  cluster.rpc.hold(leader.host, 'p');
  const sent = producer.sendBatch(['b', 'c'].map((value) => ({ topic: 't', value })));
  await time.advance(200);
  await run(admin.deleteRecords({ ...place, before: 2n }));
  leader.kill();
  const { ranges } = await run(sent);
  const records = own.reader({ topic: 't' })[Symbol.asyncIterator]();
  expect(await run(records.next())).toMatchObject({ value: { offset: 2n } });
  expect(ranges).toMatchObject([{ isDuplicate: true, leaderEpoch }]);
});

it('a barrier asks for what was retried behind a batch that is deleted', async () => {
  const { time, producer, admin, leader, run, send, unanswered } = await writing();
  await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
  await run(send('a'));
  const retry = await unanswered(['b', 'c']);
  await run(admin.deleteRecords({ ...place, before: 2n }));
  leader.kill();
  await time.advance(3_000);
  expect(await retry()).toEqual(['written', 'written']);
  expect(await run(producer.barrier({ acks: 'all' }))).toMatchObject([{ endOffset: 3n }]);
});
