/** A scenario with a failed replica of a leaderless partition, shared by a test and a mutant. */
import { deepStrictEqual } from 'node:assert';
import { hasRepairSource } from '../../../../broker/replication/log-maintenance.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { brokerEpoch } from '../../../../proto/model/offset.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  topicWith,
} from '../../../proto/metadata/metadata-builders.ts';
import { createManager } from '../support/manager-fixture.ts';

export async function expectRepairSourceNoticed(): Promise<void> {
  const { world, manager } = await createManager();
  const cluster = clusterOf(1, 2);
  const one = {
    nodeId: nodeId(1),
    brokerEpoch: cluster.brokers.get(nodeId(1))?.brokerEpoch ?? brokerEpoch(0),
  };
  const partition = state([2, 1], {
    leader: undefined,
    electionCause: 'resigned',
    isr: nodes(2),
    elr: nodes(1),
  });
  const image = after(after(cluster, record('brokerFenced', one)), topicWith(partition));
  await world.run(manager.start(image));
  const replicas = [...manager.replicas()];
  for (const replica of replicas) replica.step({ kind: 'log-failed' });
  deepStrictEqual(replicas.map(hasRepairSource), [false]);
  manager.apply(after(image, record('brokerUnfenced', one)));
  deepStrictEqual(replicas.map(hasRepairSource), [true]);
}
