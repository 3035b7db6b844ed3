import { describe, expect, it } from 'vitest';
import type { HighwaterError } from '../../../../proto/model/errors.ts';
import { partitionKey } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { commitRequest, FakeConnection, key, loadCoordinator } from './coordinator-fixture.ts';
import { imageWithTopics, joinRequest, topicIdFor } from './group-builders.ts';

describe('group coordinator for one __groups partition', () => {
  it('sends an assignment only after it is committed', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    await time.advance(1);
    expect(connection.assignments).toEqual([]);
    log.acknowledge();
    expect(connection.assignments).toEqual([[1, 4]]);
  });

  it('keeps acknowledged offsets and assignments across a failover', async () => {
    const before = await loadCoordinator();
    before.coordinator.join('g', joinRequest('m1', ['a']), new FakeConnection());
    await before.time.advance(1);
    before.log.acknowledge();
    const committing = before.coordinator.commit('g', commitRequest('m1', 1, 7));
    await before.time.advance(1);
    before.log.acknowledge();
    expect(await committing).toEqual([undefined]);

    const { time, log, coordinator } = await loadCoordinator(before.log.batches);
    const read = await coordinator.read('g', (state) => state?.offsets.get(key)?.offset);
    expect(read).toBe(7);
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    await time.advance(1);
    expect(connection.assignments).toEqual([[1, 4]]);
    expect(log.batches).toHaveLength(before.log.batches.length);
  });

  it('does not return an offset before it is committed', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const committing = coordinator.commit('g', commitRequest('', -1, 7));
    const reading = coordinator.read('g', (state) => state?.offsets.get(key)?.offset);
    let isRead = false;
    void reading.then(() => (isRead = true));
    await time.advance(1);
    await Promise.resolve();
    expect(isRead).toBe(false);
    log.acknowledge();
    expect(await committing).toEqual([undefined]);
    expect(await reading).toBe(7);
  });

  it('confirms that a member left only if the write to __groups commits', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const [connection, late] = [new FakeConnection(), new FakeConnection()];
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    coordinator.join('g', joinRequest('m2', ['a']), late);
    await time.advance(1);
    log.acknowledge();
    coordinator.leave('g', 'm1');
    await time.advance(1);
    expect(connection.ended).toBeUndefined();
    log.acknowledge();
    expect(connection.ended).toBe('cleanly');
    coordinator.leave('g', 'm2');
    await time.advance(1);
    log.acknowledge('LEADERSHIP_LOST');
    expect(late.ended).toMatchObject({ code: 'NOT_COORDINATOR' });
  });

  it('closes after a failed append and acknowledges nothing', async () => {
    const { time, log, coordinator, failures } = await loadCoordinator();
    const connection = new FakeConnection();
    const committing = coordinator.commit('g', commitRequest('', -1, 7));
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    await time.advance(1);
    const outcome = committing.catch((error: HighwaterError) => error.code);
    log.acknowledge('LEADERSHIP_LOST');
    expect(failures).toEqual(['LEADERSHIP_LOST']);
    expect(await outcome).toBe('NOT_COORDINATOR');
    expect(connection.assignments).toEqual([]);
    expect(connection.ended).toMatchObject({ code: 'NOT_COORDINATOR' });
    expect(() => coordinator.join('g', joinRequest('m1', ['a']), new FakeConnection())).toThrow(
      /no longer the coordinator/,
    );
  });

  it.each([
    ['fails every decision of the same tick', undefined],
    ['still fails cleanly when the log has just rejected the previous batch', 'NOT_LEADER'],
  ] as const)('an applied group change that cannot be stored %s', async (_, failure) => {
    const { time, log, coordinator, failures } = await loadCoordinator();
    log.failure = failure;
    const commit = commitRequest('', -1, 7);
    const metadata = 'x'.repeat(5 * 1024 * 1024);
    const long = { ...commit, offsets: commit.offsets.map((entry) => ({ ...entry, metadata })) };
    const earlier = (failure ? [long, long] : [commit]).map((entry) =>
      coordinator.commit('g0', entry),
    );
    const join = { ...joinRequest('m1', ['a']), sessionTimeoutMs: Number.NaN };
    coordinator.join('g1', join, new FakeConnection());
    const committing = [...earlier, coordinator.commit('g2', commit)];
    for (const outcome of await time.complete(Promise.allSettled(committing), 1_000))
      expect(outcome).toMatchObject({ status: 'rejected', reason: { code: 'NOT_COORDINATOR' } });
    expect(failures).toEqual([failure ?? 'INVALID_REQUEST']);
  });

  it('expires a silent member and keeps one that heartbeats', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const [silent, active] = [new FakeConnection(), new FakeConnection()];
    coordinator.join('g', joinRequest('m1', ['a'], { sessionTimeoutMs: 2_000 }), silent);
    coordinator.join('g', joinRequest('m2', ['a'], { sessionTimeoutMs: 2_000 }), active);
    for (let ms = 0; ms < 3_000; ms += 200) {
      coordinator.heartbeat('g', 'm2');
      await time.advance(200);
      coordinator.onTimer();
      log.acknowledge();
    }
    expect(silent.ended).toMatchObject({ code: 'UNKNOWN_MEMBER' });
    expect(active.ended).toBeUndefined();
    expect(active.assignments.at(-1)).toEqual([3, 4]);
  });

  it('proves its leadership with a write before responding to members when the broker lease has expired', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    await time.advance(1);
    log.acknowledge();
    const responses: string[] = [];
    coordinator.heartbeat('g', 'm1', () => responses.push('with the lease'));
    log.isLeaseHeld = false;
    coordinator.heartbeat('g', 'm1', () => responses.push('without'));
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    await time.advance(1);
    expect(responses).toEqual(['with the lease']);
    expect(connection.assignments).toEqual([[1, 4]]);
    log.acknowledge();
    expect(responses).toEqual(['with the lease', 'without']);
    expect(connection.assignments).toEqual([
      [1, 4],
      [1, 4],
    ]);
    const later = await loadCoordinator(log.batches);
    expect(await later.coordinator.readAll(({ group, members }) => [group, members.size])).toEqual([
      ['g', 1],
    ]);
  });

  it.each([
    ['on the same coordinator', (left: Awaited<ReturnType<typeof loadCoordinator>>) => left],
    [
      'after a failover',
      ({ log }: Awaited<ReturnType<typeof loadCoordinator>>) => loadCoordinator(log.batches),
    ],
  ])('expires offsets relative to when the last member left, %s', async (_, then) => {
    const before = await loadCoordinator();
    before.coordinator.join('g', joinRequest('m1', ['a']), new FakeConnection());
    const committing = before.coordinator.commit('g', commitRequest('m1', 1, 7));
    await before.time.advance(5_000);
    before.coordinator.leave('g', 'm1');
    await before.time.advance(1);
    before.log.acknowledge();
    expect(await committing).toEqual([undefined]);

    const { time, log, coordinator } = await then(before);
    const offsets = async () => {
      const reading = coordinator.read('g', (state) => state?.offsets.size);
      await time.advance(1);
      log.acknowledge();
      return reading;
    };
    await time.advance(5_500 - time.now());
    coordinator.expireOffsets({ nowMs: time.clock.wall(), retentionMs: 1_000 });
    expect(await offsets()).toBe(1);
    await time.advance(1_000);
    coordinator.expireOffsets({ nowMs: time.clock.wall(), retentionMs: 1_000 });
    expect(await offsets()).toBeUndefined();
  });

  it('does not count a coordinator stall against a session', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    const timerAfter = async (ms: number): Promise<void> => {
      await time.advance(ms);
      coordinator.onTimer();
      log.acknowledge();
    };
    await timerAfter(100);
    await timerAfter(60_000);
    expect(connection.ended).toBeUndefined();
    for (let at = 0; at < 11; at++) await timerAfter(1_000);
    expect(connection.ended).toMatchObject({ code: 'UNKNOWN_MEMBER' });
  });

  it('rejects an oversized subscription without affecting other groups', async () => {
    const { time, log, coordinator, failures } = await loadCoordinator();
    const [connection, other] = [new FakeConnection(), new FakeConnection()];
    coordinator.join('h', joinRequest('m9', ['a']), other);
    const long = 'x'.repeat(9 * 1024 * 1024);
    expect(() => coordinator.join('g', joinRequest('m0', [long]), connection)).toThrow(/topic/);
    await time.advance(1);
    log.acknowledge();
    expect(failures).toEqual([]);
    expect(other.ended).toBeUndefined();
    expect(other.assignments).toEqual([[1, 4]]);
  });

  it('rejects a join once the subscriptions of the group would not fit in one batch', async () => {
    const { time, coordinator, failures } = await loadCoordinator();
    const names = Array.from({ length: 1_000 }, (_, at) => `${at}-${'x'.repeat(200)}`);
    const join = (): void => {
      for (let at = 0; at < 60; at++)
        coordinator.join('g', joinRequest(`m${at}`, names), new FakeConnection());
    };
    expect(join).toThrow(/subscribe/);
    await time.advance(1);
    expect(failures).toEqual([]);
  });

  it('splits a large offset commit or group deletion across batches', {
    tags: 'slow',
  }, async () => {
    const { time, log, coordinator, failures } = await loadCoordinator();
    const group = 'g'.repeat(255);
    const metadata = 'n'.repeat(4_096);
    const offsets = Array.from({ length: 24_000 }, (_, at) => ({
      partition: partitionKey(topicIdFor('a'), at),
      offset: offset(at),
      leaderEpoch: leaderEpoch(1),
      metadata: at < 2_500 ? metadata : '',
      committedAtMs: 0,
    }));
    const committed = coordinator.commit(group, { memberId: '', generation: -1, offsets });
    await time.advance(1);
    log.acknowledge();
    await committed;
    const deleted = coordinator.delete(group);
    await time.advance(1);
    log.acknowledge();
    await deleted;
    expect(failures).toEqual([]);
    const later = await loadCoordinator(log.batches);
    expect(await later.coordinator.readAll((state) => state.group)).toEqual([]);
  });

  it('keeps serving a group whose topics grow beyond the partition limit', {
    tags: 'slow',
  }, async () => {
    let grown = imageWithTopics({ a: 10, b: 10 });
    const { time, log, coordinator, failures } = await loadCoordinator([], () => grown);
    const [connection, later, other] = [
      new FakeConnection(),
      new FakeConnection(),
      new FakeConnection(),
    ];
    coordinator.join('g', joinRequest('m1', ['a', 'b']), connection);
    coordinator.join('h', joinRequest('m9', ['b']), other);
    const settled = async (): Promise<void> => {
      await time.advance(1);
      log.acknowledge();
    };
    await settled();
    grown = imageWithTopics({ a: 100_000, b: 10 });
    coordinator.topicsChanged();
    await settled();
    expect(failures).toEqual([]);
    expect(connection.assignments.at(-1)).toEqual([2, 40_000]);
    expect(other.assignments.at(-1)).toEqual([1, 10]);
    coordinator.join('g', joinRequest('m2', ['a', 'b']), later);
    await settled();
    expect(later.ended).toBeUndefined();
    expect(() => coordinator.join('i', joinRequest('m3', ['a']), new FakeConnection())).toThrow(
      /at most 40000/,
    );
  });

  it('fails a read when an earlier in-flight write fails', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const committing = coordinator.commit('g', commitRequest('', -1, 7));
    await time.advance(1);
    const outcomes = Promise.allSettled([
      committing,
      coordinator.read('g', (state) => state?.offsets.size),
    ]);
    log.acknowledge('LEADERSHIP_LOST');
    expect(await outcomes).toMatchObject([{ status: 'rejected' }, { status: 'rejected' }]);
  });

  it('fails group changes made just before it closes instead of appending them', async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const committing = coordinator.commit('g', commitRequest('', -1, 7));
    coordinator.close();
    await expect(committing).rejects.toMatchObject({ code: 'NOT_COORDINATOR' });
    await time.advance(1);
    expect(log.batches).toEqual([]);
  });

  it('assigns a topic created while the log was unwritable once it is writable again', async () => {
    let image = imageWithTopics({});
    const { time, log, coordinator } = await loadCoordinator([], () => image);
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest('m1', ['a']), connection);
    await time.advance(1);
    image = imageWithTopics({ a: 2 });
    log.isWritable = false;
    coordinator.topicsChanged();
    await time.advance(1);
    expect(log.batches).toHaveLength(1);
    log.isWritable = true;
    coordinator.onTimer();
    await time.advance(1);
    log.acknowledge();
    expect(connection.assignments.at(-1)).toEqual([2, 2]);
  });
});

