import { expect, it } from 'vitest';
import { ReplicaRuntime } from '../../../broker/replication/replica-runtime.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { after, clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { tableOfNode2 } from '../partitions/table-of-node2.ts';

it('very many replicas that need ticks leave the node most of its time', async () => {
  const { world, table, node, lease } = await tableOfNode2();
  const partitions = Array.from({ length: 20 }, (_, at) =>
    state([2, 1, 3], { partition: partitionNumber(at) }),
  );
  const image = clusterOf(1, 2, 3);
  await world.run(table.start(image));
  table.apply(after(image, topicWith(...partitions)));
  await world.run(table.settled());
  const { clock } = world;
  let spentMs = 0;
  const surroundings = new ReplicaRuntime({
    clock: {
      now: () => clock.now() + spentMs,
      wall: () => clock.wall(),
      after: (ms, callback) => clock.after(ms, callback),
      soon: (callback) => clock.soon(callback),
    },
    logger: silentLogger,
    streams: node.streams,
    controller: node.controller,
    topicName: () => undefined,
    checkLease: () => undefined,
    onFailure: (error) => {
      throw error;
    },
  });
  // Each step takes two milliseconds.
  lease.judge = () => (spentMs += 2);
  for (const driver of table.replicas()) surroundings.wantTicks(driver);
  await world.time.advance(1_000);
  expect(spentMs).toBeGreaterThan(100);
  expect(spentMs).toBeLessThan(300);
  table.stop();
});
