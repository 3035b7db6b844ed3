/** What a broker with open election rounds tells a controller that does not keep up. */
import { expect, it } from 'vitest';
import { ControllerLinks } from '../../../broker/cluster/controller-links.ts';
import { ControllerChannel } from '../../../broker/replication/controller-channel.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { controlHandler, controlMethods } from '../../../proto/link/control-methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';

it('answers to rounds are not repeated to a controller that has not taken those before', async () => {
  const world = createMemoryWorld();
  const [own, quick, slow] = [await world.node(1), await world.node(2), await world.node(3)];
  const { clock } = world.time;
  const link = { clock, logger: silentLogger };
  const told = { quick: 0, slow: 0 };
  const ends = new Set<number>();
  let takeAll = (): void => undefined;
  const taken = new Promise<void>((resolve) => {
    takeAll = resolve;
  });
  const answer = (count: () => void, done: Promise<void>) =>
    controlHandler(controlMethods.promiseAnswers, async ({ answers }) => {
      count();
      for (const { storedEnd } of answers) ends.add(storedEnd);
      await done;
      return {};
    });
  const atQuick = answer(() => told.quick++, Promise.resolve());
  const atSlow = answer(() => told.slow++, taken);
  acceptRequests(quick.endpoint, 'control', () => ({ calls: new Map([atQuick]) }), link);
  acceptRequests(slow.endpoint, 'control', () => ({ calls: new Map([atSlow]) }), link);
  const links = new ControllerLinks({
    ...{ ...link, endpoint: own.endpoint, controllers: [quick.address, slow.address] },
    onDown: () => undefined,
  });
  const controller = new ControllerChannel({
    ...{ nodeId: nodeId(1), links, clock },
    activeController: () => quick.identity.nodeId,
    brokerEpoch: () => brokerEpoch(7),
  });
  const round = leaderEpoch(4);
  const promise = (): void =>
    controller.answerPromise(replica, {
      ...{ kind: 'answer-promise', leaderEpoch: round, brokerEpoch: brokerEpoch(7) },
      ...{ verifiedEpoch: leaderEpoch(3), storedEnd: offset(100), isSuspect: false },
    });
  const replica = {
    ...{ topicId: topicId(uuid(1)), partition: partitionNumber(0) },
    state: { role: { kind: 'promised' }, metadata: { leader: undefined, leaderEpoch: round } },
    // It was damaged once, and is trusted again.
    log: { goodEnd: 5, history: [] },
    step: promise,
  } as unknown as PartitionDriver;

  promise();
  await world.until(() => told.quick === 5);
  expect(told.slow).toBe(1);
  takeAll();
  await world.until(() => told.slow === 3);
  expect([...ends]).toEqual([100]);
  controller.close();
  links.close();
  await world.close();
});
