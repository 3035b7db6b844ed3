/** A leader that is elected again, and only then hears what became of a proposal of its earlier epoch. */
import { expect, it } from 'vitest';
import { ControllerLinks } from '../../../broker/cluster/controller-links.ts';
import { ControllerChannel } from '../../../broker/replication/controller-channel.ts';
import { controlHandler, controlMethods } from '../../../proto/link/control-methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { noPeers } from '../../support/no-peers.ts';
import { batch } from '../storage/batches.ts';
import { committed, nodes } from './core/builders.ts';
import { loneReplica } from './lone-replica.ts';

/** Node 1 and a controller that answers each message once it is told with which code. */
async function slowController() {
  const net = createMemoryWorld();
  const [own, controller] = [await net.node(1), await net.node(2)];
  const link = { clock: net.time.clock, logger: silentLogger };
  const unanswered: ((code: string) => void)[] = [];
  const alter = controlHandler(controlMethods.alterPartitions, async ({ partitions }) => {
    const code = await new Promise<string>((answer) => unanswered.push(answer));
    const sets = { isr: [], semiSyncMembers: [], semiSyncReplicas: 0 };
    return {
      partitions: partitions.map(({ topicId, partition }) => ({
        ...{ topicId, partition, partitionEpoch: partitionEpoch(3), code, ...sets },
      })),
    };
  });
  acceptRequests(controller.endpoint, 'control', () => ({ calls: new Map([alter]) }), link);
  const links = new ControllerLinks({
    ...{ ...link, endpoint: own.endpoint, controllers: [controller.address] },
    onDown: () => undefined,
  });
  const channel = new ControllerChannel({
    ...{ nodeId: nodeId(1), links, clock: link.clock },
    activeController: () => controller.identity.nodeId,
    brokerEpoch: () => brokerEpoch(1),
  });
  const close = (): Promise<void> => {
    channel.close();
    links.close();
    return net.close();
  };
  return { net, channel, unanswered, close };
}

it('goes on waiting for the follower that it has proposed since', async () => {
  const { net, channel, unanswered, close } = await slowController();
  const { world, driver } = await loneReplica(1, noPeers, {}, channel);
  const streamOf = (id: number, epoch: number) => ({
    ...{ follower: nodeId(id), brokerEpoch: brokerEpoch(id) },
    ...{ stream: epoch, leaderEpoch: leaderEpoch(epoch) },
  });
  const report = (id: number, epoch: number, end: number): void => {
    const ends = { logEnd: offset(end), storedEnd: offset(end) };
    driver.step({ kind: 'follower-reported', ...streamOf(id, epoch), ...ends });
  };
  /** Node 3 has caught up, and is proposed. */
  const lead = async (epoch: number, change: number): Promise<void> => {
    driver.step(committed(change, { leaderEpoch: leaderEpoch(epoch), isr: nodes(1, 2) }));
    await world.settle();
    for (const id of [2, 3]) {
      const empty = { lastEpoch: undefined, logEnd: offset(0) };
      driver.step({ kind: 'follower-opened', ...streamOf(id, epoch), ...empty });
      report(id, epoch, 0);
    }
    await net.until(() => unanswered.length === epoch);
  };
  await lead(1, 1);
  driver.step(committed(2, { leaderEpoch: leaderEpoch(2), leader: undefined, isr: nodes(1, 2) }));
  await lead(2, 3);
  unanswered[0]?.('FENCED_LEADER_EPOCH');
  await net.time.advance(100);

  const told: string[] = [];
  const bytes = batch({ baseOffset: 0 });
  const header = readBatchHeader(bytes, 0);
  if (header.kind !== 'batch') throw new Error(header.kind);
  const options = { acks: 'all', deadlineMs: Infinity, expectedOffset: undefined } as const;
  driver.produce(bytes, header, options, ({ kind }) => told.push(kind));
  await world.settle();
  report(2, 2, 1);
  expect(told).toEqual([]);
  report(3, 2, 1);
  expect(told).toEqual(['acknowledged']);
  await close();
});
