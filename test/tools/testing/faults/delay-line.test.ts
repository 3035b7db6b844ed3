import { describe, expect, it } from 'vitest';
import { DelayLine } from '../../../../tools/testing/faults/delay-line.ts';
import { Network, type NetworkDescription } from '../../../../tools/testing/network.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';

/** Opens connections from node 1 to node 2, which record what arrives and when. */
function setUp(description: NetworkDescription) {
  const time = new VirtualTime();
  const network = new Network(description, 2);
  const open = () => {
    const arrivals: { readonly atMs: number; readonly text: string }[] = [];
    const note = (text: string) => arrivals.push({ atMs: Math.round(time.now()), text });
    const line: DelayLine = new DelayLine(network, [1, 2], time.clock, () => {
      line.close();
      note('reset');
    });
    const send = (text: string) => line.putBytes(Buffer.from(text), (part) => note(String(part)));
    return { line, send, arrivals, text: () => arrivals.map(({ text }) => text).join('') };
  };
  return { time, network, open };
}

describe('DelayLine', () => {
  it('delays bytes, and keeps their order when the delay falls', async () => {
    const { time, network, open } = setUp('regions');
    const { send, arrivals } = open();
    send('a');
    network.set({ between: [1, 2], roundTrip: 0 });
    send('b');
    await time.advance(100);
    send('c');
    expect(arrivals).toEqual([
      { atMs: 15, text: 'a' },
      { atMs: 15, text: 'b' },
      { atMs: 100, text: 'c' },
    ]);
    expect(network.route(1, 2).bytes).toBe(3);
  });

  it('keeps the order of bytes under jitter', async () => {
    const { time, open } = setUp({ links: [{ between: [1, 2], jitter: 50 }] });
    const { send, text } = open();
    for (const digit of '0123456789') send(digit);
    await time.advance(50);
    expect(text()).toBe('0123456789');
  });

  it('shares the bandwidth between connections, and speeds up once it is healed', async () => {
    const { time, network, open } = setUp('local');
    const connections = [open(), open()];
    network.slow(1, 2, 1_000);
    for (const { send } of connections) send('0123456789'.repeat(1_000));
    await time.advance(1_000);
    expect(connections.map(({ text }) => text().length)).toEqual([500, 500]);
    network.healAll();
    await time.advance(20);
    for (const { text } of connections) expect(text()).toBe('0123456789'.repeat(1_000));
  });

  it('holds the bytes in flight during a cut, and drops them in a reset', async () => {
    const { time, network, open } = setUp('regions');
    const { send, text } = open();
    send('held ');
    network.cut(1, 2);
    await time.advance(1_000);
    expect(text()).toBe('');
    network.healAll();
    send('dropped ');
    network.reset(2, 1);
    await time.advance(1_000);
    expect(text()).toBe('held reset');
  });

  it('charges a handshake its round trips, and completes none while either direction is cut', async () => {
    const { time, network, open } = setUp('regions');
    const [first, second] = [open(), open()];
    first.line.putHandshake(2);
    first.send('a');
    await time.advance(100);
    network.cut(2, 1);
    second.line.putHandshake(1);
    second.send('b');
    await time.advance(100);
    network.healAll();
    expect([...first.arrivals, ...second.arrivals].map(({ atMs }) => atMs)).toEqual([60, 200]);
  });
});
