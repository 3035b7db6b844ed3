import { describe, expect, it } from 'vitest';
import { gatedRpcServer } from '../../../../tools/testing/faults/gated-rpc-server.ts';
import { InputGate } from '../../../../tools/testing/faults/input-gate.ts';
import { chat } from '../../../proto/rpc/raw-methods.ts';
import { MemoryRpcFixture } from '../../../support/rpc/memory-rpc-fixture.ts';

describe('gatedRpcServer', () => {
  it('passes on the callback that signals a stream message was sent', async () => {
    const bed = new MemoryRpcFixture();
    let sentCount = 0;
    gatedRpcServer(bed.server, new InputGate()).stream(chat, (stream) => ({
      onMessage: (message) => stream.send(message, () => sentCount++),
      onClose: () => undefined,
    }));
    const channel = await bed.start();
    const silent = { onMessage: () => undefined, onClose: () => undefined };
    channel.stream(chat, silent).send(Buffer.from('hello'));
    await bed.time.advance(100);
    expect(sentCount).toBe(1);
    await bed.close();
  });
});
