import { describe, expect, it } from 'vitest';
import {
  decideFeatureLevel,
  decideProducerIds,
  decideVoters,
} from '../../../../controller/state/core/cluster.ts';
import { nodeId, storageId } from '../../../../proto/model/ids.ts';
import { brokerEpoch } from '../../../../proto/model/offset.ts';
import { uuid } from '../../../proto/metadata/metadata-builders.ts';
import { DecisionWorld, rejection } from '../decision-world.ts';

describe('decideProducerIds', () => {
  it('allocates disjoint blocks and rejects a stale broker epoch', () => {
    const world = new DecisionWorld();
    const ask = (id: number) => ({ nodeId: nodeId(id), brokerEpoch: world.broker(id).brokerEpoch });
    const blocks = [1, 2, 1].map((id) => world.commit(decideProducerIds(world.image, ask(id))));
    expect(blocks.map(({ first }) => first)).toEqual([0, 1000, 2000]);
    const stale = { nodeId: nodeId(1), brokerEpoch: brokerEpoch(1) };
    expect(rejection(decideProducerIds(world.image, stale)).code).toBe('STALE_BROKER_EPOCH');
  });
});

describe('decideFeatureLevel', () => {
  const worldAtLevel2 = (): DecisionWorld => {
    const world = new DecisionWorld([1]);
    world.image = { ...world.image, featureLevel: 2 };
    return world;
  };
  /** Controller-only nodes, numbered from 7. */
  const voters = (...levels: (number | undefined)[]) =>
    levels.map((maxFeatureLevel, i) => ({ nodeId: nodeId(7 + i), maxFeatureLevel }));

  it.each([
    [2, voters(3, 3), 'node 1 supported only up to level 2 when it last started'],
    [3, voters(3, 2), 'node 8 supported only up to level 2 when it last started'],
    [3, voters(3, undefined), 'node 8 has not connected to the active controller'],
  ])(
    'names the node that prevents an upgrade (%#)',
    (maxFeatureLevel, controllers, blockedReason) => {
      const world = worldAtLevel2();
      world.commit(world.register(1, 2, { maxFeatureLevel }));
      const ask = (level: number) => decideFeatureLevel(world.image, level, controllers);
      expect(world.commit(ask(0))).toEqual({ level: 2, blockedReason });
      expect(rejection(ask(3)).message).toBe(
        `cannot set feature level 3; expected 2 to 2: ${blockedReason}`,
      );
    },
  );

  it('raises the level to the highest that all nodes support and never lowers it', () => {
    const world = worldAtLevel2();
    world.commit(world.register(1, 2, { maxFeatureLevel: 4 }));
    world.commit(world.register(2, 1, { maxFeatureLevel: 3 }));
    expect(rejection(decideFeatureLevel(world.image, 4, voters(6)))).toMatchObject({
      code: 'UNSUPPORTED_VERSION',
      details: { from: 2, to: 3 },
    });
    expect(world.commit(decideFeatureLevel(world.image, 0, voters(6)))).toMatchObject({ level: 3 });
    expect(world.image.featureLevel).toBe(3);
    expect(rejection(decideFeatureLevel(world.image, 2, voters(6))).code).toBe(
      'UNSUPPORTED_VERSION',
    );
    expect(decideFeatureLevel(world.image, 0, voters(6))).toMatchObject({ records: [] });
    expect(rejection(world.register(3, 1, { maxFeatureLevel: 2 })).code).toBe(
      'UNSUPPORTED_VERSION',
    );
  });
});

const member = (id: number, isLearner = false) => ({
  nodeId: nodeId(id),
  storageId: storageId(uuid(id)),
  host: 'localhost',
  port: 9093,
  isLearner,
});

describe('decideVoters', () => {
  it('rejects a voter set that has no voter or a duplicate node', () => {
    const world = new DecisionWorld();
    world.commit(decideVoters(world.image, [member(1), member(2, true)], 'added'));
    expect(world.image.voters.length).toBe(2);
    expect(decideVoters(world.image, world.image.voters, 'again')).toMatchObject({ records: [] });
    for (const voters of [[], [member(1, true)], [member(1), member(1)]]) {
      expect(rejection(decideVoters(world.image, voters, 'test')).code).toBe('INVALID_VOTERS');
    }
  });

  it.each([
    ['another disk', { storageId: storageId(uuid(99)) }],
    ['an earlier copy of its disk', { lastBrokerEpoch: undefined }],
  ])('emits voter-storage-lost when a voter restarts with %s', (_, change) => {
    const world = new DecisionWorld();
    const { storageId: storage } = world.broker(2);
    world.commit(
      decideVoters(world.image, [member(1), { ...member(2), storageId: storage }], 'added'),
    );
    world.restart(2, 2);
    expect(world.events.map(({ kind }) => kind)).not.toContain('voter-storage-lost');
    world.restart(2, 3, change);
    expect(world.events).toContainEqual(
      expect.objectContaining({ kind: 'voter-storage-lost', subject: 'controller 2' }),
    );
  });
});
