import { expect, it } from 'vitest';
import { OutgoingMessages } from '../../../../proto/rpc/call/outgoing-messages.ts';

it('an end that is asked for as the last message leaves is told once', async () => {
  const writes: (() => void)[] = [];
  const transport = {
    canCoalesce: true,
    write: (_: unknown, done: () => void) => writes.push(done),
  };
  const outgoing = new OutgoingMessages(transport, () => undefined);
  let ends = 0;
  outgoing.send([Buffer.from('last')], 4, () => outgoing.end(() => ends++));
  await Promise.resolve();
  for (const done of writes) done();
  await Promise.resolve();
  expect(ends).toBe(1);
});
