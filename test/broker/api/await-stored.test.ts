/** A level that is told of later is the level that a write would have waited for. */
import { expect, it } from 'vitest';
import { awaitStored } from '../../../broker/api/await-stored.ts';
import { failureOf } from '../../../broker/api/failure.ts';
import { registerProduce } from '../../../broker/api/produce-service.ts';
import { WaitingWrites } from '../../../broker/api/waiting-writes.ts';
import { TrafficStats } from '../../../broker/observability/metrics/traffic.ts';
import { tokenAuthorizer } from '../../../broker/security/token-authorizer.ts';
import {
  type AwaitStoredRequest,
  produceService,
} from '../../../proto/generated/highwater/v1/produce.ts';
import type { ErrorCode } from '../../../proto/model/errors.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { RpcHeaders } from '../../../proto/runtime/rpc.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { metadata, nodes } from '../replication/core/builders.ts';
import { report, startLeader } from '../replication/support/leader-fixture.ts';
import { scriptedLeader } from '../replication/support/scripted-leader.ts';

const asked: AwaitStoredRequest = {
  ...{
    topicId: '' as never,
    topic: '',
    partition: partitionNumber(0),
    leaderEpoch: leaderEpoch(1),
  },
  ...{ endOffset: offset(1), acks: 'semi-sync', replicas: 0, timeoutMs: 1_000 },
};

const asker = () => ({
  signal: new AbortController().signal,
  writes: new WaitingWrites().ofCall('asker'),
});

it('semi-sync is not reached by replicas that no election would ask for', async () => {
  const { world, driver } = await startLeader();
  report(driver, 2, 1);
  const answer = awaitStored(driver, asked, world.clock, asker());
  await world.settle(1_500);
  driver.step({ kind: 'tick', nowMs: world.clock.now(), ableToServeMs: 10 });
  expect(await world.run(answer)).toEqual({ reached: false, storedBy: [1, 2], isrSize: 2 });
});

it('semi-sync is reached once its members are committed and have stored it', async () => {
  const { world, driver, proposals } = await startLeader();
  report(driver, 3, 1);
  const answer = awaitStored(driver, asked, world.clock, asker());
  await world.settle();
  const [{ proposal, semiSync } = { proposal: 0, semiSync: 'keep' }] = proposals;
  expect(semiSync).toBe('open');
  const committed = { isr: nodes(1, 3), semiSyncMembers: nodes(1, 3), semiSyncReplicas: 2 };
  driver.step({
    ...{ kind: 'proposal-resolved', leaderEpoch: leaderEpoch(1), proposal },
    response: { kind: 'accepted', partitionEpoch: partitionEpoch(2), ...committed },
  });
  expect(await world.run(answer)).toEqual({ reached: true, storedBy: [1, 3], isrSize: 2 });
});

it('semi-sync is refused where the topic has none', async () => {
  const { world, driver } = await startLeader({ semiSyncReplicas: 0 });
  const answer = awaitStored(driver, asked, world.clock, asker());
  await expect(world.run(answer)).rejects.toMatchObject({ code: 'SEMI_SYNC_OFF' });
});

it('semi-sync that degrades is not reached, and is waited for as long as was asked', async () => {
  const degrades = { semiSyncOnTimeout: 'degrade', semiSyncTimeoutMs: 100 } as const;
  const { world, driver } = await startLeader(degrades);
  const answer = awaitStored(driver, asked, world.clock, asker());
  const untilMs = world.clock.now() + asked.timeoutMs;
  await world.settle(200);
  driver.step({ kind: 'tick', nowMs: world.clock.now(), ableToServeMs: 10 });
  expect(await world.run(answer)).toEqual({ reached: false, storedBy: [1], isrSize: 2 });
  expect(world.clock.now()).toBeGreaterThanOrEqual(untilMs);
});

