/** The flight recorder as a client follows it. */
import { beforeEach, expect, it } from 'vitest';
import { openAuthorizer } from '../../../broker/access/authorizer.ts';
import { registerEvents } from '../../../broker/services/event-stream.ts';
import { Journal, type JournalQuery } from '../../../controller/cluster/core/journal.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { type NodeId, nodeId } from '../../../proto/model/ids.ts';
import { revision, type Term, term } from '../../../proto/model/offset.ts';
import { MemoryBed } from '../../proto/rpc/memory/memory-bed.ts';

let bed: MemoryBed;
let active: {
  journal: Journal;
  term: Term;
  readonly activeController: NodeId;
  readonly isOver: false;
};
let changes: number;
let told: string[];

beforeEach(() => {
  bed = new MemoryBed();
  active = { journal: new Journal(), term: term(1), activeController: nodeId(1), isOver: false };
  changes = 0;
  told = [];
  const call = (_to: unknown, _method: unknown, { fromSequence, limit }: JournalQuery) => {
    const { events: kept, ...page } = active.journal.read({ fromSequence, limit });
    const events = kept.map((event) => ({ ...event, evidence: new Map() }));
    return Promise.resolve({ events, ...page, caughtUp: page.isCaughtUp });
  };
  registerEvents(bed.server, {
    ...{ authorizer: openAuthorizer, clock: bed.serverClock, links: { call } as never },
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

async function follow(fromSequence: number) {
  const channel = await bed.start();
  const stream = channel.stream(adminService.watchEvents, {
    onMessage: ({ events }) => void told.push(...events.map(({ subject }) => subject)),
    onClose() {},
  });
  stream.send({ fromSequence, kind: '', subject: '', follow: true });
  await bed.time.advance(1_000);
  return stream;
}

it('goes on when the only controller has started again, with an empty journal', async () => {
  record('a', 'b', 'c');
  const stream = await follow(0);
  Object.assign(active, { journal: new Journal(), term: 2 });
  record('d');
  await bed.time.advance(1_000);
  expect(told).toEqual(['a', 'b', 'c', 'd']);
  stream.cancel();
  await bed.close();
});

it('tells nothing from before its number when the same controller is elected again', async () => {
  record('a', 'b');
  const stream = await follow(3);
  active.term = term(2);
  await bed.time.advance(1_000);
  record('c');
  await bed.time.advance(1_000);
  expect(told).toEqual(['c']);
  stream.cancel();
  await bed.close();
});

it.each(['kind', 'subject'])('refuses a %s that is longer than any (F32)', async (field) => {
  const closedWith: unknown[] = [];
  const stream = (await bed.start()).stream(adminService.watchEvents, {
    onMessage() {},
    onClose: (error) => void closedWith.push(error?.code),
  });
  stream.send({ fromSequence: 0, kind: '', subject: '', follow: true, [field]: 'x'.repeat(1_025) });
  await bed.time.advance(1_000);
  expect(closedWith).toEqual(['INVALID_REQUEST']);
  await bed.close();
});
