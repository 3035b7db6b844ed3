import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { applyUpdate, emptyView } from '../../../../client/metadata/cluster-view.ts';
import {
  type MetadataUpdate,
  metadataService,
  type WatchMetadataRequest,
} from '../../../../proto/generated/highwater/v1/metadata.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { topicId } from '../../../../proto/model/ids.ts';
import { revision } from '../../../../proto/model/offset.ts';
import type { RpcChannel, RpcStream } from '../../../../proto/runtime/rpc.ts';
import {
  after,
  state,
  theTopic,
  topicWith,
  uuid,
} from '../../../proto/metadata/metadata-builders.ts';
import { MemoryRpcFixture } from '../../../support/rpc/memory-rpc-fixture.ts';
import { controllerClient, FakeMetadata, serveApi } from '../api-fixture.ts';

describe('GetMetadata', () => {
  it('delays a linearizable request until the broker has the committed revision', async () => {
    const rpc = new MemoryRpcFixture();
    const source = new FakeMetadata();
    const next = after(source.image, topicWith(state([1, 2])));
    const controller = controllerClient(rpc.serverClock, async () => ({ revision: next.revision }));
    serveApi(rpc.server, rpc.serverClock, { metadata: source, controller });
    const channel = await rpc.start();
    const responses: MetadataUpdate[] = [];
    const send = async (linearizable: boolean): Promise<void> => {
      const request = { topics: [], minRevision: revision(0), linearizable };
      responses.push(
        await channel.unary(metadataService.getMetadata, request, { timeoutMs: 10_000 }),
      );
    };
    const pending = send(true);
    await rpc.settled(send(false));
    await rpc.time.advance(100);
    expect(responses.map(({ topics }) => topics.length)).toEqual([0]);
    source.publish(next);
    await rpc.settled(pending);
    expect(responses.map(({ topics }) => topics.length)).toEqual([0, 1]);
  });
});

