import { describe, expect, it } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { controllerClient } from '../api/api-fixture.ts';

const lost = new HighwaterError('CONNECTION_LOST', 'the stream is closed');
const unreachable = new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'cannot be reached now');
const busy = new HighwaterError('OVERLOADED', 'too much waits for this peer');
const exists = new HighwaterError('TOPIC_EXISTS', 'a topic of this name exists');

/** Returns the error of a change whose attempts fail as given. The last failure repeats. */
function errorAfter(...failures: HighwaterError[]): Promise<unknown> {
  const time = new VirtualTime();
  const call = () => Promise.reject(failures.length > 1 ? failures.shift() : failures[0]);
  const controller = controllerClient(time.clock, call);
  const reply = controller.change(
    'deleteTopic',
    { requestId: '', name: 'orders' },
    { deadlineMs: 5_000 },
  );
  return time.complete(
    reply.catch((caught: unknown) => caught),
    60_000,
  );
}

describe('metadata changes forwarded to the controller', () => {
  it('reports maybe-written when an attempt was lost and no controller is reachable afterwards', async () => {
    expect(await errorAfter(lost, unreachable)).toMatchObject({ outcome: 'maybe-written' });
    expect(await errorAfter(unreachable)).toMatchObject({ outcome: 'not-written' });
  });

  it('reports maybe-written when an attempt was lost and the controller is then overloaded', async () => {
    expect(await errorAfter(lost, busy)).toMatchObject({ outcome: 'maybe-written' });
    expect(await errorAfter(busy)).toBe(busy);
  });

  it('returns the rejection of the controller, even after a lost attempt', async () => {
    expect(await errorAfter(lost, exists)).toBe(exists);
  });
});
