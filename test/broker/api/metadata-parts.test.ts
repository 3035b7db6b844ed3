import { afterEach, describe, expect, it } from 'vitest';
import { partsOf } from '../../../broker/api/metadata-parts.ts';
import { registerMetadata } from '../../../broker/api/metadata-service.ts';
import { snapshotUpdate } from '../../../broker/api/metadata-view.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { ConnectionPool } from '../../../client/connection/connection-pool.ts';
import { MetadataWatcher } from '../../../client/metadata/metadata-watcher.ts';
import { MetadataUpdate } from '../../../proto/generated/highwater/v1/metadata.ts';
import { record } from '../../../proto/metadata/records.ts';
import { partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
  topicWith,
  uuid,
} from '../../proto/metadata/metadata-builders.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { KnownMetadata } from './known-metadata.ts';

describe('a client of a cluster that holds more than one message may', () => {
  const bed = new MemoryRpcFixture();
  afterEach(() => bed.close());

  it('learns all of it, and at once', async () => {
    const source = new KnownMetadata();
    const controller = undefined as never;
    const clock = bed.serverClock;
    registerMetadata(bed.server, { source, authorizer: allowAllAuthorizer, clock, controller });
    const port = await bed.server.listen('0.0.0.0', 0);
    // With a broker lost each has three lists: more than a message from outside may have in all.
    const shrunk = state([1, 2], { isr: nodes(1), elr: nodes(2) });
    const partitions = Array.from({ length: limits.maxTopicPartitions }, (_, at) => ({
      ...shrunk,
      partition: partitionNumber(at),
    }));
    source.take(after(source.image, topicWith(...partitions.slice(0, 1))));
    const added = { topicId: theTopic, partitions: partitions.slice(1) };
    source.take(after(source.image, record('partitionsAdded', added)));

    const { connector } = bed.client;
    const machine = { clock: bed.clientClock, random: new SeededRandom(1), connector };
    const channels = new ConnectionPool(connector, {});
    const watch = new MetadataWatcher({ runtime: machine, channels, brokers: [`s:${port}`] });
    const seen: unknown[] = [];
    watch.onChange(() => {
      const held = watch.view.topicsByName.get('orders')?.partitions;
      seen.push(held?.filter(({ partition }, at) => partition === at).length);
    });
    await bed.time.advance(10);
    expect(seen).toEqual([limits.maxTopicPartitions]);
    watch.close();
  });
});

describe('the parts of an update', () => {
  const facts = { isStale: false, controller: undefined };
  const small = snapshotUpdate(after(clusterOf(1, 2), topicWith(state([1, 2]))), undefined, facts);

  it('are the update itself where it is small', () => {
    expect([...partsOf(small)]).toEqual([small]);
  });

  it('are each within what any client takes, and leave nothing out', () => {
    const name = 'n'.repeat(limits.maxTopicNameBytes);
    const ids = Array.from({ length: 25_000 }, (_, at) => topicId(uuid(at)));
    const topics = ids.flatMap((id) => small.topics.map((one) => ({ ...one, topicId: id, name })));
    const parts = [...partsOf({ ...small, topics, deletedTopics: ids })];
    for (const part of parts)
      expect(Buffer.concat(MetadataUpdate.encode(part)).length).toBeLessThan(
        limits.maxClientMessageBytes,
      );
    expect(parts.flatMap((part) => part.topics.map((one) => one.topicId))).toEqual(ids);
    expect(parts.flatMap((part) => part.deletedTopics)).toEqual(ids);
    expect(parts.filter((part) => !part.isContinued)).toEqual([parts.at(-1)]);
  });
});
