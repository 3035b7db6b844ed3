import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../../../controller/state/core/brokers/intents.ts';
import { decided } from '../../../../../controller/state/core/decision.ts';
import { defaultMaintenanceOptions } from '../../../../../controller/state/core/maintenance.ts';
import { decideReassignment } from '../../../../../controller/state/core/reassignment.ts';
import {
  type CreateTopic,
  decideAddPartitions,
  decideAlterTopic,
  decideCreateTopic,
  decideDeleteTopic,
} from '../../../../../controller/state/core/topics/topics.ts';
import { record } from '../../../../../proto/metadata/records.ts';
import { type NodeId, nodeId, partitionNumber, topicId } from '../../../../../proto/model/ids.ts';
import { uuid } from '../../../../proto/metadata/metadata-builders.ts';
import { DecisionWorld, rejection } from '../../decision-world.ts';

const plain: CreateTopic = {
  name: 'orders',
  partitions: 1,
  replicationFactor: 3,
  config: new Map(),
  assignment: [],
  validateOnly: false,
  isInternal: false,
};
const randomness = { topicId: topicId(uuid(4000)), random: 0.5 };
const lists = (...replicas: number[][]): NodeId[][] => replicas.map((list) => list.map(nodeId));

function create(world: DecisionWorld, change: Partial<CreateTopic>) {
  return decideCreateTopic(world.image, { ...plain, ...change }, randomness);
}

describe('creating a topic', () => {
  it.each<[string, string, Partial<CreateTopic>]>([
    ['INVALID_TOPIC', 'expected 1 to 249', { name: '' }],
    ['INVALID_TOPIC', 'and not . or ..', { name: '.' }],
    ['INVALID_TOPIC', 'and not . or ..', { name: '..' }],
    ['INVALID_TOPIC', 'expected 1 to 249', { name: 'x'.repeat(250) }],
    ['INVALID_TOPIC', '"a/b"', { name: 'a/b' }],
    ['INVALID_TOPIC', '"a\\u0000"', { name: 'a\0' }],
    ['INVALID_TOPIC', '"%2e"', { name: '%2e' }],
    ['INVALID_TOPIC', 'é', { name: 'é' }],
    ['INVALID_TOPIC', 'reserved for an internal topic', { name: '__consumer_offsets' }],
    ['INVALID_TOPIC', 'collides with "a.b"', { name: 'a_b' }],
    ['TOPIC_EXISTS', '"a.b" already exists', { name: 'a.b' }],
    ['INVALID_PARTITIONS', 'partition count 0; expected 1 to 10000', { partitions: 0 }],
    ['INVALID_PARTITIONS', 'expected 1 to 10000', { partitions: 1_000_000_000 }],
    ['INVALID_PARTITIONS', 'expected 1 to', { partitions: 1.5 }],
    ['INVALID_REPLICATION_FACTOR', '0; expected 1 to 3', { replicationFactor: 0 }],
    ['INVALID_REPLICATION_FACTOR', '4; expected 1 to 3', { replicationFactor: 4 }],
    ['INVALID_REASSIGNMENT', 'contains a broker twice', { assignment: lists([1, 2, 2]) }],
    ['INVALID_REASSIGNMENT', 'broker 9 is not registered', { assignment: lists([1, 2, 9]) }],
    ['INVALID_REASSIGNMENT', '0 replicas; expected 1 to 16', { assignment: lists([]) }],
    [
      'INVALID_REASSIGNMENT',
      'same number of replicas',
      { assignment: lists([1, 2, 3], [1, 2]), partitions: 2 },
    ],
    [
      'INVALID_PARTITIONS',
      '5 partitions, but the assignment has 1',
      { assignment: lists([1, 2, 3]), partitions: 5 },
    ],
    ['INVALID_REPLICATION_FACTOR', 'assignment has 2 replicas', { assignment: lists([1, 2]) }],
    ['INVALID_CONFIG', 'did you mean', { config: new Map([['segment.byte', '1']]) }],
    ['INVALID_CONFIG', '-1 to', { config: new Map([['retention.ms', '-5']]) }],
    ['INVALID_CONFIG', 'expected 1 to 3', { config: new Map([['min.insync.replicas', '4']]) }],
    ['INVALID_CONFIG', 'expected 0 to 3', { config: new Map([['semi.sync.replicas', '4']]) }],
  ])('fails with %s and a message containing %s for %o', (code, text, change) => {
    const world = new DecisionWorld();
    world.createTopic('a.b');
    const error = rejection(create(world, change));
    expect(error.code).toBe(code);
    expect(error.message).toContain(text);
  });

  it('defaults to one partition with up to three replicas', () => {
    const given = { partitions: undefined, replicationFactor: undefined };
    for (const [brokers, replicas] of [
      [[1, 2, 3, 4], 3],
      [[1, 2], 2],
      [[1], 1],
    ] as const) {
      const world = new DecisionWorld([...brokers]);
      expect(world.createTopic('t', given).partitions.size).toBe(1);
      expect(world.partition('t').replicas.length).toBe(replicas);
    }
  });

  it('changes nothing with validateOnly', () => {
    const world = new DecisionWorld();
    expect(create(world, { validateOnly: true })).toMatchObject({ records: [], events: [] });
    expect(rejection(create(world, { validateOnly: true, partitions: 0 })).code).toBe(
      'INVALID_PARTITIONS',
    );
  });

  it('picks an active leader and leaves fenced replicas out of the ISR', () => {
    const world = new DecisionWorld();
    world.heartbeat(1, { diskFailing: true });
    world.createTopic('t', { assignment: lists([1, 2, 3]) });
    expect(world.partition('t')).toMatchObject({ leader: 2, isr: [2, 3], replicas: [1, 2, 3] });
    world.createTopic('u', { partitions: 6, replicationFactor: 3 });
    for (const partition of world.topic('u').partitions.values()) {
      expect(partition.replicas[2]).toBe(1);
    }
  });

  it('puts fenced replicas in the ELR when the ISR is below min ISR', () => {
    const world = new DecisionWorld();
    world.heartbeat(1, { diskFailing: true });
    world.createTopic('t', { assignment: lists([1, 2, 3]) });
    expect(world.partition('t')).toMatchObject({ isr: [2, 3], elr: [] });
    world.heartbeat(2, { diskFailing: true });
    world.createTopic('u', { assignment: lists([1, 2, 3]) });
    expect(world.partition('u')).toMatchObject({ leader: 3, isr: [3], elr: [1, 2] });
    const config = new Map([['min.insync.replicas', '1']]);
    world.createTopic('v', { assignment: lists([1, 2, 3]), config });
    expect(world.partition('v')).toMatchObject({ isr: [3], elr: [] });
  });

  it('is rejected while no broker is active', () => {
    const world = new DecisionWorld([1]);
    world.createTopic('there');
    world.heartbeat(1, { diskFailing: true });
    const error = rejection(create(world, { replicationFactor: 1 }));
    expect(error).toMatchObject({
      code: 'BROKER_FENCED',
      message: 'no broker is active; retry shortly',
    });
    expect(rejection(create(world, { name: 'there' })).code).toBe('TOPIC_EXISTS');
    const explicit = rejection(create(world, { assignment: lists([1]), replicationFactor: 1 }));
    expect(explicit.message).toContain('none of brokers 1 is active');
  });

  it('assigns a new ID when reusing the name of a deleted topic', () => {
    const world = new DecisionWorld();
    const first = world.createTopic('t').topicId;
    world.commit(decideDeleteTopic(world.image, 't'));
    expect(world.createTopic('t').topicId).not.toBe(first);
  });
});

