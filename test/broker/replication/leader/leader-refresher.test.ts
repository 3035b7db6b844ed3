import { describe, expect, it } from 'vitest';
import { refreshBatchSize } from '../../../../broker/replication/leader/leader-refresher.ts';
import type { PartitionDriver } from '../../../../broker/replication/partition-driver.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { nodeId, partitionNumber } from '../../../../proto/model/ids.ts';
import { brokerEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  topicWith,
} from '../../../proto/metadata/metadata-builders.ts';
import { createManager } from '../support/manager-fixture.ts';
import { expectRepairSourceNoticed } from './leaderless-replica.ts';

const count = 2 * refreshBatchSize + 50;

/** Node 2 leads every partition. Node 3 catches up in all of them and is then unfenced. */
async function leadingAll(isrOf: (partition: number) => number[]) {
  const { world, manager, node } = await createManager();
  const three = {
    nodeId: nodeId(3),
    brokerEpoch: clusterOf(1, 2, 3).brokers.get(nodeId(3))?.brokerEpoch ?? brokerEpoch(0),
  };
  const empty = after(clusterOf(1, 2, 3), record('brokerFenced', three));
  const partitions = Array.from({ length: count }, (_, at) =>
    state([2, 1, 3], { partition: partitionNumber(at), isr: nodes(...isrOf(at)) }),
  );
  const image = after(empty, topicWith(...partitions));
  await world.run(manager.start(empty));
  manager.apply(image);
  await world.run(manager.settled());
  const proposing: PartitionDriver[] = [];
  Object.assign(node.controller, { propose: (driver: PartitionDriver) => proposing.push(driver) });
  for (const driver of manager.replicas()) {
    const leaderEpoch = driver.state.metadata?.leaderEpoch;
    if (leaderEpoch === undefined) throw new Error('expected the replica to have metadata');
    const logEndOffset = offset(0);
    const stream = {
      follower: three.nodeId,
      brokerEpoch: three.brokerEpoch,
      stream: 1,
      leaderEpoch,
      logEndOffset,
    };
    driver.step({
      kind: 'follower-opened',
      ...stream,
      lastEpoch: undefined,
      partitionEpoch: partitionEpoch(1),
    });
    driver.step({
      kind: 'follower-reported',
      ...stream,
      storedEnd: logEndOffset,
      logStartOffset: offset(0),
    });
  }
  const accept = (): void => {
    const sets = { isr: nodes(2, 1, 3), semiSyncMembers: [], semiSyncReplicas: 0 };
    const response = { kind: 'accepted', partitionEpoch: partitionEpoch(2), ...sets } as const;
    const { leaderEpoch } = state([2, 1, 3]);
    for (const driver of proposing.splice(0))
      driver.step({ kind: 'proposal-resolved', leaderEpoch, proposal: 1, response });
  };
  expect(proposing).toEqual([]);
  manager.apply(after(image, record('brokerUnfenced', three)));
  return { world, manager, proposing, accept };
}

describe('adding a returning broker to many ISRs', () => {
  it('sends the next batch of ISR expansions only after the previous one has completed', async () => {
    const { world, manager, proposing, accept } = await leadingAll(() => [2, 1]);
    const batchSizes: number[] = [];
    for (let round = 0; round < 4; round++) {
      await world.settle(1_000);
      batchSizes.push(proposing.length);
      accept();
    }
    expect(batchSizes).toEqual([refreshBatchSize, refreshBatchSize, 50, 0]);
    manager.stop();
  });

  it('expands the ISR of a partition below min ISR ahead of the others', async () => {
    const last = count - 1;
    const { manager, proposing } = await leadingAll((partition) =>
      partition === last ? [2] : [2, 1],
    );
    expect(proposing.map(({ partition }) => partition)).toContain(last);
    manager.stop();
  });
});

describe('a failed replica of a leaderless partition', () => {
  it('learns that the broker to repair from has returned', expectRepairSourceNoticed);
});
