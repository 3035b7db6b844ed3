import { expect, it, onTestFinished } from 'vitest';
import {
  HeartbeatRequest,
  HeartbeatResponse,
} from '../../../proto/generated/highwater/peer/v1/control.ts';
import { controlHandler, controlMethods } from '../../../proto/link/control-methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits.ts';
import { silentLogger as logger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { loneMember } from './lone-member.ts';

const empty = Buffer.alloc(0);

/** A controller that answers heartbeats, and keeps clients waiting. */
const calls = new Map([
  controlHandler(controlMethods.heartbeat, async () => HeartbeatResponse.decode(empty)),
  controlHandler(controlMethods.readCommitted, () => new Promise(() => undefined)),
]);

it('however many clients wait for the controller, a heartbeat reaches it', async () => {
  const world = createMemoryWorld();
  onTestFinished(() => world.close());
  const [own, controller] = [await world.node(1), await world.node(2)];
  const { clock } = world.time;
  acceptRequests(controller.endpoint, 'control', () => ({ calls }), { clock, logger });
  const { links } = loneMember(own, controller, { clock, logger });
  const at = controller.address.nodeId;
  const refusals = new Set<string>();
  for (let asked = 0; asked < 2 * limits.maxLinkRequests; asked++) {
    const read = links.call(at, controlMethods.readCommitted, {}, 5_000);
    read.catch(({ code }: HighwaterError) => refusals.add(code));
  }
  const beat = links.call(at, controlMethods.heartbeat, HeartbeatRequest.decode(empty), 1_000);
  await expect(world.time.complete(beat, 1_000)).resolves.toBeDefined();
  expect([...refusals]).toEqual(['OVERLOADED']);
  links.close();
});