describe('changing a topic', () => {
  it('rejects unknown and internal topics', () => {
    const world = new DecisionWorld();
    world.createTopic('__groups', { isInternal: true });
    const set = new Map([['flush', 'os']]);
    for (const [name, code] of [
      ['nope', 'UNKNOWN_TOPIC'],
      ['__groups', 'INVALID_TOPIC'],
    ] as const) {
      expect(rejection(decideDeleteTopic(world.image, name)).code).toBe(code);
      expect(rejection(decideAlterTopic(world.image, { name, set, reset: [] })).code).toBe(code);
      expect(rejection(decideAddPartitions(world.image, { name, total: 9 }, 0)).code).toBe(code);
    }
  });

  it('can increase but not reduce the partition count', () => {
    const world = new DecisionWorld();
    world.createTopic('t', { partitions: 3 });
    for (const total of [0, 2, 3, 100_001, 10_004]) {
      const error = rejection(decideAddPartitions(world.image, { name: 't', total }, 0));
      expect(error).toMatchObject({ code: 'INVALID_PARTITIONS', details: { from: 4, to: 10_003 } });
    }
    world.commit(decideAddPartitions(world.image, { name: 't', total: 9 }, 0));
    expect([...world.topic('t').partitions.keys()]).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8]);
    const leaders = [...world.topic('t').partitions.values()].map(({ leader }) => leader);
    for (const id of [1, 2, 3]) expect(leaders.filter((leader) => leader === id).length).toBe(3);
  });

  it('gives new partitions the target replica count while partition 0 is being reassigned', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('t', { assignment: lists([1, 2, 3]) });
    world.propose(world.proposal('t', [1, 2, 3], { semiSync: 'open', semiSyncReplicas: 2 }));
    const move = { topic: 't', partition: partitionNumber(0), replicas: [1, 2, 4].map(nodeId) };
    world.commit(decideReassignment(world.image, move));
    world.propose(world.proposal('t', [1, 2, 3, 4]));
    expect(world.partition('t')).toMatchObject({ replicas: [1, 2, 4, 3], removing: [3] });
    world.commit(decideAddPartitions(world.image, { name: 't', total: 2 }, 0));
    expect(world.partition('t', 1).replicas.length).toBe(3);
  });

  it('gives new partitions the original replica count while a reassignment to fewer replicas can still be cancelled', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('t', { assignment: lists([1, 2, 3]) });
    const move = { topic: 't', partition: partitionNumber(0), replicas: [nodeId(4)] };
    world.commit(decideReassignment(world.image, move));
    world.commit(decideAddPartitions(world.image, { name: 't', total: 2 }, 0));
    expect(world.partition('t', 1).replicas.length).toBe(3);
  });

  it('sets and resets settings, and commits nothing for unchanged values', () => {
    const world = new DecisionWorld();
    world.createTopic('t');
    const alter = (set: [string, string][], reset: string[] = []) =>
      decideAlterTopic(world.image, { name: 't', set: new Map(set), reset });
    world.commit(
      alter([
        ['flush', 'os'],
        ['retention.ms', '1000'],
      ]),
    );
    expect(world.topic('t').settings).toMatchObject({ flush: 'os', retentionMs: 1000 });
    expect(alter([['flush', 'os']])).toMatchObject({ records: [] });
    const again = Array.from({ length: 10_000 }, () => 'flush');
    expect(alter([], again)).toMatchObject({ events: [{ details: { reset: 'flush' } }] });
    world.commit(alter([], ['flush']));
    expect(world.topic('t').settings.flush).toBe('ack');
    expect([...world.topic('t').config.keys()]).toEqual(['retention.ms']);
    expect(rejection(alter([['flush', 'os']], ['flush'])).code).toBe('INVALID_CONFIG');
    expect(rejection(alter([], ['flish'])).message).toContain('did you mean');
    expect(rejection(alter([['min.insync.replicas', '4']])).message).toContain('expected 1 to 3');
  });

  it('raises partition epochs and updates the ELR when min ISR changes', () => {
    const world = new DecisionWorld();
    world.createTopic('t', {
      assignment: lists([1, 2, 3]),
      config: new Map([['min.insync.replicas', '3']]),
    });
    world.propose(world.proposal('t', [1, 2]));
    expect(world.partition('t')).toMatchObject({ elr: [3], partitionEpoch: 2 });
    const set = new Map([['min.insync.replicas', '2']]);
    world.commit(decideAlterTopic(world.image, { name: 't', set, reset: [] }));
    expect(world.partition('t')).toMatchObject({ elr: [], partitionEpoch: 3 });
    const other = new Map([['retention.ms', '5']]);
    world.commit(decideAlterTopic(world.image, { name: 't', set: other, reset: [] }));
    expect(world.partition('t').partitionEpoch).toBe(3);
  });

  it('preserves settings from a newer version and allows resetting them', () => {
    const world = new DecisionWorld();
    const later = { 'later.ms': '9', 'semi.sync.replicas': 'all' };
    const changed = {
      topicId: world.createTopic('t').topicId,
      config: new Map(Object.entries(later)),
    };
    world.commit(decided(undefined, [record('topicConfigChanged', changed)]));
    const alter = (set: [string, string][], reset: string[] = []) =>
      decideAlterTopic(world.image, { name: 't', set: new Map(set), reset });
    world.commit(alter([['flush', 'os']]));
    expect(Object.fromEntries(world.topic('t').config)).toEqual({ ...later, flush: 'os' });
    expect(rejection(alter([['later.ms', '10']])).code).toBe('INVALID_CONFIG');
    world.commit(alter([], Object.keys(later)));
    expect(Object.fromEntries(world.topic('t').config)).toEqual({ flush: 'os' });
  });
});

