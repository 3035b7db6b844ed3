import { describe, expect, it } from 'vitest';
import type { GroupCoordinator } from '../../../../broker/coordinator/group/group-coordinator.ts';
import { findTopicChange } from '../../../../broker/coordinator/group/subscriptions.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { totalLength } from '../../../../proto/model/primitives/buffer-retention.ts';
import { after, state } from '../../../proto/metadata/metadata-builders.ts';
import { FakeConnection, loadCoordinator } from './coordinator-fixture.ts';
import { imageWithTopics, joinRequest, topicIdFor } from './group-builders.ts';

describe('group coordinator on a topic change', () => {
  const before = imageWithTopics({ a: 1, z: 1 });
  const otherA = { topicId: topicIdFor('x'), name: 'a', isInternal: false, config: new Map() };
  const recreated = record('topicCreated', { ...otherA, partitions: [state([1])] });

  it.each([
    ['gains partitions', imageWithTopics({ a: 2, z: 1 }), ['named', 'matched']],
    ['is deleted', imageWithTopics({ z: 1 }), ['named', 'matched']],
    ['is recreated', after(imageWithTopics({ z: 1 }), recreated), ['named', 'matched']],
    ['is created', imageWithTopics({ a: 1, b: 1, z: 1 }), ['matched']],
    ['without subscribers is created', imageWithTopics({ a: 1, c: 1, z: 1 }), []],
  ])('rebalances only the subscribed groups when a topic %s', async (_, changed, groups) => {
    let image = before;
    const { time, log, coordinator } = await loadCoordinator([], () => image);
    const subscription = { topics: [], pattern: '[ab]' };
    coordinator.join('named', joinRequest('m1', ['z']), new FakeConnection());
    coordinator.join('named', joinRequest('m2', ['a']), new FakeConnection());
    coordinator.join('matched', joinRequest('m1', [], { subscription }), new FakeConnection());
    coordinator.join('other', joinRequest('m1', ['z']), new FakeConnection());
    const generations = async () => {
      const reading = coordinator.readAll(({ group, generation }) => [group, generation] as const);
      await time.advance(1);
      log.acknowledge();
      return new Map(await reading);
    };
    const first = await generations();
    image = changed;
    coordinator.topicsChanged(findTopicChange(before, image));
    const rebalanced = [...(await generations())].filter(([group, at]) => at !== first.get(group));
    expect(rebalanced.map(([group]) => group)).toEqual(groups);
  });

  it('does not rebalance a group whose subscribed topics are unchanged', async () => {
    let image = before;
    const { time, log, coordinator } = await loadCoordinator([], () => image);
    coordinator.join('g', joinRequest('m1', ['a']), new FakeConnection());
    await time.advance(1);
    // A rebalance would be visible: it would assign the second partition, which the coordinator has not
    // seen.
    image = imageWithTopics({ a: 2, b: 1 });
    coordinator.topicsChanged(findTopicChange(imageWithTopics({ a: 2 }), image));
    await time.advance(1);
    expect(log.batches).toHaveLength(1);
  });
});

