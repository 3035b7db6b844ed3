import { describe, expect, it } from 'vitest';
import { decideAlterBroker } from '../../../../../controller/state/core/brokers/dynamic-settings.ts';
import { decideAlterQueue } from '../../../../../controller/state/core/queues.ts';
import { decideReassignment } from '../../../../../controller/state/core/reassignment.ts';
import { replaySnapshot } from '../../../../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../../../../proto/metadata/snapshot.ts';
import { nodeId, partitionNumber } from '../../../../../proto/model/ids.ts';
import { DecisionWorld, rejection, worldWithTopic } from '../../decision-world.ts';

function setDefaults({ image, maintenance }: DecisionWorld, values: Record<string, string>) {
  return decideAlterBroker(
    image,
    { set: new Map(Object.entries(values)), reset: [], resetOthers: true },
    maintenance.transfers,
  );
}

describe('cluster-wide topic defaults', () => {
  it("yield to a topic's own settings, survive a snapshot, and can be reset", () => {
    const world = worldWithTopic([['unclean.recovery', 'wait']]);
    world.commit(
      setDefaults(world, { 'log.retention.ms': '5', 'unclean.leader.election.enable': 'True' }),
    );
    const { topicId, settings } = world.topic('orders');
    expect(settings).toMatchObject({ retentionMs: 5, uncleanRecovery: 'wait' });
    expect(world.createTopic('new').settings.uncleanRecovery).toBe('longest');
    const { image } = replaySnapshot(world.image.revision, snapshotRecords(world.image));
    expect(image.topics.get(topicId)?.settings).toEqual(settings);
    world.commit(setDefaults(world, {}));
    expect(world.topic('orders').settings.retentionMs).toBe(604_800_000);
  });

  it('never apply to internal topics, whether created before or after', () => {
    const world = new DecisionWorld();
    const { settings } = world.createTopic('__groups', { isInternal: true });
    world.commit(
      setDefaults(world, { 'min.insync.replicas': '1', 'default.replication.factor': '1' }),
    );
    expect(world.topic('__groups').settings).toEqual(settings);
    expect(world.createTopic('__locks', { isInternal: true }).settings).toEqual(settings);
    expect(world.partition('__locks').replicas).toHaveLength(3);
    world.createTopic('new');
    expect(world.partition('new').replicas).toHaveLength(1);
  });

  it('raise partition epochs and clear the ELR when they lower the min ISR', () => {
    const world = worldWithTopic();
    world.commit(setDefaults(world, { 'min.insync.replicas': '3' }));
    world.propose(world.proposal('orders', [1, 2]));
    expect(world.partition('orders')).toMatchObject({ elr: [3], partitionEpoch: 3 });
    world.commit(setDefaults(world, {}));
    expect(world.partition('orders')).toMatchObject({ elr: [], partitionEpoch: 4 });
  });

  it('let a topic with fewer replicas than their min ISR be reassigned', () => {
    const world = new DecisionWorld();
    world.commit(setDefaults(world, { 'min.insync.replicas': '3' }));
    world.createTopic('single', { assignment: [[nodeId(1)]] });
    const move = { topic: 'single', partition: partitionNumber(0), replicas: [nodeId(2)] };
    world.commit(decideReassignment(world.image, move, world.maintenance.transfers));
    expect(world.partition('single').adding).toEqual([2]);
  });

  it.each([
    ['log.cleanup.policy', 'compact', 'topic "orders" must keep'],
    ['log.retention.ms', '1', 'in topic "orders", local.retention.ms=2 keeps more'],
    ['log.retention.hours', '1', 'set log.retention.ms instead'],
    ['num.partitions', '0', 'expected an integer from 1'],
  ])('refuse %s=%s in a cluster with a tiered topic', (name, value, reason) => {
    const world = worldWithTopic([
      ['remote.storage.enable', 'true'],
      ['local.retention.ms', '2'],
    ]);
    expect(rejection(setDefaults(world, { [name]: value })).message).toContain(reason);
  });
});

it("a queue's dead-letter topic must have the prefix that is set for the cluster", () => {
  const world = worldWithTopic();
  world.commit(setDefaults(world, { 'errors.deadletterqueue.topic.name.prefix': 'dlq.' }));
  const set = new Map([['errors.deadletterqueue.topic.name', 'orders']]);
  const request = { name: 'mail', set, reset: [], createIfMissing: true };
  expect(rejection(decideAlterQueue(world.image, request, '')).message).toContain(
    'must start with "dlq."',
  );
});
