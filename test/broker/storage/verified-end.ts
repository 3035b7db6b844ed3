import type { PartitionLog } from '../../../broker/storage/log/partition-log.ts';
import { logName } from '../../../broker/storage/log-key.ts';
import { leaderEpoch } from '../../../proto/model/offset.ts';
import { truncateFile } from '../../support/runtime/disk-damage.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

/** Verifies epoch 7 with three stored batches, loses the third in a crash, and recovers the log. */
export async function recoverBelowVerifiedEnd(): Promise<PartitionLog> {
  const world = new LogWorld();
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 3, 100);
  await world.run(log.metadata.setVerifiedEpoch(leaderEpoch(7), log.storedEnd));
  const path = `/data/logs/${logName(keyOf(0))}/00000000000000000000.log`;
  truncateFile(world.disk, path, 2 * batch({ baseOffset: 0, payload: 100 }).length);
  await world.crash();
  return world.log();
}
