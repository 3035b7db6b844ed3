/** What is told of a change that was asked for more than once. */
import { expect, it } from 'vitest';
import { ActiveController } from '../../../broker/api/active-controller.ts';
import { controlMethods } from '../../../proto/link/control-methods.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { VirtualTime } from '../../support/runtime/virtual-time.ts';

const lost = new HighwaterError('CONNECTION_LOST', 'the stream is closed');
const unreached = new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'cannot be reached now');
const busy = new HighwaterError('OVERLOADED', 'too much waits for this peer');
const exists = new HighwaterError('TOPIC_EXISTS', 'a topic of this name exists');

/** What is told of a change whose attempts fail like this, the last way again and again. */
function toldAfter(...failures: HighwaterError[]): Promise<unknown> {
  const time = new VirtualTime();
  const call = () => Promise.reject(failures.length > 1 ? failures.shift() : failures[0]);
  const controller = new ActiveController({
    links: { call } as never,
    source: { activeController: nodeId(1), isOver: false, watch: () => () => undefined },
    clock: time.clockFor('broker'),
  });
  const message = { path: '/CreateTopic', request: Buffer.alloc(0) };
  const answer = controller.call(controlMethods.forward, message, 5_000);
  return time.complete(
    answer.catch((caught: unknown) => caught),
    60_000,
  );
}

it('one that may have been applied stays unsure when no controller is reached any more', async () => {
  expect(await toldAfter(lost, unreached)).toMatchObject({ outcome: 'maybe-written' });
  expect(await toldAfter(unreached)).toMatchObject({ outcome: 'not-written' });
});

it('one that may have been applied stays unsure when the next controller is overloaded', async () => {
  expect(await toldAfter(lost, busy)).toMatchObject({ outcome: 'maybe-written' });
  expect(await toldAfter(busy)).toBe(busy);
});

it('a refusal is an answer, whatever became of earlier attempts', async () => {
  expect(await toldAfter(lost, exists)).toBe(exists);
});
