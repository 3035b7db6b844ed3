import { describe, expect, it, onTestFinished } from 'vitest';
import {
  HeartbeatRequest,
  HeartbeatResponse,
} from '../../../proto/generated/highwater/peer/v1/control.ts';
import { serveMethod } from '../../../proto/link/calls.ts';
import { controlMethods } from '../../../proto/link/methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { silentLogger as logger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { createMembership } from './membership-fixture.ts';

const empty = Buffer.alloc(0);

/** A controller that responds to heartbeats but never to client requests. */
const calls = new Map([
  serveMethod(controlMethods.heartbeat, async () => HeartbeatResponse.decode(empty)),
  serveMethod(controlMethods.readCommitted, () => new Promise(() => undefined)),
]);

describe('ControllerLinks', () => {
  it('delivers heartbeats while client requests are at their limit', async () => {
    const world = createMemoryWorld();
    onTestFinished(() => world.close());
    const [broker, controller] = [await world.node(1), await world.node(2)];
    const { clock } = world.time;
    acceptRequests(controller.endpoint, 'control', () => ({ calls }), { clock, logger });
    const { links } = createMembership(broker, controller, { clock, logger });
    const at = controller.address.nodeId;
    const errorCodes = new Set<string>();
    for (let sent = 0; sent < 2 * limits.maxLinkRequests; sent++) {
      const read = links.call(at, controlMethods.readCommitted, { withVoters: false }, 5_000);
      read.catch(({ code }: HighwaterError) => errorCodes.add(code));
    }
    const beat = links.call(at, controlMethods.heartbeat, HeartbeatRequest.decode(empty), 1_000);
    await expect(world.time.complete(beat, 1_000)).resolves.toBeDefined();
    expect([...errorCodes]).toEqual(['OVERLOADED']);
    links.close();
  });
});
