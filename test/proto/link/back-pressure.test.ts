/** Who is told to wait goes on later, and what waited is neither lost nor counted for ever. */
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { acceptRequests, type LinkService, openRequests } from '../../../proto/link/requests.ts';
import { limits } from '../../../proto/model/limits.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { acceptAll, recorder } from './link-world.ts';
import { createMemoryWorld, type MemoryWorld } from './memory-world.ts';

const header = Buffer.of(1);
const wholeCredit = [Buffer.alloc(limits.linkStreamCreditBytes)];

let world: MemoryWorld;
beforeEach(() => {
  world = createMemoryWorld();
});
afterEach(() => world.close());

describe('streams', () => {
  test('one that is opened by a user who is told of room is known to the peer before its first frame', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    acceptAll(b, 'replication');
    const accepted = acceptAll(b, 'control');
    const seen = recorder();
    const stream = a.endpoint.open(b.address, 'replication', {
      ...seen,
      onDrain: () => a.endpoint.open(b.address, 'control', recorder()).send(Buffer.from('new')),
    });
    while (stream.send(Buffer.alloc(limits.maxLinkHeaderBytes / 4)));
    await world.settle();
    expect(seen.closed).toEqual([]);
    expect(accepted[0]?.seen.frames.map((frame) => frame.header)).toEqual(['new']);
  });

  test('frames and credit that cross the close of their stream cost nobody the link', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    const accepted = acceptAll(b, 'replication', { consume: false });
    const lasting = recorder();
    const stream = a.endpoint.open(b.address, 'replication', recorder());
    a.endpoint.open(b.address, 'replication', lasting);
    stream.send(header, wholeCredit);
    await world.until(() => accepted[0]?.seen.frames.length === 1);
    world.network.cut(a.address.nodeId, b.address.nodeId);
    stream.close();
    accepted[0]?.stream.consumed(limits.linkStreamCreditBytes);
    accepted[0]?.stream.send(header);
    await world.settle();
    accepted[0]?.stream.close();
    await world.settle();
    expect(lasting.closed).toEqual([]);
  });

  test('what waited in streams that the peer has closed does not count against the link', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    b.endpoint.accept('replication', (stream) => ({ onFrame: () => stream.close(), onClose() {} }));
    for (let round = 0; round < 3; round++) {
      const seen = recorder();
      const stream = a.endpoint.open(b.address, 'replication', seen);
      for (let count = 0; count < 3; count++) stream.send(header, wholeCredit);
      await world.until(() => seen.closed.length === 1);
      expect(seen.closed).toEqual(['closed']);
    }
  });

  test('a vote does not wait for all the bulk that another stream has queued', async () => {
    const [a, b] = [await world.node(1), await world.node(2)];
    const bulk = acceptAll(b, 'replication');
    let piecesBefore: number | undefined;
    b.endpoint.accept('raft', () => ({
      onFrame: () => (piecesBefore = bulk[0]?.seen.frames.length),
      onClose() {},
    }));
    const stream = a.endpoint.open(b.address, 'replication', recorder());
    const votes = a.endpoint.open(b.address, 'raft', recorder());
    const piece = [Buffer.alloc(512 * 1024)];
    stream.send(header, piece, () => votes.send(header));
    while (stream.send(header, piece));
    await world.until(() => piecesBefore !== undefined);
    expect(piecesBefore).toBeLessThanOrEqual(5);
  });
});

describe('requests', () => {
  /** Method 1 answers when it is let; method 2 at once. */
  async function slowPeer() {
    const [a, b] = [await world.node(1), await world.node(2)];
    const answers: (() => void)[] = [];
    const service: LinkService = {
      calls: new Map([
        [1, () => new Promise((resolve) => answers.push(() => resolve({ header })))],
        [2, async () => ({ header })],
      ]),
    };
    const options = { clock: world.time.clock, logger: silentLogger };
    acceptRequests(b.endpoint, 'control', () => service, options);
    const open = () => openRequests(a.endpoint, { to: b.address, kind: 'control' }, {}, options);
    return { open, answers };
  }

  const fateOf = (call: Promise<unknown>): Promise<unknown> =>
    world.time.complete(
      call.then(
        () => 'answered',
        (error: unknown) => error,
      ),
      5_000,
    );

  test('bulk is refused while the peer holds all credit, and taken again when it has answered', async () => {
    const { open, answers } = await slowPeer();
    const requests = open();
    const bulk = { header, payload: [header] };
    const first = requests.call(1, { header, payload: wholeCredit }, 1_000);
    await world.until(() => answers.length === 1);
    const refused = { code: 'OVERLOADED', outcome: 'not-written' };
    expect(await fateOf(requests.call(2, bulk, 1_000))).toMatchObject(refused);
    expect(await fateOf(requests.call(2, { header, payload: [] }, 1_000))).toBe('answered');
    answers[0]?.();
    expect(await fateOf(first)).toBe('answered');
    expect(await fateOf(requests.call(2, bulk, 1_000))).toBe('answered');
  });

  test('calls whose caller has given up count at the peer until they are answered', async () => {
    const { open, answers } = await slowPeer();
    const requests = open();
    const calls = Array.from({ length: limits.maxLinkRequests }, () =>
      requests.call(1, { header }, 100),
    );
    await fateOf(Promise.allSettled(calls));
    expect(await fateOf(requests.call(2, { header }, 1_000))).toMatchObject({ code: 'OVERLOADED' });
    answers[0]?.();
    await world.settle();
    expect(await fateOf(requests.call(2, { header }, 1_000))).toBe('answered');
  });

  test.each(['is being dialled', 'is up'])(
    'a call whose stream is closed at once on a link that %s still arrives, and is not called unwritten',
    async (state) => {
      const { open, answers } = await slowPeer();
      if (state === 'is up') await fateOf(open().call(2, { header }, 1_000));
      const requests = open();
      const call = requests.call(1, { header }, 1_000);
      requests.close();
      const fate = await fateOf(call);
      await world.until(() => answers.length === 1);
      expect(fate).toMatchObject({ code: 'CONNECTION_LOST', outcome: 'maybe-written' });
    },
  );
});
