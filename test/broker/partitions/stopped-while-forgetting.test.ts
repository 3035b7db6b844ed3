import { expect, it } from 'vitest';
import { recoveryRevisionJump } from '../../../proto/metadata/quorum-recovery.ts';
import { replaySnapshot } from '../../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../../proto/metadata/snapshot.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { revision } from '../../../proto/model/offset.ts';
import { after, clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { tableOfNode2 } from './table-of-node2.ts';

it.each([0, 500])(
  'a stop %i ms after logs were forgotten is one in order, and leaves the rest to the next start',
  async (afterMs) => {
    const { world, table, node } = await tableOfNode2();
    const failures: unknown[] = [];
    node.fail = (error) => void failures.push(error);
    const known = clusterOf(1, 2, 3);
    const partitions = [0, 1, 2, 3].map((at) => state([1, 2], { partition: partitionNumber(at) }));
    await world.run(table.start(after(known, topicWith(...partitions))));
    world.stores.flushMs = 1_000;
    const survivor = revision(known.revision + recoveryRevisionJump);
    table.apply(replaySnapshot(survivor, snapshotRecords(known)).image);
    await world.settle(afterMs);

    table.stop();
    await world.run(table.settled().then(() => world.directory.close({ brokerEpoch: undefined })));
    await world.settle(10_000);
    expect(failures).toEqual([]);
    expect(world.fatal).toBeUndefined();
    const next = await world.crash();
    expect([...next.keys()].map(({ partition }) => partition)).toEqual([1, 2, 3]);
  },
);
