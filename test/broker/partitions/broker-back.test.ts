/** A broker is back, and thousands of leaders are to take it in. */
import { expect, it } from 'vitest';
import { refreshBatchSize } from '../../../broker/partitions/broker-news.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { record } from '../../../proto/metadata/records.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { brokerEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  topicWith,
} from '../../proto/metadata/metadata-builders.ts';
import { tableOfNode2 } from './table-of-node2.ts';

const count = 2 * refreshBatchSize + 50;

/** Node 2 leads all; node 3 is fenced and has caught up in each. */
async function leadingAll(isrOf: (partition: number) => number[]) {
  const { world, table, node } = await tableOfNode2();
  const three = {
    nodeId: nodeId(3),
    brokerEpoch: clusterOf(1, 2, 3).brokers.get(nodeId(3))?.brokerEpoch ?? brokerEpoch(0),
  };
  const empty = after(clusterOf(1, 2, 3), record('brokerFenced', three));
  const partitions = Array.from({ length: count }, (_, at) =>
    state([2, 1, 3], { partition: partitionNumber(at), isr: nodes(...isrOf(at)) }),
  );
  const image = after(empty, topicWith(...partitions));
  await world.run(table.start(empty));
  table.apply(image);
  await world.run(table.settled());
  const asking: PartitionDriver[] = [];
  Object.assign(node.controller, { propose: (driver: PartitionDriver) => asking.push(driver) });
  for (const driver of table.replicas()) {
    const leaderEpoch = driver.state.metadata?.leaderEpoch;
    if (leaderEpoch === undefined) throw new Error('it was told of its partition');
    const logEnd = offset(0);
    const stream = {
      follower: three.nodeId,
      brokerEpoch: three.brokerEpoch,
      stream: 1,
      leaderEpoch,
      logEnd,
    };
    driver.step({ kind: 'follower-opened', ...stream, lastEpoch: undefined });
    driver.step({ kind: 'follower-reported', ...stream, storedEnd: logEnd });
  }
  const accept = (): void => {
    const sets = { isr: nodes(2, 1, 3), semiSyncMembers: [], semiSyncReplicas: 0 };
    const answer = { kind: 'accepted', partitionEpoch: partitionEpoch(2), ...sets } as const;
    const { leaderEpoch } = state([2, 1, 3]);
    for (const driver of asking.splice(0))
      driver.step({ kind: 'proposal-answered', leaderEpoch, proposal: 1, answer });
  };
  expect(asking).toEqual([]);
  table.apply(after(image, record('brokerUnfenced', three)));
  return { world, table, asking, accept };
}

it('they propose it in portions, each once the one before is answered, until all have', async () => {
  const { world, table, asking, accept } = await leadingAll(() => [2, 1]);
  const portions: number[] = [];
  for (let round = 0; round < 4; round++) {
    await world.settle(1_000);
    portions.push(asking.length);
    accept();
  }
  expect(portions).toEqual([refreshBatchSize, refreshBatchSize, 50, 0]);
  table.stop();
});

it('a partition that takes no writes without it waits for no portion', async () => {
  const last = count - 1;
  const { table, asking } = await leadingAll((partition) => (partition === last ? [2] : [2, 1]));
  expect(asking.map(({ partition }) => partition)).toContain(last);
  table.stop();
});