it('a question about records that there are not takes from no write its time to degrade', async () => {
  const degrades = { semiSyncOnTimeout: 'degrade', semiSyncTimeoutMs: 100 } as const;
  const { world, driver } = await startLeader(degrades);
  const tick = () => driver.step({ kind: 'tick', nowMs: world.clock.now(), ableToServeMs: 10 });
  const beyond = { ...asked, endOffset: offset(1_000_000), timeoutMs: 10 };
  const answer = awaitStored(driver, beyond, world.clock, asker());
  await world.settle(200);
  tick();
  expect(await world.run(answer)).toMatchObject({ reached: false });
  const told: unknown[] = [];
  driver.awaitAcks(offset(1), { acks: 'semi-sync', deadlineMs: Infinity }, (one) => told.push(one));
  tick();
  await world.settle();
  expect(told).toEqual([]);
});

it('a question that was asked before its records were written takes from them no time to degrade', async () => {
  const degrades = { semiSyncOnTimeout: 'degrade', semiSyncTimeoutMs: 100 } as const;
  const { world, driver, produce } = await startLeader(degrades);
  const early = { ...asked, endOffset: offset(2), timeoutMs: 60_000 };
  void awaitStored(driver, early, world.clock, asker());
  await world.settle(200);
  await produce();
  const told: unknown[] = [];
  driver.awaitAcks(offset(2), { acks: 'semi-sync', deadlineMs: Infinity }, (one) => told.push(one));
  driver.step({ kind: 'tick', nowMs: world.clock.now(), ableToServeMs: 10 });
  expect(told).toEqual([]);
});

it('a question about records that there are not keeps no leader that is cut off from giving way', async () => {
  const { world, driver, proposals } = await startLeader({ semiSyncOnTimeout: 'degrade' });
  const all = { isr: nodes(1, 2, 3), semiSyncMembers: nodes(1, 2, 3) };
  const facts = { ...all, partitionEpoch: partitionEpoch(2) };
  driver.step({ kind: 'metadata', metadata: metadata(facts, { semiSyncOnTimeout: 'degrade' }) });
  for (const follower of [2, 3]) report(driver, follower, 1);
  const beyond = { ...asked, endOffset: offset(1_000_000), timeoutMs: 10 };
  const answer = awaitStored(driver, beyond, world.clock, asker());
  for (const id of [2, 3]) {
    const who = { follower: nodeId(id), brokerEpoch: brokerEpoch(id), stream: 1 };
    driver.step({ kind: 'follower-closed', ...who, nowMs: world.clock.now() });
  }
  await world.settle(5_001);
  driver.step({ kind: 'tick', nowMs: world.clock.now(), ableToServeMs: 5_001 });
  expect(await world.run(answer)).toMatchObject({ reached: false });
  expect(proposals).toMatchObject([{ isr: [{ nodeId: 1 }], offeredTo: 2 }]);
});

it('under the next leader what it holds is judged, and what it does not hold is lost', async () => {
  const { world, driver, produce } = await startLeader();
  const isr = { isr: nodes(1, 3), partitionEpoch: partitionEpoch(2) };
  driver.step({ kind: 'metadata', metadata: metadata({ leaderEpoch: leaderEpoch(2), ...isr }) });
  await world.settle();
  const ask = (end: number) =>
    awaitStored(driver, { ...asked, acks: 'leader', endOffset: offset(end) }, world.clock, asker());
  expect(await world.run(ask(1))).toMatchObject({ reached: true, storedBy: [1] });
  await expect(world.run(ask(2))).rejects.toMatchObject({ code: 'LEADERSHIP_LOST' });
  await produce();
  expect(driver.log.storedEnd).toBe(2);
  await expect(world.run(ask(2))).rejects.toMatchObject({ code: 'LEADERSHIP_LOST' });
});

it.each([
  [{ acks: 'leader' }, true],
  [{ acks: 'all' }, false],
  [{ acks: 'unspecified' }, false],
  [{ replicas: 2 }, true],
  [{ replicas: 3 }, false],
] as const)('%o where a member in sync lacks it and another has it: %s', async (level, reached) => {
  const { world, driver } = await startLeader();
  report(driver, 2, 1);
  report(driver, 3, 0);
  const answer = await world.run(awaitStored(driver, { ...asked, ...level }, world.clock, asker()));
  expect(answer).toEqual({ reached, storedBy: [1, 2], isrSize: 2 });
});