describe('limit on partitions per consumer group', () => {
  const image = imageWithTopics({ a: 34_000, b: 34_000, c: 34_000 });

  async function afterSubscribing(topics: readonly string[]) {
    const fixture = await loadCoordinator([], () => image);
    const connection = new FakeConnection();
    for (const topic of topics) {
      fixture.coordinator.join('g', joinRequest('m', [topic]), connection);
      await fixture.time.advance(1);
      fixture.log.acknowledge();
    }
    return { ...fixture, connection };
  }

  it('keeps the log loadable when a member switches topics without releasing any', {
    tags: 'slow',
  }, async () => {
    const { log, failures } = await afterSubscribing(['a', 'b', 'c']);
    expect(failures).toEqual([]);
    const next = await loadCoordinator(log.batches, () => image);
    expect(next.coordinator.isReady).toBe(true);
  });

  it('assigns partitions held back by the limit once others are released', {
    tags: 'slow',
  }, async () => {
    const { time, log, coordinator, connection } = await afterSubscribing(['a', 'b']);
    coordinator.reportOwned('g', { memberId: 'm', generation: 2, partitions: new Set() });
    await time.advance(1);
    log.acknowledge();
    expect(connection.assignments.map(([, count]) => count)).toEqual([34_000, 6_000, 34_000]);
  });
});

