import { describe, expect, it } from 'vitest';
import { PendingWrites } from '../../../../broker/api/admission.ts';
import { awaitStored } from '../../../../broker/api/produce/await-stored.ts';
import { produceService } from '../../../../proto/generated/highwater/v1/produce.ts';
import type { ErrorCode } from '../../../../proto/model/errors.ts';
import { createFailure } from '../../../../proto/model/failure.ts';
import { nodeId, partitionNumber } from '../../../../proto/model/ids.ts';
import {
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
} from '../../../../proto/model/offset.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import { MemoryBudget } from '../../../../proto/runtime/memory-budget.ts';
import type { RpcHeaders } from '../../../../proto/runtime/rpc.ts';
import { metadata, nodes } from '../../replication/core/builders.ts';
import { report, startLeader } from '../../replication/support/leader-fixture.ts';
import { scriptedLeader } from '../../replication/support/scripted-leader.ts';
import { apiFixture, fakePartitions, singlePartition } from '../api-fixture.ts';

const request: Parameters<typeof awaitStored>[1] = {
  ...{
    topicId: '' as never,
    topic: '',
    partition: partitionNumber(0),
    leaderEpoch: leaderEpoch(1),
  },
  ...{ endOffset: offset(1), acks: 'semi-sync', replicas: 0, timeoutMs: 1_000 },
};

const waiter = () => ({
  signal: new AbortController().signal,
  pending: new PendingWrites(
    new MemoryBudget(),
    { connection: 'client', principal: { name: 'client', host: '', roles: [] } },
    Infinity,
  ),
});

