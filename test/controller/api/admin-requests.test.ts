import { describe, expect, it } from 'vitest';
import { createAdminHandlers } from '../../../controller/api/admin-handlers.ts';
import { AdminRequests } from '../../../controller/api/admin-requests.ts';
import { createElectionTracker } from '../../../controller/state/core/elections/election-tracker.ts';
import { DecisionQueue } from '../../../controller/state/decision-queue.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { loneController } from '../lone-controller.ts';

/** Returns a function that forwards a DrainBroker request for broker 1. */
function setUp() {
  const { stateMachine, log } = loneController();
  const options = {
    elections: createElectionTracker(0),
    random: new SeededRandom(1),
    voterLevels: () => [],
  };
  const handlers = createAdminHandlers(options);
  const requests = new AdminRequests(new DecisionQueue(log), handlers, new Map());
  const { path, request, response } = adminService.drainBroker;
  const drain = async (requestId: string, undo: boolean) => {
    const bytes = Buffer.concat(request.encode({ requestId, nodeId: nodeId(1), undo }));
    const message = { path, request: bytes };
    const result = await requests.handle(message);
    return response.decode(result.response);
  };
  return { stateMachine, log, drain };
}

describe('AdminRequests', () => {
  it('returns the committed revision for a retry in the same batch as its first attempt', async () => {
    const { stateMachine, drain } = setUp();
    const results = await Promise.all([
      // This request is in flight while the others queue up.
      drain('first', false),
      drain('second', true),
      drain('third', false),
      drain('third', false),
    ]);
    const { revision } = stateMachine.image;
    expect(results.map((result) => revision - result.revision)).toEqual([1, 0, 0, 0]);
  });

  it('confirms leadership before responding to a request that changes nothing', async () => {
    const { log, drain } = setUp();
    await drain('first', false);
    expect(await drain('again', false)).toMatchObject({ leadersLeft: 0 });
    const deposed = new HighwaterError('NOT_CONTROLLER', 'another one leads');
    Object.assign(log, { confirm: () => Promise.reject(deposed) });
    await expect(drain('once more', false)).rejects.toMatchObject({ code: 'NOT_CONTROLLER' });
  });

  it('does not cache an outcome for which leadership was not confirmed', async () => {
    const { stateMachine, log, drain } = setUp();
    const confirm = log.confirm.bind(log);
    const deposed = new HighwaterError('NOT_CONTROLLER', 'another one leads');
    Object.assign(log, { confirm: () => Promise.reject(deposed) });
    await expect(drain('undo', true)).rejects.toMatchObject({ code: 'NOT_CONTROLLER' });
    Object.assign(log, { confirm });
    await drain('drain', false);
    await drain('undo', true);
    expect(stateMachine.image.brokers.get(nodeId(1))?.intent).toBe('serve');
  });

  it('applies a different request that reuses the ID of a no-op request', async () => {
    const { stateMachine, drain } = setUp();
    await drain('same', true);
    await drain('same', false);
    expect(stateMachine.image.brokers.get(nodeId(1))?.intent).toBe('drain');
  });
});
