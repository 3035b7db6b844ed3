import { afterEach, expect, it } from 'vitest';
import { controlHandler, controlMethods } from '../../../proto/link/control-methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld, type MemoryWorld } from '../../proto/link/memory-world.ts';
import { emptyRegistration, loneMember } from './lone-member.ts';

let world: MemoryWorld;
afterEach(() => world.close());

it('a broker that is refused says once why, and goes on asking, with what it has found out once', async () => {
  world = createMemoryWorld();
  const [own, controller] = [await world.node(1), await world.node(2)];
  const { clock } = world.time;
  let refusal: ErrorCode = 'NOT_CONTROLLER';
  let asked = 0;
  const refuse = controlHandler(controlMethods.register, async () => {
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
  let looks = 0;
  const registration = () => {
    looks++;
    return emptyRegistration();
  };
  const { links, driver } = loneMember(own, controller, { clock, logger, registration });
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