describe('group coordinator under a write backlog', () => {
  const image = imageWithTopics({ a: 3_200 });
  const names = Array.from({ length: 8 }, (_, at) => `m${at}`);
  /**
   * The approximate size of all member records, which list each partition as held and as target.
   */
  const groupBytes = 3_200 * 100;

  type Fixture = Awaited<ReturnType<typeof loadCoordinator>>;

  async function afterJoinBurst(): Promise<Fixture> {
    const fixture = await loadCoordinator([], () => image);
    for (const name of names)
      fixture.coordinator.join('g', joinRequest(name, ['a']), new FakeConnection());
    await fixture.time.advance(1);
    return fixture;
  }

  /** The size of each member's target assignment after the next timer. */
  async function targets({ time, log, coordinator }: Fixture): Promise<number[] | undefined> {
    coordinator.onTimer();
    const reading = coordinator.read('g', (state) => state && [...state.members.values()]);
    await time.advance(1);
    log.acknowledge();
    return (await reading)?.map(({ target }) => target.size);
  }

  it('combines a burst of joins, or of leaves, into one rebalance', { tags: 'slow' }, async () => {
    const fixture = await afterJoinBurst();
    expect(await targets(fixture)).toEqual(names.map(() => 400));
    expect(totalLength(fixture.log.batches.splice(0))).toBeLessThan(3 * groupBytes);
    for (const name of names.slice(2)) fixture.coordinator.leave('g', name);
    expect(await targets(fixture)).toEqual([1_600, 1_600]);
    expect(totalLength(fixture.log.batches)).toBeLessThan(3 * groupBytes);
  });

  it('runs a deferred rebalance after a failover without reassigning held partitions', async () => {
    const before = await afterJoinBurst();
    const after = await loadCoordinator(before.log.batches, () => image);
    const connection = new FakeConnection();
    after.coordinator.join('g', joinRequest('m1', ['a']), connection);
    expect(await targets(after)).toEqual(names.map(() => 400));
    expect(connection.assignments.map(([, held]) => held)).toEqual([0]);
  });

  it('enforces the partition limit even when the rebalance is deferred', {
    tags: 'slow',
  }, async () => {
    const large = imageWithTopics({ a: 3_200, b: 37_000 });
    const { coordinator } = await loadCoordinator([], () => large);
    coordinator.join('g', joinRequest('m0', ['a']), new FakeConnection());
    expect(() => coordinator.join('g', joinRequest('m1', ['b']), new FakeConnection())).toThrow(
      'at most 40000',
    );
  });

  it.each([
    ['a restarted static member', 'second'],
    ['a reconnecting member', 'first'],
  ])('does not assign its old topics to %s that changed its subscription', async (_, name) => {
    const both = imageWithTopics({ a: 4, b: 2 });
    const { time, log, coordinator } = await loadCoordinator([], () => both, 0);
    coordinator.join('g', joinRequest('first', ['a'], { instanceId: 'one' }), new FakeConnection());
    const connection = new FakeConnection();
    coordinator.join('g', joinRequest(name, ['b'], { instanceId: 'one' }), connection);
    await time.advance(1);
    log.acknowledge();
    expect(connection.assignments.map(([, held]) => held)).toEqual([2]);
  });
});

describe('group coordinator with a slow pattern', () => {
  const names = Array.from({ length: 10 }, (_, at) => `${at}`.padEnd(249, 'x'));
  const image = imageWithTopics(Object.fromEntries(['a', ...names].map((name) => [name, 1])));
  const matching = (pattern: string) =>
    joinRequest('m', [], { subscription: { topics: [], pattern } });
  const slow = matching('.{2,400}');
  const targetSizes = (coordinator: GroupCoordinator) =>
    Array.from(coordinator.peekAll(), ({ members }) => members.get('m')?.target.size);

  it('drops the old topics at once, and serves other groups until it can assign the new ones', async () => {
    const { time, coordinator, runFor } = await loadCoordinator([], () => image);
    coordinator.join('slow', joinRequest('m', ['a']), new FakeConnection());
    coordinator.join('slow', slow, new FakeConnection());
    await time.advance(15);
    coordinator.join('quick', matching('a'), new FakeConnection());
    expect(targetSizes(coordinator)).toEqual([0, 1]);
    await runFor(600);
    expect(targetSizes(coordinator)).toEqual([10, 1]);
  });

  it('is ready at once after a failover, and keeps the assignment until the pattern is matched', async () => {
    const first = await loadCoordinator([], () => image);
    first.coordinator.join('slow', slow, new FakeConnection());
    await first.runFor(600);
    const grown = imageWithTopics(Object.fromEntries(names.map((name) => [name, 2])));
    const { coordinator, runFor } = await loadCoordinator(first.log.batches, () => grown);
    expect([coordinator.isReady, targetSizes(coordinator)]).toEqual([true, [10]]);
    await runFor(600);
    expect(targetSizes(coordinator)).toEqual([20]);
  });
});