describe('AwaitStored (waiting for an earlier write to replicate)', () => {
  it('does not count replicas outside the committed semi-sync set', async () => {
    const { world, driver } = await startLeader();
    report(driver, 2, 1);
    const reply = awaitStored(driver, request, world.clock, waiter());
    await world.settle(1_500);
    driver.step({ kind: 'timer', nowMs: world.clock.now(), ableToServeMs: 10 });
    expect(await world.run(reply)).toEqual({ reached: false, storedBy: [1, 2], isrSize: 2 });
  });

  it('confirms acks=semi-sync once members of the committed semi-sync set have stored the records', async () => {
    const { world, driver, proposals } = await startLeader();
    report(driver, 3, 1);
    const reply = awaitStored(driver, request, world.clock, waiter());
    await world.settle();
    const [{ proposal, semiSync } = { proposal: 0, semiSync: 'keep' }] = proposals;
    expect(semiSync).toBe('open');
    const committed = { isr: nodes(1, 3), semiSyncMembers: nodes(1, 3), semiSyncReplicas: 2 };
    driver.step({
      ...{ kind: 'proposal-resolved', leaderEpoch: leaderEpoch(1), proposal },
      response: { kind: 'accepted', partitionEpoch: partitionEpoch(2), ...committed },
    });
    expect(await world.run(reply)).toEqual({ reached: true, storedBy: [1, 3], isrSize: 2 });
  });

  it('fails with SEMI_SYNC_DISABLED when the topic has semi-sync disabled', async () => {
    const { world, driver } = await startLeader({ semiSyncReplicas: 0 });
    const reply = awaitStored(driver, request, world.clock, waiter());
    await expect(world.run(reply)).rejects.toMatchObject({ code: 'SEMI_SYNC_DISABLED' });
  });

  it('reports the acks level as not reached only at the timeout when semi-sync falls back', async () => {
    const fallsBack = { semiSyncOnTimeout: 'degrade', semiSyncTimeoutMs: 100 } as const;
    const { world, driver } = await startLeader(fallsBack);
    const reply = awaitStored(driver, request, world.clock, waiter());
    const untilMs = world.clock.now() + request.timeoutMs;
    await world.settle(200);
    driver.step({ kind: 'timer', nowMs: world.clock.now(), ableToServeMs: 10 });
    expect(await world.run(reply)).toEqual({ reached: false, storedBy: [1], isrSize: 2 });
    expect(world.clock.now()).toBeGreaterThanOrEqual(untilMs);
  });

  it('does not time out other semi-sync writes early when given an offset beyond the log end', async () => {
    const fallsBack = { semiSyncOnTimeout: 'degrade', semiSyncTimeoutMs: 100 } as const;
    const { world, driver } = await startLeader(fallsBack);
    const fireTimer = () =>
      driver.step({ kind: 'timer', nowMs: world.clock.now(), ableToServeMs: 10 });
    const beyond = { ...request, endOffset: offset(1_000_000), timeoutMs: 10 };
    const reply = awaitStored(driver, beyond, world.clock, waiter());
    await world.settle(200);
    fireTimer();
    expect(await world.run(reply)).toMatchObject({ reached: false });
    const results: unknown[] = [];
    driver.awaitAcks(offset(1), { acks: 'semi-sync', deadlineMs: Infinity }, (result) =>
      results.push(result),
    );
    fireTimer();
    await world.settle();
    expect(results).toEqual([]);
  });

  it('does not start the semi-sync timeout of records that are written later', async () => {
    const fallsBack = { semiSyncOnTimeout: 'degrade', semiSyncTimeoutMs: 100 } as const;
    const { world, driver, produce } = await startLeader(fallsBack);
    const early = { ...request, endOffset: offset(2), timeoutMs: 60_000 };
    void awaitStored(driver, early, world.clock, waiter());
    await world.settle(200);
    await produce();
    const results: unknown[] = [];
    driver.awaitAcks(offset(2), { acks: 'semi-sync', deadlineMs: Infinity }, (result) =>
      results.push(result),
    );
    driver.step({ kind: 'timer', nowMs: world.clock.now(), ableToServeMs: 10 });
    expect(results).toEqual([]);
  });

  it('does not keep an isolated leader from stepping down when given an offset beyond the log end', async () => {
    const { world, driver, proposals } = await startLeader({ semiSyncOnTimeout: 'degrade' });
    const all = { isr: nodes(1, 2, 3), semiSyncMembers: nodes(1, 2, 3) };
    const details = { ...all, partitionEpoch: partitionEpoch(2) };
    driver.step({
      kind: 'metadata',
      metadata: metadata(details, { semiSyncOnTimeout: 'degrade' }),
    });
    for (const follower of [2, 3]) report(driver, follower, 1);
    const beyond = { ...request, endOffset: offset(1_000_000), timeoutMs: 10 };
    const reply = awaitStored(driver, beyond, world.clock, waiter());
    for (const id of [2, 3]) {
      const follower = { follower: nodeId(id), brokerEpoch: brokerEpoch(id), stream: 1 };
      driver.step({ kind: 'follower-closed', ...follower, nowMs: world.clock.now() });
    }
    await world.settle(5_001);
    driver.step({ kind: 'timer', nowMs: world.clock.now(), ableToServeMs: 5_001 });
    expect(await world.run(reply)).toMatchObject({ reached: false });
    expect(proposals).toMatchObject([{ isr: [{ nodeId: 1 }], offeredTo: 2 }]);
  });

  it('confirms only the records that survived a leader change', async () => {
    const { world, driver, produce } = await startLeader();
    const isr = { isr: nodes(1, 3), partitionEpoch: partitionEpoch(2) };
    driver.step({ kind: 'metadata', metadata: metadata({ leaderEpoch: leaderEpoch(2), ...isr }) });
    await world.settle();
    const send = (end: number) =>
      awaitStored(
        driver,
        { ...request, acks: 'leader', endOffset: offset(end) },
        world.clock,
        waiter(),
      );
    expect(await world.run(send(1))).toMatchObject({ reached: true, storedBy: [1] });
    await expect(world.run(send(2))).rejects.toMatchObject({ code: 'LEADERSHIP_LOST' });
    await produce();
    expect(driver.log.storedEnd).toBe(2);
    await expect(world.run(send(2))).rejects.toMatchObject({ code: 'LEADERSHIP_LOST' });
  });

  it.each([
    [{ acks: 'leader' }, true],
    [{ acks: 'all' }, false],
    [{ acks: 'unspecified' }, false],
    [{ replicas: 2 }, true],
    [{ replicas: 3 }, false],
  ] as const)(
    'with %o and the record on a non-ISR follower only, reached is %s',
    async (level, reached) => {
      const { driver } = await startLeader();
      report(driver, 2, 1);
      report(driver, 3, 0);
      const rpc = apiFixture({ partitions: singlePartition(driver) });
      const channel = await rpc.start();
      const reply = await rpc.settled(
        channel.unary(produceService.awaitStored, { ...request, ...level }, { timeoutMs: 5_000 }),
      );
      expect(reply).toEqual({ reached, storedBy: [1, 2], isrSize: 2 });
    },
  );

  /** Starts a request and lets it wait for 30 seconds. */
  async function longWait(level: Partial<typeof request>) {
    const leader = await startLeader(
      {},
      scriptedLeader(() => {}),
    );
    const { world, driver } = leader;
    let polls = 0;
    const clock: Clock = {
      wall: () => world.clock.wall(),
      soon: (callback) => world.clock.soon(callback),
      now: () => world.clock.now(),
      after: (ms: number, callback: () => void) => {
        polls++;
        return world.clock.after(ms, callback);
      },
    };
    const reply = awaitStored(driver, { ...request, timeoutMs: 60_000, ...level }, clock, waiter());
    await world.settle(30_000);
    return { ...leader, reply, polls: () => polls };
  }

  it('responds as soon as the high watermark arrives, even after a long wait', async () => {
    const { driver, reply } = await longWait({ acks: 'all' });
    report(driver, 3, 1);
    expect(await reply).toMatchObject({ reached: true });
  });

  it('polls only a few times a second during a long wait, however busy the partition is', async () => {
    const { world, driver, produce, commit, reply, polls } = await longWait({ replicas: 3 });
    for (let batch = 0; batch < 100; batch++) await produce().then(commit);
    expect(polls()).toBeLessThan(200);
    report(driver, 2, 1);
    await world.settle(300);
    expect(await reply).toMatchObject({ reached: true, storedBy: [1, 2, 3] });
  });

  it('fails with NOT_LEADER when the leader is deposed during the wait', async () => {
    const { world, driver, reply } = await longWait({ acks: 'all' });
    const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
    driver.step({ kind: 'metadata', metadata: metadata({ leader: nodeId(3), ...next }) });
    await expect(world.run(reply)).rejects.toMatchObject({ code: 'NOT_LEADER' });
  });

  it('fails with NOT_LEADER when the write has a newer leader epoch than this broker', async () => {
    const { world, driver } = await startLeader();
    const reply = awaitStored(
      driver,
      { ...request, leaderEpoch: leaderEpoch(2) },
      world.clock,
      waiter(),
    );
    await expect(reply).rejects.toMatchObject({ code: 'NOT_LEADER' });
  });

  it('fails with INVALID_REQUEST when the leader epoch is missing', async () => {
    const { world, driver } = await startLeader();
    const reply = awaitStored(
      driver,
      { ...request, leaderEpoch: leaderEpoch(0) },
      world.clock,
      waiter(),
    );
    await expect(reply).rejects.toMatchObject({ code: 'INVALID_REQUEST' });
  });

  it('does not reveal to an unauthenticated client whether a topic exists', async () => {
    expect(await lookupError({}, 'UNKNOWN_TOPIC')).toMatchObject({ code: 'UNAUTHENTICATED' });
  });

  it('redirects to the leader when the partition is hosted elsewhere', async () => {
    const headers = { authorization: 'Bearer secret' };
    const error = await lookupError(headers, 'NOT_LEADER');
    expect(error).toMatchObject({ code: 'NOT_LEADER', retriable: true, details: { leader: '2' } });
  });

  /** Returns the error that a client gets when the partition lookup fails with `code`. */
  async function lookupError(headers: RpcHeaders, code: ErrorCode): Promise<unknown> {
    const failure = createFailure(code, { details: { leader: 2 } });
    const partitions = fakePartitions(() => ({ kind: 'failed', failure }));
    const rpc = apiFixture({ partitions, tokens: 'secret anna produce' });
    const channel = await rpc.start();
    const call = channel.unary(produceService.awaitStored, request, { timeoutMs: 1_000, headers });
    const error = await rpc.settled(call).catch((caught: unknown) => caught);
    await rpc.close();
    return error;
  }
});
