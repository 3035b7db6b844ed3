import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { registerMetadata } from '../../../broker/api/metadata-service.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { applyUpdate, emptyView } from '../../../client/metadata/cluster-view.ts';
import {
  type MetadataUpdate,
  metadataService,
  type WatchMetadataRequest,
} from '../../../proto/generated/highwater/v1/metadata.ts';
import { record } from '../../../proto/metadata/records.ts';
import { topicId } from '../../../proto/model/ids.ts';
import { revision } from '../../../proto/model/offset.ts';
import type { RpcChannel, RpcStream } from '../../../proto/runtime/rpc.ts';
import { after, state, theTopic, topicWith, uuid } from '../../proto/metadata/metadata-builders.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { KnownMetadata } from './known-metadata.ts';

describe('a stream of metadata', () => {
  let bed: MemoryRpcFixture;
  let channel: RpcChannel;
  let known: KnownMetadata;

  beforeEach(async () => {
    bed = new MemoryRpcFixture();
    known = new KnownMetadata();
    registerMetadata(bed.server, {
      source: known,
      authorizer: allowAllAuthorizer,
      clock: bed.serverClock,
      controller: undefined as never,
    });
    channel = await bed.start();
    known.take(after(known.image, topicWith(state([1, 2]))));
  });

  afterEach(() => bed.close());

  /** A client that has asked once; `updates` grows. */
  async function watching(request: Partial<WatchMetadataRequest>): Promise<{
    readonly updates: MetadataUpdate[];
    readonly stream: RpcStream<WatchMetadataRequest>;
  }> {
    const updates: MetadataUpdate[] = [];
    const stream = channel.stream(metadataService.watchMetadata, {
      onMessage: (update) => updates.push(update),
      onClose: () => undefined,
    });
    stream.send({ revision: revision(0), topics: [], takesParts: false, ...request });
    await bed.time.advance(10);
    return { updates, stream };
  }

  function another(name: string, number: number, config = new Map<string, string>()): void {
    const made = { topicId: topicId(uuid(number)), name, isInternal: false, config };
    known.take(after(known.image, record('topicCreated', { ...made, partitions: [state([2])] })));
  }

  it('begins with a snapshot for who holds nothing, and goes on with what changes', async () => {
    const { updates } = await watching({});
    another('later', 200);
    await bed.time.advance(10);
    expect(
      updates.map(({ isSnapshot, topics }) => [isSnapshot, topics.map(({ name }) => name)]),
    ).toEqual([
      [true, ['orders']],
      [false, ['later']],
    ]);
  });

  it('is refused where those of its connection name too much together, until they go (F31)', async () => {
    const topics = ['x'.repeat(12e6)];
    const all = [];
    for (let at = 0; at < 6; at++) all.push(await watching({ topics }));
    expect(all.map(({ updates }) => updates.length)).toEqual([1, 1, 1, 1, 1, 0]);
    all[0]?.stream.cancel();
    await bed.time.advance(10);
    expect((await watching({ topics })).updates).toHaveLength(1);
  });

  it('holds back or is refused where those of its connection leave too much unread, until they read (F31)', async () => {
    const config = new Map<string, string>();
    const partitions = [state([2])];
    const large = Array.from({ length: 5_000 }, (_, at) => {
      const made = { topicId: topicId(uuid(1_000 + at)), name: String(at).padEnd(249, 'n') };
      return record('topicCreated', { ...made, isInternal: false, config, partitions });
    });
    known.take(after(known.image, ...large));
    const refusals: unknown[] = [];
    const toldLast = new Map<number, number>();
    const unread = Array.from({ length: 24 }, (_, at) => {
      const stream = channel.stream(metadataService.watchMetadata, {
        onMessage: (update) => toldLast.set(at, update.revision),
        onClose: (error) => refusals.push(error?.code),
      });
      stream.pause();
      stream.send({ revision: revision(0), topics: [], takesParts: false });
      return stream;
    });
    await bed.time.advance(10);
    another('later', 200);
    await bed.time.advance(10);
    for (const stream of unread) stream.resume();
    await bed.time.advance(10);
    expect(new Set(refusals)).toEqual(new Set(['OVERLOADED']));
    expect(toldLast.size + refusals.length).toBe(unread.length);
    expect(new Set(toldLast.values())).toEqual(new Set([known.image.revision]));
    expect((await watching({})).updates).toHaveLength(1);
  });

  it('tells who asks once and sends no more of every change', async () => {
    const { updates, stream } = await watching({});
    stream.end();
    await bed.time.advance(10);
    another('later', 200);
    await bed.time.advance(10);
    expect(updates.map(({ isSnapshot }) => isSnapshot)).toEqual([true, false]);
  });

  it('is resumed from an earlier revision with all that changed since, as one', async () => {
    const held = known.image.revision;
    another('one', 201);
    another('two', 202);
    known.take(after(known.image, record('topicDeleted', { topicId: theTopic })));
    const { updates } = await watching({ revision: held });
    expect(updates).toHaveLength(1);
    expect(updates[0]).toMatchObject({ isSnapshot: false, revision: known.image.revision });
    expect(updates[0]?.topics.map(({ name }) => name).sort()).toEqual(['one', 'two']);
    expect(updates[0]?.deletedTopics).toEqual([theTopic]);
  });

  it('answers at once who holds the present revision, with nothing but the facts', async () => {
    const { updates } = await watching({ revision: known.image.revision });
    expect(updates).toMatchObject([{ isSnapshot: false, topics: [], brokers: [], stale: false }]);
  });

  it('begins with a snapshot where the revision is not kept, or is of the future', async () => {
    for (const at of [1, known.image.revision + 100]) {
      const { updates } = await watching({ revision: revision(at) });
      expect(updates.map(({ isSnapshot }) => isSnapshot)).toEqual([true]);
    }
  });

  it('begins anew for who holds more than its broker, once that has caught up: what it holds may be gone', async () => {
    const held = revision(known.image.revision + 2);
    const { updates } = await watching({ revision: held });
    another('short-lived', 204);
    another('other', 205);
    await bed.time.advance(10);
    const topic = topicId(uuid(204));
    known.take(after(known.image, record('topicDeleted', { topicId: topic })));
    await bed.time.advance(10);
    expect(updates.map((one) => [one.isSnapshot, one.revision >= held, one.topics.length])).toEqual(
      [
        [true, false, 1],
        [true, true, 3],
        [false, true, 0],
      ],
    );
    expect(updates[2]?.deletedTopics).toEqual([topic]);
  });

  it('does not tell who holds more of what its broker learns on the way there', async () => {
    const { updates } = await watching({ revision: revision(known.image.revision + 3) });
    another('one', 206);
    await bed.time.advance(10);
    another('two', 207);
    known.take(after(known.image, record('topicDeleted', { topicId: theTopic })));
    await bed.time.advance(10);
    expect(updates.map((one) => [one.isSnapshot, one.topics.length])).toEqual([
      [true, 1],
      [true, 2],
    ]);
  });

  it('begins anew for topics that were not asked for before', async () => {
    another('other', 203);
    const { updates, stream } = await watching({ topics: ['orders'] });
    stream.send({ revision: known.image.revision, topics: ['orders', 'other'], takesParts: false });
    await bed.time.advance(10);
    stream.send({ revision: known.image.revision, topics: ['other'], takesParts: false });
    await bed.time.advance(10);
    expect(updates.map(({ isSnapshot, topics }) => [isSnapshot, topics.length])).toEqual([
      [true, 1],
      [true, 2],
      [false, 0],
    ]);
  });

  it('begins anew for them also where the next question comes before the answer', async () => {
    another('other', 203);
    const { updates, stream } = await watching({ topics: ['orders'] });
    const held = { revision: known.image.revision, takesParts: false };
    stream.send({ ...held, topics: ['orders', 'other'] });
    stream.send({ ...held, topics: ['other'] });
    await bed.time.advance(10);
    expect(updates.flatMap(({ topics }) => topics.map(({ name }) => name))).toContain('other');
  });

  it('tells who does not read less often, and everything once it does', async () => {
    const { updates, stream } = await watching({});
    const long = new Map([['note', 'x'.repeat(500_000)]]);
    stream.pause();
    for (let at = 0; at < 30; at++) {
      another(`t${at}`, 200 + at, long);
      await bed.time.advance(10);
    }
    stream.resume();
    await bed.time.advance(100);
    expect(updates.length).toBeLessThan(30);
    expect(updates.flatMap(({ topics }) => topics)).toHaveLength(31);
  });

  it('goes on from what is on its way where a question crosses it: that may be gone since', async () => {
    const { updates, stream } = await watching({});
    const held = known.image.revision;
    stream.pause();
    for (let at = 0; at < 30; at++) {
      another(`t${at}`, 200 + at, new Map([['note', 'x'.repeat(500_000)]]));
      await bed.time.advance(10);
    }
    known.take(after(known.image, record('topicDeleted', { topicId: topicId(uuid(200)) })));
    stream.send({ revision: held, topics: [], takesParts: false });
    await bed.time.advance(10);
    stream.resume();
    await bed.time.advance(100);
    const view = updates.reduce(applyUpdate, emptyView);
    expect(view.revision).toBe(known.image.revision);
    expect([...view.topicsByName.keys()]).not.toContain('t0');
  });

  it('says when its broker has lost touch, and when it is back', async () => {
    const { updates } = await watching({});
    for (const isStale of [true, false]) {
      known.isStale = isStale;
      known.told();
      await bed.time.advance(10);
    }
    expect(updates.map(({ stale }) => stale)).toEqual([false, true, false]);
  });
});
