import { describe, expect, it } from 'vitest';
import { OutgoingMessages } from '../../../proto/rpc/message-flow.ts';

describe('OutgoingMessages', () => {
  it('calls onEnd once when end() is called from the last sent callback', async () => {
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
});
