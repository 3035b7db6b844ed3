/** What a leader of very many partitions asks the controllers for when it loses followers. */
import { expect, it } from 'vitest';
import { ControllerLinks } from '../../../broker/cluster/controller-links.ts';
import { ControllerChannel } from '../../../broker/replication/controller-channel.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { underWayMax } from '../../../broker/replication/proposal-line.ts';
import { controlHandler, controlMethods } from '../../../proto/link/control-methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { brokerEpoch, leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';

/** As many replicas as there may be; with five of them the same takes 5,000 partitions. */
const isr = Array.from({ length: limits.maxReplicationFactor }, (_, at) => nodeId(101 + at));
const count = 1_000;
const incarnation = brokerEpoch(12_345_678);

/** The replica of a leader whose followers stopped a minute ago. */
function leaderOf(partition: number, answered: () => void): PartitionDriver {
  const stopped = { phase: 'closed', storedEnd: offset(123_456), caughtUpMs: 0 };
  const followers = new Map(isr.slice(1).map((node) => [node, stopped]));
  const role = { kind: 'leader', committed: { isr }, followers, servedMs: 60_000 };
  const log = { end: offset(987_654_321), endOffset: offset(987_654_321) };
  return {
    ...{ topicId: topicId(uuid(1)), partition: partitionNumber(partition) },
    log: { ...log, bytesBetween: () => Promise.resolve(1_234_567_890) },
    state: { role, log, rules: { lagsWithoutStream: true }, metadata: undefined },
    step: (input: { answer: { kind: string } }) => input.answer.kind === 'accepted' && answered(),
  } as unknown as PartitionDriver;
}

it('a leader that loses the followers of very many partitions shrinks all of their in-sync sets, so many at a time', async () => {
  const world = createMemoryWorld();
  const [own, controller] = [await world.node(1), await world.node(2)];
  const link = { clock: world.time.clock, logger: silentLogger };
  let heard = 0;
  const alter = controlHandler(controlMethods.alterPartitions, async ({ partitions }) => {
    heard += partitions.length;
    await new Promise<void>((commit) => link.clock.after(1_000, commit));
    return {
      partitions: partitions.map(({ topicId, partition, partitionEpoch }) => ({
        ...{ topicId, partition, partitionEpoch, code: '' },
        ...{ isr: [], semiSyncMembers: [], semiSyncReplicas: 0 },
      })),
    };
  });
  acceptRequests(controller.endpoint, 'control', () => ({ calls: new Map([alter]) }), link);
  const links = new ControllerLinks({
    ...{ ...link, endpoint: own.endpoint, controllers: [controller.address] },
    onDown: () => undefined,
  });
  const channel = new ControllerChannel({
    ...{ nodeId: nodeId(1), links, clock: world.time.clock },
    activeController: () => controller.identity.nodeId,
    brokerEpoch: () => incarnation,
  });
  let answered = 0;
  for (let partition = 0; partition < count; partition++)
    channel.propose(
      leaderOf(partition, () => answered++),
      {
        ...{ proposal: 1, leaderEpoch: leaderEpoch(150), partitionEpoch: partitionEpoch(300) },
        ...{ leaderBrokerEpoch: incarnation, semiSync: 'keep', semiSyncReplicas: 0 },
        isr: [{ nodeId: nodeId(101), brokerEpoch: incarnation }],
      },
    );
  await world.time.advance(900);
  expect(heard).toBe(underWayMax);
  await world.time.advance(2_000);
  expect([heard, answered]).toEqual([count, count]);
  channel.close();
  links.close();
  await world.close();
});
