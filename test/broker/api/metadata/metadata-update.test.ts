import { afterEach, describe, expect, it } from 'vitest';
import {
  deltaUpdate,
  snapshotUpdate,
  splitUpdate,
} from '../../../../broker/api/metadata/metadata-update.ts';
import { ConnectionPool } from '../../../../client/connection/connection-pool.ts';
import { MetadataWatcher } from '../../../../client/metadata/metadata-watcher.ts';
import { MetadataUpdate } from '../../../../proto/generated/highwater/v1/metadata.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { partitionNumber, topicId } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { DecisionWorld } from '../../../controller/state/decision-world.ts';
import {
  after,
  clusterOf,
  nodes,
  registered,
  state,
  theTopic,
  topicWith,
  uuid,
} from '../../../proto/metadata/metadata-builders.ts';
import { MemoryRpcFixture } from '../../../support/rpc/memory-rpc-fixture.ts';
import { FakeMetadata, serveApi } from '../api-fixture.ts';

describe('metadata larger than one message', () => {
  const rpc = new MemoryRpcFixture();
  afterEach(() => rpc.close());

  it('reaches the client as one complete update', { tags: 'slow' }, async () => {
    const source = new FakeMetadata();
    serveApi(rpc.server, rpc.serverClock, { metadata: source });
    const port = await rpc.server.listen('0.0.0.0', 0);
    // With an ELR, each partition has three lists, which together exceed the decoder's limit.
    const shrunk = state([1, 2], { isr: nodes(1), elr: nodes(2) });
    const partitions = Array.from({ length: limits.maxTopicPartitions }, (_, at) => ({
      ...shrunk,
      partition: partitionNumber(at),
    }));
    source.publish(after(source.image, topicWith(...partitions.slice(0, 1))));
    const added = { topicId: theTopic, partitions: partitions.slice(1) };
    source.publish(after(source.image, record('partitionsAdded', added)));

    const { connector } = rpc.client;
    const machine = { clock: rpc.clientClock, random: new SeededRandom(1), connector };
    const channels = new ConnectionPool(connector, {});
    const watch = new MetadataWatcher({ runtime: machine, channels, brokers: [`s:${port}`] });
    const seen: unknown[] = [];
    watch.onChange(() => {
      const held = watch.view.topicsByName.get('orders')?.partitions;
      seen.push(held?.filter(({ partition }, at) => partition === at).length);
    });
    await rpc.time.advance(10);
    expect(seen).toEqual([limits.maxTopicPartitions]);
    watch.close();
  });
});

describe('splitUpdate', () => {
  const status = { stale: false, controller: undefined };
  const small = snapshotUpdate(
    after(clusterOf(1, 2), topicWith(state([1, 2]))),
    () => true,
    status,
  );

  it('returns a small update unchanged', () => {
    expect([...splitUpdate(small)]).toEqual([small]);
  });

  it('produces chunks within the client message limit and omits nothing', { tags: 'slow' }, () => {
    const name = 'n'.repeat(limits.maxTopicNameBytes);
    const ids = Array.from({ length: 25_000 }, (_, at) => topicId(uuid(at)));
    const topics = ids.flatMap((id) =>
      small.topics.map((topic) => ({ ...topic, topicId: id, name })),
    );
    const chunks = [...splitUpdate({ ...small, topics, deletedTopics: ids })];
    for (const chunk of chunks)
      expect(Buffer.concat(MetadataUpdate.encode(chunk)).length).toBeLessThan(
        limits.maxClientMessageBytes,
      );
    expect(chunks.flatMap((chunk) => chunk.topics.map((topic) => topic.topicId))).toEqual(ids);
    expect(chunks.flatMap((chunk) => chunk.deletedTopics)).toEqual(ids);
    expect(chunks.filter((chunk) => !chunk.isContinued)).toEqual([chunks.at(-1)]);
  });
});

describe('updates for the clients of a named listener', () => {
  const status = { stale: false, controller: undefined };
  const address = { host: 'example.org', port: 443 };
  const world = new DecisionWorld([1]);
  world.commit(world.register(2, 1, { listeners: [{ name: 'outside', ...address }] }));

  it('list only the brokers that have it', () => {
    expect(snapshotUpdate(world.image, () => true, status, 'outside').brokers).toMatchObject([
      { nodeId: 2, ...address },
    ]);
  });

  it('remove a broker that restarts without it', () => {
    const restarted = after(world.image, registered(2, 2));
    expect(deltaUpdate(world.image, restarted, () => true, status, 'outside')).toMatchObject({
      brokers: [],
      removedBrokers: [2],
    });
  });
});
