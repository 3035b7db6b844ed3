/** Scenarios with a leader whose log is corrupt, shared by tests and mutants. */
import { deepStrictEqual, ok } from 'node:assert';
import type { Acks } from '../../../proto/model/acks.ts';
import type { TailDamage } from '../cluster/tail-damage.ts';
import { replicatedTopic } from './replicated-topic.ts';

/** Each value fills most of a segment, so that the last one has a segment of its own. */
export const padded = (value: string): string => value.padEnd(3_000);

/**
 * Damages a leader's log below its checkpoint, where recovery does not look, and restarts it. Its
 * followers stay down. They lack the last record, so the damaged log is the longest.
 */
export async function damageBelowCheckpoint(acks: Acks, damage: TailDamage) {
  const scene = await replicatedTopic({
    'segment.bytes': damage === 'missing segment' ? '4096' : '65536',
  });
  const { time, leader, follower, laggard, send } = scene;
  await send(padded('first'), acks);
  laggard.kill();
  await send(padded('precious'), acks);
  await time.advance(1_000);
  follower.kill();
  await send('unreplicated', 'leader');
  await time.advance(20_000);
  leader.kill();
  leader.damageLogTails(damage);
  leader.start();
  await time.advance(1_000);
  return scene;
}

/** Throws unless the damaged leader is repaired once its followers return. */
export async function expectRepairFromElr(acks: Acks, damage: TailDamage): Promise<void> {
  const { time, cluster, follower, laggard, send, readAll } = await damageBelowCheckpoint(
    acks,
    damage,
  );
  follower.start();
  laggard.start();
  await time.advance(2_000);
  await send('second', acks);
  await time.advance(60_000);
  deepStrictEqual(
    (await readAll()).map((value) => value.trim()),
    ['first', 'precious', 'second'],
  );
  ok(cluster.isFullyReplicated, 'a replica is still out of sync');
}
