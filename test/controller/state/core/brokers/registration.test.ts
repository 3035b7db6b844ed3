import { describe, expect, it } from 'vitest';
import {
  decideRegistration,
  type Registration,
} from '../../../../../controller/state/core/brokers/registration.ts';
import {
  advanceSessionClock,
  brokerPresence,
  type Presence,
} from '../../../../../controller/state/core/brokers/sessions.ts';
import { nodeId, partitionNumber, storageId } from '../../../../../proto/model/ids.ts';
import { brokerEpoch } from '../../../../../proto/model/offset.ts';
import { uuid } from '../../../../proto/metadata/metadata-builders.ts';
import { DecisionWorld, rejection, worldWithTopic } from '../../decision-world.ts';

describe('broker registration', () => {
  it('gives each incarnation a higher epoch, and the same epoch on a retry', () => {
    const world = new DecisionWorld();
    const first = world.broker(2).brokerEpoch;
    expect(world.commit(world.register(2, 2))).toEqual({ brokerEpoch: 'revision' });
    const second = world.broker(2).brokerEpoch;
    expect(second).toBe(world.image.revision);
    expect(second).toBeGreaterThan(first);
    expect(world.commit(world.register(2, 2))).toEqual({ brokerEpoch: second });
  });

  it('marks the replicas of a large broker in batches, and registers it with the last', () => {
    const world = new DecisionWorld();
    const assignment = Array.from({ length: 5 }, () => [1, 2, 3].map(nodeId));
    world.createTopic('orders', { assignment });
    const { brokerEpoch: oldEpoch } = world.broker(2);
    const request = world.registration(2, 2, { storageId: storageId(uuid(999)) });
    const step = (suspects: number) => {
      const earlier = { leaderships: 0, inSync: suspects, suspects };
      return decideRegistration(world.image, request, 'gone', { size: 2, earlier });
    };
    const states = () => world.topic('orders').partitions.values();
    const marked = () => states().filter(({ suspects }) => suspects.includes(nodeId(2))).length;
    for (const suspects of [2, 4]) {
      expect(world.commit(step(suspects - 2))).toMatchObject({ released: { suspects } });
      expect(marked()).toBe(suspects);
      expect(world.broker(2)).toMatchObject({ brokerEpoch: oldEpoch, state: 'stopping' });
    }
    const last = step(4);
    expect(last).toMatchObject({ events: [{ details: { suspects: 5 } }] });
    expect(world.commit(last)).toEqual({ brokerEpoch: 'revision' });
    expect(marked()).toBe(5);
  });

  it('removes a restarted leader from the ISR and starts an election in the same change', () => {
    const world = worldWithTopic();
    world.commit(world.register(1, 2));
    expect(world.partition('orders')).toMatchObject({
      leader: undefined,
      leaderEpoch: 2,
      isr: [2, 3],
      elr: [],
      suspects: [],
      electionCause: 'leader-lost',
    });
    expect(world.broker(1).state).toBe('fenced');
  });

  it.each([
    ['a different data directory', { storageId: storageId(uuid(999)) }],
    ['an emptied directory with the same storage ID', { lastBrokerEpoch: undefined }],
    ['an older broker epoch', { lastBrokerEpoch: brokerEpoch(1) }],
  ])('marks all replicas as possibly missing data when the broker has %s', (_, change) => {
    const world = worldWithTopic();
    world.commit(world.register(2, 2, change));
    expect(world.partition('orders')).toMatchObject({ isr: [1, 3], suspects: [2], leader: 1 });
  });

  it('marks replicas as possibly missing data when the data directory is an older copy', () => {
    const world = worldWithTopic();
    world.heartbeat(2, { storageStamp: 1 });
    expect(world.broker(2).storageStamp).toBe(1);
    world.commit(world.register(2, 2, { storageStamp: 0 }));
    expect(world.partition('orders').suspects).toEqual([2]);
  });

  it('detects a restored data directory even after the controllers have lost recent metadata', () => {
    const world = worldWithTopic();
    world.restart(2, 2, { storageStamp: 5 });
    const { nextStorageStamp } = world.heartbeat(2, {}, true);
    world.heartbeat(2, { storageStamp: nextStorageStamp });
    world.commit(world.register(2, 3, { storageStamp: 5 }));
    expect(world.partition('orders').suspects).toEqual([2]);
  });

  it('assumes no data loss after a crash before the first heartbeat', () => {
    const world = worldWithTopic();
    const known = world.broker(2).brokerEpoch;
    world.commit(world.register(2, 2));
    world.commit(world.register(2, 3, { lastBrokerEpoch: known }));
    expect(world.partition('orders').suspects).toEqual([]);
  });

  it('detects a restored data directory even if the previous process was never unfenced', () => {
    const world = worldWithTopic();
    const older = world.broker(2).brokerEpoch;
    world.restart(2, 2);
    world.propose(world.proposal('orders', [1, 2, 3]));
    world.commit(world.register(2, 3));
    world.commit(world.register(2, 4, { lastBrokerEpoch: older }));
    expect(world.partition('orders').suspects).toEqual([2]);
  });

  it('assumes data loss only for the replicas that the broker reports as damaged', () => {
    const world = worldWithTopic();
    world.createTopic('other', { assignment: [[nodeId(1), nodeId(2)]] });
    const { topicId } = world.topic('orders');
    world.commit(world.register(2, 2, { damaged: [{ topicId, partition: partitionNumber(0) }] }));
    expect(world.partition('orders').suspects).toEqual([2]);
    expect(world.partition('other').suspects).toEqual([]);
  });

  it('marks only flush=os replicas as possibly missing data after a power loss', () => {
    const world = worldWithTopic([['flush', 'os']]);
    world.createTopic('flushed', { assignment: [[nodeId(1), nodeId(2)]] });
    world.commit(world.register(2, 2, { kernelChanged: true }));
    expect(world.partition('orders').suspects).toEqual([2]);
    expect(world.partition('flushed').suspects).toEqual([]);
  });

  it.each([
    ['a process crash without a reboot', { kernelChanged: false }],
    ['a clean shutdown and a reboot', { kernelChanged: true, cleanStop: true }],
  ])('does not mark flush=os replicas as possibly missing data after %s', (_, change) => {
    const world = worldWithTopic([['flush', 'os']]);
    world.commit(world.register(2, 2, change));
    expect(world.partition('orders').suspects).toEqual([]);
  });

  it('empties the ISR and ELR into the last known ELR when all members lose their storage', () => {
    const world = worldWithTopic();
    world.propose(world.proposal('orders', [1]));
    expect(world.partition('orders').elr).toEqual([2, 3]);
    for (const id of [2, 3, 1]) {
      world.commit(world.register(id, 2, { storageId: storageId(uuid(900 + id)) }));
    }
    expect(world.partition('orders')).toMatchObject({
      leader: undefined,
      isr: [],
      elr: [],
      lastKnownElr: [2, 3, 1],
      suspects: [2, 3, 1],
    });
  });

  it.each([
    ['UNSUPPORTED_VERSION', { minFeatureLevel: 4, maxFeatureLevel: 5 }],
    ['INVALID_REQUEST', { port: 0 }],
    ['INVALID_REQUEST', { peerPort: 70_000 }],
    ['INVALID_REQUEST', { host: '' }],
    ['INVALID_REQUEST', { listeners: [{ name: 'outside', host: 'a', port: 0 }] }],
    ['INVALID_REQUEST', { listeners: [{ name: '', host: 'a', port: 1 }] }],
    ['INVALID_REQUEST', { peerHost: '' }],
    ['INVALID_REQUEST', { rack: 'x'.repeat(65) }],
  ])('fails with %s for %o', (code, change) => {
    expect(rejection(new DecisionWorld().register(9, 1, change)).code).toBe(code);
  });
});