/** A call that has waited for half a minute. */
async function waitingLong(level: Partial<AwaitStoredRequest>) {
  const leader = await startLeader(
    {},
    scriptedLeader(() => {}),
  );
  const { world, driver } = leader;
  let looks = 0;
  const clock: Clock = {
    wall: () => world.clock.wall(),
    soon: (callback) => world.clock.soon(callback),
    now: () => world.clock.now(),
    after: (ms: number, callback: () => void) => {
      looks++;
      return world.clock.after(ms, callback);
    },
  };
  const answer = awaitStored(driver, { ...asked, timeoutMs: 60_000, ...level }, clock, asker());
  await world.settle(30_000);
  return { ...leader, answer, looks: () => looks };
}

it('who waits long for the watermark is told as soon as it has come', async () => {
  const { driver, answer } = await waitingLong({ acks: 'all' });
  report(driver, 3, 1);
  expect(await answer).toMatchObject({ reached: true });
});

it('who waits long for a replica costs a few looks a second, however busy the partition is', async () => {
  const { world, driver, produce, commit, answer, looks } = await waitingLong({ replicas: 3 });
  for (let batch = 0; batch < 100; batch++) await produce().then(commit);
  expect(looks()).toBeLessThan(200);
  report(driver, 2, 1);
  await world.settle(300);
  expect(await answer).toMatchObject({ reached: true, storedBy: [1, 2, 3] });
});

it('a leader that is deposed meanwhile sends who waits to the next one', async () => {
  const { world, driver, answer } = await waitingLong({ acks: 'all' });
  const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
  driver.step({ kind: 'metadata', metadata: metadata({ leader: nodeId(3), ...next }) });
  await expect(world.run(answer)).rejects.toMatchObject({ code: 'NOT_LEADER' });
});

it('a leader that has not heard of the epoch of the receipt tells of no loss', async () => {
  const { world, driver } = await startLeader();
  const answer = awaitStored(
    driver,
    { ...asked, leaderEpoch: leaderEpoch(2) },
    world.clock,
    asker(),
  );
  await expect(answer).rejects.toMatchObject({ code: 'NOT_LEADER' });
});

it('who names no epoch is told so, and of no loss', async () => {
  const { world, driver } = await startLeader();
  const answer = awaitStored(
    driver,
    { ...asked, leaderEpoch: leaderEpoch(0) },
    world.clock,
    asker(),
  );
  await expect(answer).rejects.toMatchObject({ code: 'INVALID_REQUEST' });
});

it('a caller that nobody knows is told of no topic', async () => {
  expect(await refusalOf({}, 'UNKNOWN_TOPIC')).toMatchObject({ code: 'UNAUTHENTICATED' });
});

it('one that is asked for a replica of another node says so, and whoever asks goes there', async () => {
  const headers = { authorization: 'Bearer secret' };
  const error = await refusalOf(headers, 'NOT_LEADER');
  expect(error).toMatchObject({ code: 'NOT_LEADER', retriable: true, facts: { leader: '2' } });
});

/** What a caller hears of a node that does not find the replica. */
async function refusalOf(headers: RpcHeaders, code: ErrorCode): Promise<unknown> {
  const bed = new MemoryRpcFixture();
  const failure = failureOf(code, { facts: { leader: 2 } });
  const partitions = { find: () => ({ kind: 'failed', failure }), leaderFacts: () => ({}) };
  registerProduce(bed.server, {
    partitions: partitions as never,
    authorizer: tokenAuthorizer('secret anna produce'),
    clock: bed.serverClock,
    traffic: new TrafficStats(),
    producerIds: undefined as never,
  });
  const channel = await bed.start();
  const call = channel.unary(produceService.awaitStored, asked, { deadlineMs: 1_000, headers });
  const error = await bed.settled(call).catch((caught: unknown) => caught);
  await bed.close();
  return error;
}
