import { describe, expect, it, onTestFinished } from 'vitest';
import {
  HeartbeatResponse,
  RegisterBrokerResponse,
} from '../../../proto/generated/highwater/peer/v1/control.ts';
import { serveMethod } from '../../../proto/link/calls.ts';
import { controlMethods } from '../../../proto/link/methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { brokerEpoch } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { silentLogger as logger, silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { after, clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { createManager } from '../replication/support/manager-fixture.ts';
import { createMembership, emptyRegistration, sessionMs } from './membership-fixture.ts';

const empty = Buffer.alloc(0);

/** An active controller that accepts every registration and renews every lease. */
const calls = new Map([
  serveMethod(controlMethods.register, async () => ({
    ...RegisterBrokerResponse.decode(empty),
    brokerEpoch: brokerEpoch(1),
  })),
  serveMethod(controlMethods.heartbeat, async () => ({
    ...HeartbeatResponse.decode(empty),
    isActive: true,
    renewsLease: true,
    sessionMs,
  })),
]);

describe('MembershipDriver', () => {
  it('logs a rejected registration once and retries with the same request', async () => {
    const world = createMemoryWorld();
    onTestFinished(() => world.close());
    const [broker, controller] = [await world.node(1), await world.node(2)];
    const { clock } = world.time;
    let code: ErrorCode = 'NOT_CONTROLLER';
    let attempts = 0;
    const reject = serveMethod(controlMethods.register, async () => {
      attempts++;
      throw new HighwaterError(code, `because of ${code}`);
    });
    const link = { clock, logger: silentLogger };
    acceptRequests(controller.endpoint, 'control', () => ({ calls: new Map([reject]) }), link);

    const warnings: unknown[] = [];
    const logger = {
      ...silentLogger,
      warn: (_event: string, _message: string, fields?: object) => warnings.push(fields),
    };
    let builds = 0;
    const registration = () => {
      builds++;
      return emptyRegistration();
    };
    const { links, driver } = createMembership(broker, controller, { clock, logger, registration });
    driver.start();
    await world.until(() => attempts > 3);
    expect(warnings).toEqual([]);
    expect(driver.waitingFor).toBe('not registered with the controllers yet');

    code = 'DUPLICATE_BROKER';
    await world.until(() => attempts > 9);
    expect(warnings).toMatchObject([{ code: 'DUPLICATE_BROKER' }]);
    expect(driver.waitingFor).toContain('yet: because of DUPLICATE_BROKER');
    expect(builds).toBe(1);
    driver.close();
    links.close();
  });

  it('stops the node if the controller answers that the cluster is at feature level 1', async () => {
    const world = createMemoryWorld();
    onTestFinished(() => world.close());
    const [broker, controller] = [await world.node(1), await world.node(2)];
    const link = { clock: world.time.clock, logger };
    const reject = serveMethod(controlMethods.register, async () => {
      throw new HighwaterError('UNSUPPORTED_VERSION', 'refused', { details: { featureLevel: 1 } });
    });
    acceptRequests(controller.endpoint, 'control', () => ({ calls: new Map([reject]) }), link);
    let failure: unknown;
    const onFailure = (error: unknown): void => void (failure = error);
    const { links, driver } = createMembership(broker, controller, { ...link, onFailure });
    driver.start();
    await world.until(() => failure !== undefined);
    expect(failure).toMatchObject({
      code: 'UNSUPPORTED_VERSION',
      message: expect.stringContaining('highwater cluster features finalize') as string,
    });
    driver.close();
    links.close();
  });

  it('revokes the broker lease from all replicas if it expires while being announced to them', async () => {
    const { world: storage, manager, lease } = await createManager();
    const led = [0, 1, 2].map((at) => state([2], { partition: partitionNumber(at) }));
    await storage.run(manager.start(after(clusterOf(1, 2, 3), topicWith(...led))));
    manager.leaseChanged(false);

    const world = createMemoryWorld();
    const [controller, broker] = [await world.node(1), await world.node(2)];
    const steady = world.time.clock;
    acceptRequests(controller.endpoint, 'control', () => ({ calls }), { clock: steady, logger });
    let stalledMs = 0;
    const clock: Clock = {
      now: () => steady.now() + stalledMs,
      wall: () => steady.wall(),
      after: (ms, callback) => steady.after(ms, callback),
      soon: (callback) => steady.soon(callback),
    };
    const { links, driver: membership } = createMembership(broker, controller, {
      clock,
      logger,
      onLease(isHeld) {
        if (isHeld) {
          // The process stalls and then loses contact with the controller.
          stalledMs = sessionMs;
          links.close();
        }
        manager.leaseChanged(isHeld);
      },
    });
    lease.check = () => membership.checkLease();
    membership.start();
    await world.until(() => stalledMs > 0);

    expect(membership.isLeaseHeld).toBe(false);
    const held = Array.from(manager.replicas(), (replica) => replica.state.isLeaseHeld);
    expect(held).toEqual([false, false, false]);
    membership.close();
    manager.stop();
    await world.close();
  });
});
