import { expect, it } from 'vitest';
import {
  HeartbeatResponse,
  RegisterBrokerResponse,
} from '../../../proto/generated/highwater/peer/v1/control.ts';
import { controlHandler, controlMethods } from '../../../proto/link/control-methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { brokerEpoch } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { silentLogger as logger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { after, clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { tableOfNode2 } from '../partitions/table-of-node2.ts';
import { loneMember, sessionMs } from './lone-member.ts';

const empty = Buffer.alloc(0);

/** An active controller that grants whatever is asked for. */
const calls = new Map([
  controlHandler(controlMethods.register, async () => ({
    ...RegisterBrokerResponse.decode(empty),
    brokerEpoch: brokerEpoch(1),
  })),
  controlHandler(controlMethods.heartbeat, async () => ({
    ...HeartbeatResponse.decode(empty),
    isActive: true,
    renewsLease: true,
    sessionMs,
  })),
]);

it('no replica keeps a lease that ends while the replicas are told of it', async () => {
  const { world: storage, table, lease } = await tableOfNode2();
  const led = [0, 1, 2].map((at) => state([2], { partition: partitionNumber(at) }));
  await storage.run(table.start(after(clusterOf(1, 2, 3), topicWith(...led))));
  table.leaseChanged(false);

  const world = createMemoryWorld();
  const [controller, own] = [await world.node(1), await world.node(2)];
  const steady = world.time.clock;
  acceptRequests(controller.endpoint, 'control', () => ({ calls }), { clock: steady, logger });
  let stalledMs = 0;
  const clock: Clock = {
    now: () => steady.now() + stalledMs,
    wall: () => steady.wall(),
    after: (ms, callback) => steady.after(ms, callback),
    soon: (callback) => steady.soon(callback),
  };
  const { links, driver: membership } = loneMember(own, controller, {
    clock,
    logger,
    onLease(isHeld) {
      if (isHeld) {
        // The process stands still, and reaches no controller from then on.
        stalledMs = sessionMs;
        links.close();
      }
      table.leaseChanged(isHeld);
    },
  });
  lease.judge = () => membership.judgeLease();
  membership.start();
  await world.until(() => stalledMs > 0);

  expect(membership.isLeaseHeld).toBe(false);
  const held = Array.from(table.replicas(), (replica) => replica.state.isLeaseHeld);
  expect(held).toEqual([false, false, false]);
  membership.close();
  table.stop();
  await world.close();
});
