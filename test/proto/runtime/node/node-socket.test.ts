import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { describe, expect, it, onTestFinished } from 'vitest';
import { writeChunks } from '../../../../proto/runtime/node/node-socket.ts';

async function connectedPair(): Promise<{ writer: Socket; reader: Socket }> {
  const server = createServer({ pauseOnConnect: true });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const writer = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[reader]] = (await Promise.all([once(server, 'connection'), once(writer, 'connect')])) as [
    [Socket],
    unknown,
  ];
  onTestFinished(() => {
    writer.destroy();
    reader.destroy();
    server.close();
  });
  return { writer, reader };
}

describe('writeChunks', () => {
  it('reports each write once, by its result or later, also when the peer stops reading', async () => {
    const { writer, reader } = await connectedPair();
    const sent: Buffer[] = [];
    const later: number[] = [];
    const write = (): boolean => {
      const chunks = [Buffer.alloc(7, sent.length), Buffer.alloc(9_000, sent.length + 1)];
      const index = sent.push(...chunks);
      return writeChunks(writer, chunks, () => later.push(index));
    };
    let atOnce = 0;
    while (write()) atOnce++;
    expect([atOnce > 0, write()]).toEqual([true, false]);
    writer.end();
    const [received] = await Promise.all([buffer(reader), once(writer, 'finish')]);
    expect(received.equals(Buffer.concat(sent))).toBe(true);
    expect(later).toEqual([sent.length - 2, sent.length]);
  });

  it('never reports a write to a closed socket', async () => {
    const { writer } = await connectedPair();
    let isReported = false;
    writer.destroy();
    const isWritten = writeChunks(writer, [Buffer.alloc(1)], () => (isReported = true));
    await once(writer, 'close');
    expect([isWritten, isReported]).toEqual([false, false]);
  });
});