describe('group coordinator limits', () => {
  it('counts group changes towards the backlog limit before they are appended', {
    tags: 'slow',
  }, async () => {
    const { time, log, coordinator } = await loadCoordinator();
    const names = Array.from({ length: 1_000 }, (_, at) => `${at}-${'x'.repeat(240)}`);
    const connection = new FakeConnection();
    // A stream delivers all buffered joins in one tick, and each rewrites the whole member.
    const joinRepeatedly = (): void => {
      for (let at = 0; at < 200; at++)
        coordinator.join('g', joinRequest('m1', names, { clientId: `${at}` }), connection);
    };
    expect(joinRepeatedly).toThrow(expect.objectContaining({ code: 'OVERLOADED' }));
    await time.advance(1);
    log.acknowledge();
    expect(await coordinator.read('g', (state) => state?.members.size)).toBe(1);
  });

  it('measures names in bytes, so that a rebalance with multi-byte names fits in one batch', {
    tags: 'slow',
  }, async () => {
    let image = imageWithTopics({});
    const { time, coordinator, failures } = await loadCoordinator([], () => image);
    const names = Array.from({ length: 999 }, (_, at) => `${at}-${'€'.repeat(245)}`);
    const join = async (): Promise<void> => {
      for (let at = 0; at < 8; at++)
        coordinator.join('g', joinRequest(`m${at}`, ['a', ...names]), new FakeConnection());
    };
    const rejection: unknown = await join().catch((error: unknown) => error);
    image = imageWithTopics({ a: 30_000 });
    coordinator.topicsChanged();
    await time.advance(1);
    expect(failures).toEqual([]);
    expect(rejection).toMatchObject({ code: 'INVALID_REQUEST' });
  });

  /** A coordinator at its group limit, with one offset per group. */
});
