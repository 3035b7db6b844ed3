import { expect, it } from 'vitest';
import { createAdminHandlers } from '../../controller/admin-decisions.ts';
import { DecisionQueue } from '../../controller/decision-queue.ts';
import { type Answer, decideForwarded } from '../../controller/forwarded-changes.ts';
import { HeldChanges } from '../../controller/held-changes.ts';
import { createRounds } from '../../controller/state/core/rounds.ts';
import { UnappliedRequests } from '../../controller/unapplied-requests.ts';
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { nodeId } from '../../proto/model/ids.ts';
import { SeededRandom } from '../support/runtime/seeded-random.ts';
import { loneController } from './lone-controller.ts';

/** Drains broker 1 or lets it serve again, as a broker passes it on. */
function drains() {
  const { machine, ground } = loneController();
  const unapplied = new UnappliedRequests<Answer>(new DecisionQueue(ground));
  const options = { rounds: createRounds(0), random: new SeededRandom(1), voterLevels: () => [] };
  const decisions = createAdminHandlers(options);
  const { path, request, response } = adminService.drainBroker;
  const drain = async (requestId: string, undo: boolean) => {
    const bytes = Buffer.concat(request.encode({ requestId, nodeId: nodeId(1), undo }));
    const message = { path, request: bytes };
    const answer = await decideForwarded(decisions, unapplied, new HeldChanges(), message);
    return response.decode(answer.response);
  };
  return { machine, ground, drain };
}

it('a retry that is decided together with the first attempt names a revision that there is', async () => {
  const { machine, drain } = drains();
  const answers = await Promise.all([
    // This one is under way while the others come.
    drain('first', false),
    drain('second', true),
    drain('third', false),
    drain('third', false),
  ]);
  const { revision } = machine.image;
  expect(answers.map((answer) => revision - answer.revision)).toEqual([1, 0, 0, 0]);
});

it('a change that finds nothing to do is answered by a controller that a majority confirms', async () => {
  const { ground, drain } = drains();
  await drain('first', false);
  expect(await drain('again', false)).toMatchObject({ leadersLeft: 0 });
  const deposed = new HighwaterError('NOT_CONTROLLER', 'another one leads');
  Object.assign(ground, { confirm: () => Promise.reject(deposed) });
  await expect(drain('once more', false)).rejects.toMatchObject({ code: 'NOT_CONTROLLER' });
});

it('what no majority has confirmed is no answer: the next attempt is judged anew', async () => {
  const { machine, ground, drain } = drains();
  const confirm = ground.confirm.bind(ground);
  const deposed = new HighwaterError('NOT_CONTROLLER', 'another one leads');
  Object.assign(ground, { confirm: () => Promise.reject(deposed) });
  await expect(drain('undo', true)).rejects.toMatchObject({ code: 'NOT_CONTROLLER' });
  Object.assign(ground, { confirm });
  await drain('drain', false);
  await drain('undo', true);
  expect(machine.image.brokers.get(nodeId(1))?.intent).toBe('serve');
});

it('another request under the id of one that changed nothing is applied', async () => {
  const { machine, drain } = drains();
  await drain('same', true);
  await drain('same', false);
  expect(machine.image.brokers.get(nodeId(1))?.intent).toBe('drain');
});