describe('topic replicas as brokers join and leave', () => {
  it('grows an internal topic to three replicas as brokers join', () => {
    const world = new DecisionWorld([1]);
    world.createTopic('__groups', { isInternal: true });
    world.createTopic('orders');
    for (const id of [2, 3, 4]) world.restart(id, 1);
    world.nowMs += defaultMaintenanceOptions.rebalanceIntervalMs;
    world.settle();
    const { adding } = world.partition('__groups');
    expect(adding.length).toBe(2);
    world.propose(world.proposal('__groups', [1, ...adding]));
    world.nowMs += defaultMaintenanceOptions.rebalanceIntervalMs;
    world.settle();
    const whole = { length: 3 };
    expect(world.partition('__groups')).toMatchObject({ replicas: whole, isr: whole, adding: [] });
    expect(world.partition('orders').replicas).toEqual([1]);
  });

  it('uses a drained broker as a follower but not as leader', () => {
    const world = new DecisionWorld();
    world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    world.createTopic('orders', { partitions: 4 });
    for (const { replicas, isr, leader } of world.topic('orders').partitions.values()) {
      expect(new Set(replicas)).toEqual(new Set([1, 2, 3]));
      expect(isr).toEqual(replicas);
      expect(leader).not.toBe(1);
    }
  });

  it('rejects an assignment to a broker that is being removed', () => {
    const world = new DecisionWorld();
    world.commit(decideIntent(world.image, nodeId(3), 'remove'));
    const assignment = lists([1, 2, 3]);
    expect(() => world.createTopic('orders', { assignment })).toThrow('broker 3 is being removed');
  });
});
