import { beforeEach, describe, expect, it } from 'vitest';
import type {
  ReadEventsRequest,
  ReadEventsResponse,
} from '../../../../proto/generated/highwater/peer/v1/control.ts';
import { emptyImage } from '../../../../proto/metadata/image.ts';
import { type NodeId, nodeId } from '../../../../proto/model/ids.ts';
import { revision } from '../../../../proto/model/offset.ts';
import { EventFollower } from '../../../../tools/console/server/event-follower.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';

let active: NodeId;
let term: number;
let requests: { from: NodeId; fromSequence: number }[];
let follower: EventFollower;

beforeEach(() => {
  active = nodeId(1);
  term = 1;
  requests = [];
  follower = new EventFollower({
    activeController: () => active,
    term: () => term,
    read: (from, { fromSequence }) => {
      requests.push({ from, fromSequence });
      return Promise.resolve(page(fromSequence));
    },
  });
});

/** Returns one new event per read, after those recorded by previous controllers. */
function page(from: ReadEventsRequest['fromSequence']): ReadEventsResponse {
  const event = (at: number) => ({
    sequence: from + 1,
    timestampMs: 0,
    kind: 'leader-elected',
    subject: `orders/${at}`,
    reason: 'leader-lost',
    details: new Map(),
    revision: revision(at),
  });
  const former = Array.from({ length: from === 0 ? term - 1 : 0 }, (_, index) =>
    event(10 * (index + 1)),
  );
  const events = [...former, event(10 * term + from)];
  return {
    ...{ events, nextSequence: from + 2, caughtUp: true },
    revision: revision(10 * term + from),
  };
}

describe('web console event feed', () => {
  it('continues from the last sequence that it read', async () => {
    await follower.poll();
    await follower.poll();
    expect(requests.map(({ fromSequence }) => fromSequence)).toEqual([0, 2]);
    expect(follower.take().map(({ sequence }) => sequence)).toEqual([1, 3]);
    expect(follower.take()).toEqual([]);
  });

  it('records each loss and return of the quorum once, but not the wait at start-up', () => {
    [true, false, true, true, false, false].forEach((isStale, second) => {
      follower.observeQuorum(
        active,
        { image: emptyImage, isStale, controller: active, term },
        second * 1_000,
      );
    });
    expect(follower.take()).toMatchObject([
      { kind: 'quorum-lost', timestampMs: 2_000 },
      { kind: 'quorum-restored', timestampMs: 4_000 },
    ]);
  });

  it('restarts on a new active controller without duplicating events', async () => {
    await follower.poll();
    active = nodeId(2);
    term = 2;
    await follower.poll();
    expect(requests.at(-1)).toEqual({ from: 2, fromSequence: 0 });
    expect(follower.recent.map(({ kind, subject, term }) => `${kind} ${subject} ${term}`)).toEqual([
      'leader-elected orders/10 1',
      'leader-elected orders/20 2',
    ]);
  });
});

describe('web console timeline', () => {
  it('shows a lost quorum', { tags: 'slow' }, async () => {
    await using cluster = await startDevCluster({ nodes: 2 });
    await cluster.kill(2);
    const { body } = await fetch(`http://${cluster.httpAddresses[0]}/api/live`);
    let feed = '';
    for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
      feed += text;
      if (feed.includes('quorum-lost')) break;
    }
    expect(feed).toContain('quorum-lost');
  });
});
