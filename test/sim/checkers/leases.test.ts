import { beforeEach, describe, expect, it } from 'vitest';
import type { ProduceResult } from '../../../broker/replication/core/effects.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { World } from '../world.ts';
import { LeaseChecker, type ProduceTarget } from './leases.ts';

function acknowledged(isFallback = false): ProduceResult {
  const receipt = {
    baseOffset: offset(0),
    endOffset: offset(1),
    leaderEpoch: leaderEpoch(1),
    storedBy: [],
    isrSize: 1,
    isFallback,
    isDuplicate: false,
  };
  return { kind: 'acknowledged', receipt };
}

describe('simulation check of leader leases', () => {
  let world: World;
  let nowMs: number;
  let results: ProduceResult[];
  let replica: ProduceTarget;
  let result: ProduceResult;

  beforeEach(() => {
    world = new World(1);
    results = [];
    replica = {
      topicId: 't',
      partition: 0,
      produce: (_write, done) => done(result),
    };
    const broker = { id: 1, now: () => nowMs, leaseUntil: () => 100 };
    new LeaseChecker(world).watch(broker, replica);
  });

  const produce = async (acks: Acks): Promise<void> => {
    replica.produce({ acks } as never, (outcome) => results.push(outcome));
    world.time.clock.soon(() => undefined);
    await world.time.advance(1);
  };

  it.each<[Acks, boolean]>([
    ['none', false],
    ['leader', false],
    ['semi-sync', true],
  ])('fails on acks=%s (fallback: %s) after the lease has expired', async (acks, isFallback) => {
    result = acknowledged(isFallback);
    nowMs = 99;
    await produce(acks);
    nowMs = 100;
    await expect(produce(acks)).rejects.toThrow('after its lease');
    expect(results).toHaveLength(2);
  });

  it('allows replicated acknowledgements and rejections without a lease', async () => {
    nowMs = 200;
    result = acknowledged();
    await produce('all');
    await produce('semi-sync');
    result = { kind: 'failed', code: 'LEASE_LOST', outcome: 'not-written' };
    await produce('leader');
    expect(world.reached.get('write without a lease rejected')).toBe(1);
  });
});
