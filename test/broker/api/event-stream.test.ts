/** The flight recorder as a client follows it. */
import { beforeEach, expect, it } from 'vitest';
import { registerEvents } from '../../../broker/api/event-stream.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { Journal, type JournalQuery } from '../../../controller/events/core/journal.ts';
import {
  adminService,
  type WatchEventsRequest,
} from '../../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type NodeId, nodeId } from '../../../proto/model/ids.ts';
import { revision, type Term, term } from '../../../proto/model/offset.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';

let bed: MemoryRpcFixture;
let active: {
  journal: Journal;
  term: Term;
  activeController: NodeId | undefined;
  readonly isOver: false;
};
let changes: number;
let told: string[];
let caughtUp: boolean[];
let closedWith: string[];
let afterPage: (() => void) | undefined;

beforeEach(() => {
  bed = new MemoryRpcFixture();
  active = { journal: new Journal(), term: term(1), activeController: nodeId(1), isOver: false };
  changes = 0;
  told = [];
  caughtUp = [];
  closedWith = [];
  afterPage = undefined;
  const call = (_to: unknown, _method: unknown, { fromSequence, limit }: JournalQuery) => {
    const { events: kept, ...page } = active.journal.read({ fromSequence, limit });
    if (kept.length > 0) afterPage?.();
    const events = kept.map((event) => ({ ...event, evidence: new Map() }));
    const answer = { events, ...page, caughtUp: page.isCaughtUp };
    return new Promise((resolve) => bed.serverClock.after(1, () => resolve(answer)));
  };
  registerEvents(bed.server, {
    ...{ authorizer: allowAllAuthorizer, clock: bed.serverClock, links: { call } as never },
    source: active,
  });
});

function record(...subjects: string[]): void {
  for (const subject of subjects) {
    active.journal.append([{ kind: 'topic-created', subject, reason: '', evidence: {} }], {
      wallMs: 0,
      revision: revision(++changes),
    });
  }
}

/** A stream that has asked each of these, by default to follow everything. */
async function asking(...requests: Partial<WatchEventsRequest>[]) {
  const channel = await bed.start();
  const stream = channel.stream(adminService.watchEvents, {
    onMessage: (page) => {
      told.push(...page.events.map(({ subject }) => subject));
      caughtUp.push(page.caughtUp);
    },
    onClose: (error) => void closedWith.push(error?.code ?? 'end'),
  });
  for (const request of requests)
    stream.send({ fromSequence: 0, kind: '', subject: '', follow: true, ...request });
  await bed.time.advance(1_000);
  return stream;
}

it('goes on when the only controller has started again, with an empty journal', async () => {
  record('a', 'b', 'c');
  const stream = await asking({});
  Object.assign(active, { journal: new Journal(), term: 2 });
  record('d');
  await bed.time.advance(1_000);
  expect(told).toEqual(['a', 'b', 'c', 'd']);
  stream.cancel();
  await bed.close();
});

it('tells nothing from before its number when the same controller is elected again', async () => {
  record('a', 'b');
  const stream = await asking({ fromSequence: 3 });
  active.term = term(2);
  await bed.time.advance(1_000);
  record('c');
  await bed.time.advance(1_000);
  expect(told).toEqual(['c']);
  stream.cancel();
  await bed.close();
});

it('tells the rest of a change when the controller is replaced between two of its pages', async () => {
  const subjects = Array.from({ length: 600 }, (_, at) => String(at));
  const created = { kind: 'topic-created', reason: '', evidence: {} } as const;
  const drafts = subjects.map((subject) => ({ ...created, subject }));
  const stream = await asking({});
  active.journal.append(drafts, { wallMs: 0, revision: revision(1) });
  afterPage = () => void (active.term = term(2));
  await bed.time.advance(1_000);
  expect(told).toEqual(subjects);
  stream.cancel();
  await bed.close();
});

it.each(['kind', 'subject'])('refuses a %s that is longer than any (F32)', async (field) => {
  await asking({ [field]: 'x'.repeat(1_025) });
  expect(closedWith).toEqual(['INVALID_REQUEST']);
  await bed.close();
});

it('ends behind the last page for who does not follow', async () => {
  record(...Array.from({ length: 600 }, String));
  await asking({ follow: false });
  expect([told.length, closedWith]).toEqual([600, ['end']]);
  await bed.close();
});

it('tells who follows once that there is nothing to tell', async () => {
  await asking({});
  expect([told, caughtUp]).toEqual([[], [true]]);
  await bed.close();
});

it('does what was asked last, though the question before it has had its whole answer', async () => {
  await asking({ follow: false }, { follow: true });
  record('a');
  await bed.time.advance(1_000);
  expect([told, closedWith]).toEqual([['a'], []]);
  await bed.close();
});

it('outlasts an election, and ends where no controller answers for long', async () => {
  await asking({});
  await bed.time.advance(20_000);
  active.activeController = undefined;
  await bed.time.advance(5_000);
  expect(closedWith).toEqual([]);
  await bed.time.advance(10_000);
  expect(closedWith).toEqual(['CONTROLLER_NOT_AVAILABLE']);
  await bed.close();
});

it('tells who gets no page among too many readers that they are too many', async () => {
  record('a');
  afterPage = () => {
    throw new HighwaterError('OVERLOADED', 'too many readers wait for events');
  };
  await asking({});
  await bed.time.advance(10_000);
  expect(closedWith).toEqual(['OVERLOADED']);
  await bed.close();
});

it('keeps no pages for who does not read, and goes on with what the journal has by then', async () => {
  const stream = await asking({});
  stream.pause();
  for (let at = 0; at < 20; at++) {
    record('x'.repeat(1e6));
    await bed.time.advance(1_000);
  }
  Object.assign(active, { journal: new Journal(), term: 2 });
  record('last');
  stream.resume();
  await bed.time.advance(1_000);
  expect(told.length).toBeLessThan(20);
  expect([told.at(-1), closedWith]).toEqual(['last', []]);
  await bed.close();
});

it('ends for who has ended its side without asking, and answers who asked before', async () => {
  (await asking()).end();
  await bed.time.advance(1_000);
  expect(closedWith).toEqual(['end']);
  (await asking({})).end();
  record('a');
  await bed.time.advance(1_000);
  expect([told, closedWith]).toEqual([['a'], ['end']]);
  await bed.close();
});
