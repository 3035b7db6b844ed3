import { afterEach, expect, it } from 'vitest';
import { ControllerLinks } from '../../../broker/membership/controller-links.ts';
import { MembershipDriver } from '../../../broker/membership/membership-driver.ts';
import { RegisterBrokerRequest } from '../../../proto/generated/highwater/peer/v1/control.ts';
import { answerControl, controlMethods } from '../../../proto/link/control-methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { revision } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/ports/logger.ts';
import { createMemoryWorld, type MemoryWorld } from '../../proto/link/memory-world.ts';
import { deafListener } from './deaf-listener.ts';

let world: MemoryWorld;
afterEach(() => world.close());

it('a broker that is refused says once why, and goes on asking, with what it has found out once', async () => {
  world = createMemoryWorld();
  const [own, controller] = [await world.node(1), await world.node(2)];
  const { clock } = world.time;
  let refusal: ErrorCode = 'NOT_CONTROLLER';
  let asked = 0;
  const refuse = answerControl(controlMethods.register, async () => {
    asked++;
    throw new HighwaterError(refusal, `because of ${refusal}`);
  });
  const link = { clock, logger: silentLogger };
  acceptRequests(controller.endpoint, 'control', () => ({ calls: new Map([refuse]) }), link);

  const warnings: unknown[] = [];
  const logger = {
    ...silentLogger,
    warn: (_event: string, _message: string, fields?: object) => warnings.push(fields),
  };
  const links = new ControllerLinks({
    endpoint: own.endpoint,
    controllers: [controller.address],
    clock,
    logger,
    onDown: () => undefined,
  });
  let looks = 0;
  const driver = new MembershipDriver({
    links,
    clock,
    logger,
    sessionMs: 2_000,
    heartbeatMs: 250,
    nodeId: nodeId(1),
    registration: () => {
      looks++;
      return RegisterBrokerRequest.decode(Buffer.alloc(0));
    },
    appliedRevision: () => revision(0),
    storageStamp: () => 0,
    listener: deafListener,
  });
  driver.start();
  await world.until(() => asked > 3);
  expect(warnings).toEqual([]);
  expect(driver.waitingFor).toBe('not registered with the controllers yet');

  refusal = 'DUPLICATE_BROKER';
  await world.until(() => asked > 9);
  expect(warnings).toMatchObject([{ code: 'DUPLICATE_BROKER' }]);
  expect(driver.waitingFor).toContain('yet: because of DUPLICATE_BROKER');
  expect(looks).toBe(1);
  driver.close();
  links.close();
});