describe('WatchMetadata', () => {
  let rpc: MemoryRpcFixture;
  let channel: RpcChannel;
  let source: FakeMetadata;

  beforeEach(async () => {
    rpc = new MemoryRpcFixture();
    source = new FakeMetadata();
    serveApi(rpc.server, rpc.serverClock, { metadata: source });
    channel = await rpc.start();
    source.publish(after(source.image, topicWith(state([1, 2]))));
  });

  afterEach(() => rpc.close());

  /** Opens a stream and subscribes. Received updates are appended to `updates`. */
  async function subscribe(request: Partial<WatchMetadataRequest>): Promise<{
    readonly updates: MetadataUpdate[];
    readonly stream: RpcStream<WatchMetadataRequest>;
  }> {
    const updates: MetadataUpdate[] = [];
    const stream = channel.stream(metadataService.watchMetadata, {
      onMessage: (update) => updates.push(update),
      onClose: () => undefined,
    });
    stream.send({ revision: revision(0), topics: [], acceptsChunks: false, ...request });
    await rpc.time.advance(10);
    return { updates, stream };
  }

  function createTopic(name: string, number: number, config = new Map<string, string>()): void {
    const created = { topicId: topicId(uuid(number)), name, isInternal: false, config };
    source.publish(
      after(source.image, record('topicCreated', { ...created, partitions: [state([2])] })),
    );
  }

  it('starts a new client with a snapshot, then sends deltas', async () => {
    const { updates } = await subscribe({});
    createTopic('later', 200);
    await rpc.time.advance(10);
    expect(
      updates.map(({ isSnapshot, topics }) => [isSnapshot, topics.map(({ name }) => name)]),
    ).toEqual([
      [true, ['orders']],
      [false, ['later']],
    ]);
  });

  it('throttles or cancels streams while their connection has too many unread updates', {
    tags: 'slow',
  }, async () => {
    const config = new Map<string, string>();
    const partitions = [state([2])];
    const large = Array.from({ length: 5_000 }, (_, at) => {
      const created = { topicId: topicId(uuid(1_000 + at)), name: String(at).padEnd(249, 'n') };
      return record('topicCreated', { ...created, isInternal: false, config, partitions });
    });
    source.publish(after(source.image, ...large));
    const errors: unknown[] = [];
    const lastRevisions = new Map<number, number>();
    const unread = Array.from({ length: 24 }, (_, at) => {
      const stream = channel.stream(metadataService.watchMetadata, {
        onMessage: (update) => lastRevisions.set(at, update.revision),
        onClose: (error) => errors.push(error?.code),
      });
      stream.pause();
      stream.send({ revision: revision(0), topics: [], acceptsChunks: false });
      return stream;
    });
    await rpc.time.advance(10);
    createTopic('later', 200);
    await rpc.time.advance(10);
    for (const stream of unread) stream.resume();
    await rpc.time.advance(10);
    expect(new Set(errors)).toEqual(new Set(['OVERLOADED']));
    expect(lastRevisions.size + errors.length).toBe(unread.length);
    expect(new Set(lastRevisions.values())).toEqual(new Set([source.image.revision]));
    expect((await subscribe({})).updates).toHaveLength(1);
  });

  it('keeps sending updates after the client half-closes', async () => {
    const { updates, stream } = await subscribe({});
    stream.end();
    await rpc.time.advance(10);
    createTopic('later', 200);
    await rpc.time.advance(10);
    expect(updates.map(({ isSnapshot }) => isSnapshot)).toEqual([true, false]);
  });

  it('resumes from an earlier revision with one combined delta', async () => {
    const clientRevision = source.image.revision;
    createTopic('one', 201);
    createTopic('two', 202);
    source.publish(after(source.image, record('topicDeleted', { topicId: theTopic })));
    const { updates } = await subscribe({ revision: clientRevision });
    expect(updates).toHaveLength(1);
    expect(updates[0]).toMatchObject({ isSnapshot: false, revision: source.image.revision });
    expect(updates[0]?.topics.map(({ name }) => name).sort()).toEqual(['one', 'two']);
    expect(updates[0]?.deletedTopics).toEqual([theTopic]);
  });

  it('sends an empty delta immediately to a client that is up to date', async () => {
    const { updates } = await subscribe({ revision: source.image.revision });
    expect(updates).toMatchObject([{ isSnapshot: false, topics: [], brokers: [], stale: false }]);
  });

  it('sends a snapshot when the revision is no longer cached or is ahead of the broker', async () => {
    for (const at of [1, source.image.revision + 100]) {
      const { updates } = await subscribe({ revision: revision(at) });
      expect(updates.map(({ isSnapshot }) => isSnapshot)).toEqual([true]);
    }
  });

  it('sends a new snapshot once the broker catches up with a client that was ahead', async () => {
    const clientRevision = revision(source.image.revision + 2);
    const { updates } = await subscribe({ revision: clientRevision });
    createTopic('short-lived', 204);
    createTopic('other', 205);
    await rpc.time.advance(10);
    const topic = topicId(uuid(204));
    source.publish(after(source.image, record('topicDeleted', { topicId: topic })));
    await rpc.time.advance(10);
    expect(
      updates.map((update) => [
        update.isSnapshot,
        update.revision >= clientRevision,
        update.topics.length,
      ]),
    ).toEqual([
      [true, false, 1],
      [true, true, 3],
      [false, true, 0],
    ]);
    expect(updates[2]?.deletedTopics).toEqual([topic]);
  });

  it('sends no intermediate revisions to a client that is ahead of the broker', async () => {
    const { updates } = await subscribe({ revision: revision(source.image.revision + 3) });
    createTopic('one', 206);
    await rpc.time.advance(10);
    createTopic('two', 207);
    source.publish(after(source.image, record('topicDeleted', { topicId: theTopic })));
    await rpc.time.advance(10);
    expect(updates.map((update) => [update.isSnapshot, update.topics.length])).toEqual([
      [true, 1],
      [true, 2],
    ]);
  });

  it('sends a snapshot when the subscription gains topics', async () => {
    createTopic('other', 203);
    const { updates, stream } = await subscribe({ topics: ['orders'] });
    stream.send({
      revision: source.image.revision,
      topics: ['orders', 'other'],
      acceptsChunks: false,
    });
    await rpc.time.advance(10);
    stream.send({ revision: source.image.revision, topics: ['other'], acceptsChunks: false });
    await rpc.time.advance(10);
    expect(updates.map(({ isSnapshot, topics }) => [isSnapshot, topics.length])).toEqual([
      [true, 1],
      [true, 2],
      [false, 0],
    ]);
  });

  it('sends newly subscribed topics even if another request arrives before the response', async () => {
    createTopic('other', 203);
    const { updates, stream } = await subscribe({ topics: ['orders'] });
    const clientRevision = { revision: source.image.revision, acceptsChunks: false };
    stream.send({ ...clientRevision, topics: ['orders', 'other'] });
    stream.send({ ...clientRevision, topics: ['other'] });
    await rpc.time.advance(10);
    expect(updates.flatMap(({ topics }) => topics.map(({ name }) => name))).toContain('other');
  });

  it('combines updates for a client that is not reading, and loses none', async () => {
    const { updates, stream } = await subscribe({});
    const long = new Map([['note', 'x'.repeat(500_000)]]);
    stream.pause();
    for (let at = 0; at < 30; at++) {
      createTopic(`t${at}`, 200 + at, long);
      await rpc.time.advance(10);
    }
    stream.resume();
    await rpc.time.advance(100);
    expect(updates.length).toBeLessThan(30);
    expect(updates.flatMap(({ topics }) => topics)).toHaveLength(31);
  });

  it("keeps the client's view correct when it resubscribes while an update is in flight", async () => {
    const { updates, stream } = await subscribe({});
    const clientRevision = source.image.revision;
    stream.pause();
    for (let at = 0; at < 30; at++) {
      createTopic(`t${at}`, 200 + at, new Map([['note', 'x'.repeat(500_000)]]));
      await rpc.time.advance(10);
    }
    source.publish(after(source.image, record('topicDeleted', { topicId: topicId(uuid(200)) })));
    stream.send({ revision: clientRevision, topics: [], acceptsChunks: false });
    await rpc.time.advance(10);
    stream.resume();
    await rpc.time.advance(100);
    const view = updates.reduce(applyUpdate, emptyView);
    expect(view.revision).toBe(source.image.revision);
    expect([...view.topicsByName.keys()]).not.toContain('t0');
  });

  it('reports when the broker loses and regains contact with the controllers', async () => {
    const { updates } = await subscribe({});
    for (const isStale of [true, false]) {
      source.isStale = isStale;
      source.notify();
      await rpc.time.advance(10);
    }
    expect(updates.map(({ stale }) => stale)).toEqual([false, true, false]);
  });
});
