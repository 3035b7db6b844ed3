import { expect, it } from 'vitest';
import {
  MetadataFollower,
  type MetadataFollowerOptions,
} from '../../broker/cluster/metadata-follower.ts';
import { MetadataPublisher } from '../../controller/metadata-feed.ts';
import { MetadataStateMachine } from '../../controller/metadata-machine.ts';
import { encodeRecords, record } from '../../proto/metadata/records.ts';
import { topicId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits.ts';
import { silentLogger } from '../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../proto/link/memory-world.ts';
import { state, uuid } from '../proto/metadata/metadata-builders.ts';
import { loneController } from './lone-controller.ts';

/** A broker that has not started to follow yet. */
async function followed(feed: MetadataPublisher, onImage: MetadataFollowerOptions['onImage']) {
  const world = createMemoryWorld();
  const [controller, broker] = [await world.node(1), await world.node(2)];
  feed.serve(controller.endpoint);
  const follower = new MetadataFollower({
    endpoint: broker.endpoint,
    controllers: [controller.address],
    clock: world.time.clock,
    logger: silentLogger,
    onImage,
    onUnreadable() {},
  });
  return { world, follower };
}

it('a broker that starts is spared a long history, and one that runs is told each change', async () => {
  const machine = new MetadataStateMachine(silentLogger);
  const feed = new MetadataPublisher(machine, silentLogger);
  const { ground } = loneController(machine);
  const changes = 2_000;
  const age = async (): Promise<void> => {
    for (let count = 0; count < changes; count++) {
      const block = { first: machine.image.nextProducerId, count: 1 };
      await ground.propose(encodeRecords([record('producerIdsAllocated', block)]));
    }
  };
  const seen: number[] = [];
  const { world, follower } = await followed(feed, (image) => seen.push(image.nextProducerId));
  await age();
  follower.start();
  await world.time.advance(500);
  expect(seen).toEqual([changes]);
  feed.disconnectSubscribers();
  await age();
  await world.time.advance(500);
  expect(seen).toHaveLength(1 + changes);
  follower.close();
  await world.close();
});

it('a snapshot of more than a link holds arrives, and then what was committed meanwhile', async () => {
  const { machine, ground } = loneController();
  // Few heavy topics in the place of a hundred thousand with long names and all settings.
  const weight = 2 * 1024 * 1024;
  const config = new Map([['weight', 'x'.repeat(weight)]]);
  const topics = limits.maxLinkBufferBytes / weight + 1;
  const partitions = [state([1], { leader: undefined, isr: [], roundPurpose: 'leader-lost' })];
  for (let i = 0; i < topics; i++) {
    const topic = { topicId: topicId(uuid(100 + i)), name: `t${i}`, isInternal: false };
    await ground.propose(encodeRecords([record('topicCreated', { ...topic, config, partitions })]));
  }
  const feed = new MetadataPublisher(machine, silentLogger);
  feed.onRestored(machine.image);
  const seen: number[] = [];
  const { world, follower } = await followed(feed, (image) => seen.push(image.topics.size));
  world.network.setDefaultDelay({ latencyMs: 10, jitterMs: 0 });
  follower.start();
  // The subscription has arrived by then, and the first credit is not back.
  await world.time.advance(55);
  await ground.propose(encodeRecords([record('topicDeleted', { topicId: topicId(uuid(100)) })]));
  await world.time.advance(500);
  expect(seen).toEqual([topics, topics - 1]);
  follower.close();
  await world.close();
});
