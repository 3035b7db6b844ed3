import { beforeEach, describe, expect, it } from 'vitest';
import { Journal, type JournalQuery } from '../../../../controller/events/core/journal.ts';
import {
  adminService,
  type WatchEventsRequest,
} from '../../../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { type NodeId, nodeId } from '../../../../proto/model/ids.ts';
import { revision, type Term, term } from '../../../../proto/model/offset.ts';
import { MemoryRpcFixture } from '../../../support/rpc/memory-rpc-fixture.ts';
import { controllerClient, serveApi } from '../api-fixture.ts';

let rpc: MemoryRpcFixture;
let active: {
  journal: Journal;
  term: Term;
  activeController: NodeId | undefined;
};
let changes: number;
let received: string[];
let caughtUp: boolean[];
let closedWith: string[];
let afterPage: (() => void) | undefined;

beforeEach(() => {
  rpc = new MemoryRpcFixture();
  active = { journal: new Journal(), term: term(1), activeController: nodeId(1) };
  changes = 0;
  received = [];
  caughtUp = [];
  closedWith = [];
  afterPage = undefined;
  const call = (_to: unknown, _method: unknown, { fromSequence, limit }: JournalQuery) => {
    const { events: kept, ...page } = active.journal.read({ fromSequence, limit });
    if (kept.length > 0) afterPage?.();
    const events = kept.map((event) => ({ ...event, details: new Map() }));
    const reply = { events, ...page, caughtUp: page.isCaughtUp };
    return new Promise((resolve) => rpc.serverClock.after(1, () => resolve(reply)));
  };
  serveApi(rpc.server, rpc.serverClock, {
    controller: controllerClient(rpc.serverClock, call, active),
  });
});

function record(...subjects: string[]): void {
  for (const subject of subjects) {
    active.journal.append([{ kind: 'topic-created', subject, reason: '', details: {} }], {
      timestampMs: 0,
      revision: revision(++changes),
    });
  }
}

/** Opens a stream and sends the requests. By default, each follows all events. */
async function subscribe(...requests: Partial<WatchEventsRequest>[]) {
  const channel = await rpc.start();
  const stream = channel.stream(adminService.watchEvents, {
    onMessage: (page) => {
      received.push(...page.events.map(({ subject }) => subject));
      caughtUp.push(page.caughtUp);
    },
    onClose: (error) => void closedWith.push(error?.code ?? 'end'),
  });
  for (const request of requests)
    stream.send({ fromSequence: 0, kind: '', subject: '', follow: true, ...request });
  await rpc.time.advance(1_000);
  return stream;
}

describe('WatchEvents stream of cluster events', () => {
  it('continues after the only controller restarts with an empty event history', async () => {
    record('a', 'b', 'c');
    const stream = await subscribe({});
    Object.assign(active, { journal: new Journal(), term: 2 });
    record('d');
    await rpc.time.advance(1_000);
    expect(received).toEqual(['a', 'b', 'c', 'd']);
    stream.cancel();
    await rpc.close();
  });

  it('sends nothing before fromSequence when the same controller is re-elected', async () => {
    record('a', 'b');
    const stream = await subscribe({ fromSequence: 3 });
    active.term = term(2);
    await rpc.time.advance(1_000);
    record('c');
    await rpc.time.advance(1_000);
    expect(received).toEqual(['c']);
    stream.cancel();
    await rpc.close();
  });

  it('sends the remaining events of a revision when the controller changes between pages', async () => {
    const subjects = Array.from({ length: 600 }, (_, at) => String(at));
    const created = { kind: 'topic-created', reason: '', details: {} } as const;
    const drafts = subjects.map((subject) => ({ ...created, subject }));
    const stream = await subscribe({});
    active.journal.append(drafts, { timestampMs: 0, revision: revision(1) });
    afterPage = () => void (active.term = term(2));
    await rpc.time.advance(1_000);
    expect(received).toEqual(subjects);
    stream.cancel();
    await rpc.close();
  });

  it.each(['kind', 'subject'])('rejects an oversized %s filter', async (field) => {
    await subscribe({ [field]: 'x'.repeat(1_025) });
    expect(closedWith).toEqual(['INVALID_REQUEST']);
    await rpc.close();
  });

  it('ends after the last page when follow is false', async () => {
    record(...Array.from({ length: 600 }, String));
    await subscribe({ follow: false });
    expect([received.length, closedWith]).toEqual([600, ['end']]);
    await rpc.close();
  });

  it('reports caughtUp once when there are no events yet', async () => {
    await subscribe({});
    expect([received, caughtUp]).toEqual([[], [true]]);
    await rpc.close();
  });

  it('keeps streaming when a follow=true request replaces a follow=false one', async () => {
    await subscribe({ follow: false }, { follow: true });
    record('a');
    await rpc.time.advance(1_000);
    expect([received, closedWith]).toEqual([['a'], []]);
    await rpc.close();
  });

  it('survives a controller election, but fails after a long time without a controller', async () => {
    await subscribe({});
    await rpc.time.advance(20_000);
    active.activeController = undefined;
    await rpc.time.advance(5_000);
    expect(closedWith).toEqual([]);
    await rpc.time.advance(10_000);
    expect(closedWith).toEqual(['CONTROLLER_NOT_AVAILABLE']);
    await rpc.close();
  });

  it('fails with OVERLOADED when the controller keeps throttling it', async () => {
    record('a');
    afterPage = () => {
      throw new HighwaterError('OVERLOADED', 'too many readers wait for events');
    };
    await subscribe({});
    await rpc.time.advance(10_000);
    expect(closedWith).toEqual(['OVERLOADED']);
    await rpc.close();
  });

  it('does not buffer events for a client that has stopped reading', async () => {
    const stream = await subscribe({});
    stream.pause();
    for (let at = 0; at < 20; at++) {
      record('x'.repeat(1e6));
      await rpc.time.advance(1_000);
    }
    Object.assign(active, { journal: new Journal(), term: 2 });
    record('last');
    stream.resume();
    await rpc.time.advance(1_000);
    expect(received.length).toBeLessThan(20);
    expect([received.at(-1), closedWith]).toEqual(['last', []]);
    await rpc.close();
  });

  it('ends on a half-close without a request, and keeps serving one sent before the half-close', async () => {
    (await subscribe()).end();
    await rpc.time.advance(1_000);
    expect(closedWith).toEqual(['end']);
    (await subscribe({})).end();
    record('a');
    await rpc.time.advance(1_000);
    expect([received, closedWith]).toEqual([['a'], ['end']]);
    await rpc.close();
  });
});
