/** Scenarios in which metadata changes take longer than a lease, shared by tests and mutants. */
import { deepStrictEqual, ok } from 'node:assert';
import { dedicated, start } from './degraded-brokers.ts';

export async function expectLeasesOutlastCommits(): Promise<void> {
  const s = await start(dedicated);
  s.node(4).storage.flushMs = 900;
  const created = Array.from({ length: 4 }, (_, at) =>
    s.client.admin.createTopic({ name: `wide-${at}`, assignment: [[1]] }),
  );
  s.node(3).kill();
  await s.time.advance(100);
  s.node(3).start();
  await s.run(Promise.all(created));
  await s.time.advance(10_000);
  deepStrictEqual(s.world.reached.get('lease-lost'), undefined);
}

export async function expectNoLeaseDuringFence(): Promise<void> {
  const s = await start(dedicated);
  const broker = s.node(3);
  // Let the new storage stamps commit, so that the fence is not queued behind them.
  await s.time.advance(1_000);
  s.node(4).storage.flushMs = 800;
  broker.pause();
  await s.time.advance(2_250);
  broker.resume();
  const replica = [...broker.replicas].find(({ isLeader }) => isLeader);
  ok(replica !== undefined && s.leaders().includes(broker.id), 'the fence has already committed');
  const { leaderEpoch } = replica;
  for (let ms = 0; ms < 3_000; ms += 10) {
    await s.time.advance(10);
    const isReplaced: boolean = replica.isLeader && replica.leaderEpoch === leaderEpoch;
    ok(!isReplaced || !replica.hasValidLease(), 'a replaced leader has a lease');
  }
  ok(s.world.reached.has('broker-fenced'), 'the broker was never fenced');
}
