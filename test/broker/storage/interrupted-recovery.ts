/** A recovery that dies while it truncates corrupt bytes, shared by a test and a mutant. */
import { ok } from 'node:assert';
import { logName } from '../../../broker/storage/log-key.ts';
import { layout } from '../../../proto/records/batch-layout.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

/** Too large for the flush journal, which would restore the batches. */
const payload = 400_000;

/** The last batch shows that the one before it is not torn, but its wrong epoch rules out keeping it. */
export async function expectDamageToOutlastCrashes(): Promise<void> {
  const path = `/data/logs/${logName(keyOf(0))}/00000000000000000000.log`;
  const bytes = batch({ baseOffset: 0, payload }).length;
  for (let events = 0; ; events++) {
    const world = new LogWorld();
    await world.start();
    await world.appendSingly(await world.create(), 3, payload);
    world.kill();
    flipBit(world.disk, path, 8 * (bytes + 1_000));
    flipBit(world.disk, path, 8 * (2 * bytes + layout.leaderEpoch));
    world.disk.latency = () => 0.1;
    await world.startAndDie(events);
    world.kill();
    const isTruncated = world.disk.file(path).size === bytes;
    await world.start();
    ok(
      world.log().integrity.damage?.at === 1,
      `rule torn-tail-or-corruption: a crash after ${events} events hid the damage`,
    );
    if (isTruncated) return;
  }
}