function register(
  world: DecisionWorld,
  incarnation: number,
  change: Partial<Registration>,
  presence: Presence,
) {
  return decideRegistration(world.image, world.registration(2, incarnation, change), presence);
}

describe('broker registration with a node ID in use', () => {
  it('rejects a different data directory while the registered broker is alive', () => {
    const world = new DecisionWorld();
    const other = { storageId: storageId(uuid(999)) };
    expect(rejection(register(world, 2, other, 'confirmed')).code).toBe('DUPLICATE_BROKER');
    expect(register(world, 2, other, 'gone').kind).toBe('decided');
    expect(register(world, 2, {}, 'confirmed').kind).toBe('decided');
  });

  it.each([
    ['an older copy', { lastBrokerEpoch: undefined }, ['confirmed', 'presumed']],
    ['the same directory on another host', { peerHost: 'clone' }, ['confirmed']],
    ['the same directory at another port', { peerPort: 1 }, ['confirmed']],
    ['the same directory at the same address', {}, []],
  ])(
    "rejects %s (%o) exactly when the registered broker's liveness is one of %o",
    (_, change, expected) => {
      const world = new DecisionWorld();
      const rejecting = (['confirmed', 'presumed', 'gone'] as const).filter(
        (presence) => register(world, 2, change, presence).kind !== 'decided',
      );
      expect(rejecting).toEqual(expected);
    },
  );

  it('rejects a delayed request from a dead process while its successor is starting', () => {
    const world = new DecisionWorld();
    const late = world.registration(2, 2);
    world.commit(world.register(2, 3));
    expect(rejection(decideRegistration(world.image, late, 'confirmed')).code).toBe(
      'DUPLICATE_BROKER',
    );
    // A broker that crashed before storing its epoch sends the same request.
    expect(decideRegistration(world.image, late, 'gone').kind).toBe('decided');
  });

  it("rejects a delayed request after a controller failover until the registered broker's session expires", () => {
    const world = new DecisionWorld();
    const { sessions } = world.maintenance;
    const late = world.registration(2, 2);
    const decide = () =>
      decideRegistration(world.image, late, brokerPresence(sessions, world.broker(2)));
    world.commit(world.register(2, 3));
    world.settle();
    expect(rejection(decide()).code).toBe('DUPLICATE_BROKER');
    advanceSessionClock(sessions, 2 * sessions.sessionMs);
    expect(decide().kind).toBe('decided');
  });

  it('rejects the second of two nodes that start together, until the first has stopped', () => {
    const world = new DecisionWorld();
    const other = { storageId: storageId(uuid(999)) };
    world.commit(world.register(2, 2));
    expect(rejection(register(world, 3, other, 'confirmed')).code).toBe('DUPLICATE_BROKER');
    world.heartbeat(2);
    expect(rejection(register(world, 3, other, 'confirmed')).code).toBe('DUPLICATE_BROKER');
    world.heartbeat(2, { wantsShutdown: true });
    expect(world.broker(2).state).toBe('fenced');
    expect(register(world, 3, other, 'confirmed').kind).toBe('decided');
  });
});
