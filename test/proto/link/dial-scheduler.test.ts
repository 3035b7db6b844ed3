import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { acceptAll, recorder } from './link-world.ts';
import { createMemoryWorld, type MemoryWorld } from './memory-world.ts';

const timings = { minBackoffMs: 10_000, maxBackoffMs: 10_000 };

let world: MemoryWorld;
beforeEach(() => {
  world = createMemoryWorld();
});
afterEach(async () => {
  await world.close();
});

describe('reconnect backoff between nodes', () => {
  test.each(['before', 'after'])(
    'is skipped for a stream opened %s the restarted peer connects to this node',
    async (when) => {
      const a = await world.node(1, { timings });
      acceptAll(a, 'control');
      const address = { ...world.unusedAddress(2), port: a.address.port };
      const [refused, seen] = [recorder(), recorder()];
      a.endpoint.open(address, 'raft', refused);
      await world.until(() => refused.closed.length === 1);
      if (when === 'before') a.endpoint.open(address, 'raft', seen);
      const b = await world.node(2);
      acceptAll(b, 'raft');
      b.endpoint.open(a.address, 'control', recorder());
      await world.settle();
      if (when === 'after') a.endpoint.open(address, 'raft', seen);
      await world.settle();
      expect(seen.opened).toEqual([b.identity]);
      // The cancelled backoff must not trigger a second dial.
      await world.time.advance(timings.maxBackoffMs);
      expect(a.lines.filter(({ event }) => event === 'link-up')).toHaveLength(2);
    },
  );

  test('is cancelled only once per restart of the peer', async () => {
    const a = await world.node(1, { timings });
    acceptAll(a, 'control');
    let refusals = 0;
    const open = (): void => {
      const onClose = (reason: string): void => {
        if (reason !== 'refused') return;
        refusals++;
        open();
      };
      a.endpoint.open(world.unusedAddress(2), 'raft', { ...recorder(), onClose });
    };
    open();
    for (let link = 0; link < 3; link++) {
      await world.settle();
      const same = await world.node(2);
      same.endpoint.open(a.address, 'control', recorder());
      await world.settle();
      await world.time.complete(same.endpoint.close(), 100);
    }
    expect(refusals).toBe(2);
  });
});
