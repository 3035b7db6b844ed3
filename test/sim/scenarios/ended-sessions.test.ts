import { describe, expect, it } from 'vitest';
import {
  expectNotAppended,
  expectNotServed,
  fetchWages,
  isAppendedAfter,
  isServedAfter,
  signIn,
  startScene,
  waits,
} from './ended-sessions.ts';

const slow = { tags: 'slow' } as const;

describe.each(Object.keys(waits) as (keyof typeof waits)[])('a waiting %s', (wait) => {
  it('gets nothing once its token is removed', () => expectNotServed(wait, 'its token is removed'));
  it('gets nothing once its ACLs are removed', slow, () =>
    expectNotServed(wait, 'its ACLs are removed'),
  );
  it('is served although the tokens file has changed for others', slow, async () => {
    expect(await isServedAfter(wait, "another's token is added")).toBe(true);
  });
});

describe.each(['its transaction', 'its next turn'] as const)(
  'a write that waits for %s',
  slow,
  (wait) => {
    it('is not appended once its token is removed', () => expectNotAppended(wait));
    it('is appended although the tokens file has changed for others', async () => {
      expect(await isAppendedAfter(wait, "another's token is added")).toBe(true);
    });
  },
);

describe('when a SASL session expires', slow, () => {
  it.each(['Kafka fetch', 'Kafka share fetch', 'Kafka join'] as const)(
    'a waiting %s gets nothing',
    (wait) => expectNotServed(wait, 'its SASL session expires'),
  );

  it('the client can authenticate again on the same connection, whose new session ends too', async () => {
    const { world, run, connectKafka, write, listTokens } = await startScene({
      'sasl-session-ms': '5000',
    });
    const kafka = await run(connectKafka());
    expect(await run(fetchWages(kafka))).toBe(false);
    await run(signIn(kafka, 'tenant'));
    const second = fetchWages(kafka);
    await world.time.advance(1_000);
    listTokens('');
    await run(write());
    expect(await run(second)).toBe(false);
  });

  it('a request of the session that replaced it goes on waiting', async () => {
    const { world, run, connectKafka, write } = await startScene({ 'sasl-session-ms': '5000' });
    const kafka = await run(connectKafka());
    await world.time.advance(4_000);
    await run(signIn(kafka, 'tenant'));
    const isServed = fetchWages(kafka);
    await world.time.advance(3_000);
    await run(write());
    expect(await run(isServed)).toBe(true);
  });
});

it('a share fetch whose token was removed uses up no attempt of a job', slow, async () => {
  const scene = await startScene();
  const { world, run, operator } = scene;
  const waiting = await run(waits['Kafka share fetch'](scene));
  await world.time.advance(1_000);
  scene.listTokens('');
  await run(waiting.supply());
  await world.time.advance(1_000);
  const job = await run(operator.queue('pay')[Symbol.asyncIterator]().next());
  expect(job.value).toMatchObject({ attempt: 1 });
});
