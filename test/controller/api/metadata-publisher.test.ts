import { describe, expect, it } from 'vitest';
import {
  MetadataFollower,
  type MetadataFollowerOptions,
} from '../../../broker/cluster/metadata-follower.ts';
import { MetadataPublisher } from '../../../controller/api/metadata-publisher.ts';
import { MetadataStateMachine } from '../../../controller/state/metadata-state-machine.ts';
import type { History } from '../../../proto/metadata/history.ts';
import { encodeRecords, record } from '../../../proto/metadata/records.ts';
import { type NodeId, topicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { state, uuid } from '../../proto/metadata/metadata-builders.ts';
import { loneController } from '../lone-controller.ts';

/** A broker that has not started to follow yet. */
async function createSubscriber(
  world: ReturnType<typeof createMemoryWorld>,
  publisher: MetadataPublisher,
  onImage: MetadataFollowerOptions['onImage'],
  history?: History,
) {
  const [controller, broker] = [await world.node(1), await world.node(2)];
  publisher.serve(controller.endpoint);
  const follower = new MetadataFollower({
    endpoint: broker.endpoint,
    controllers: [controller.address],
    clock: world.time.clock,
    logger: silentLogger,
    onImage,
    onUnreadable() {},
    history: () => history,
  });
  return follower;
}

describe('MetadataPublisher', () => {
  it("stops before a change that does not continue the subscriber's digest", async () => {
    const { stateMachine, log } = loneController();
    const world = createMemoryWorld();
    const differing: NodeId[] = [];
    const forks = {
      agreesWith: () => true,
      onOtherHistory: (node: NodeId) => void differing.push(node),
    };
    const options = { logger: silentLogger, clock: world.time.clock, forks };
    const publisher = new MetadataPublisher(stateMachine, options);
    publisher.onRestored(stateMachine.image);
    const extend = (digest: number) =>
      log.propose(
        encodeRecords([
          record('historyExtended', { previousDigest: digest - 1, digest, spanId: 1, stored: [] }),
        ]),
      );
    await extend(1);
    const other = { ...stateMachine.image.history, digest: 7 };
    const follower = await createSubscriber(world, publisher, () => undefined, other);
    follower.start();
    await world.time.advance(500);
    await extend(2);
    await world.time.advance(500);
    expect([follower.image.revision, differing]).toEqual([other.revision, [2]]);
  });

  it('sends a snapshot to a starting broker but every change to a reconnecting one', async () => {
    const stateMachine = new MetadataStateMachine(silentLogger);
    const world = createMemoryWorld();
    const publisher = new MetadataPublisher(stateMachine, {
      logger: silentLogger,
      clock: world.time.clock,
    });
    const { log } = loneController(stateMachine);
    const changes = 2_000;
    const commitChanges = async (): Promise<void> => {
      for (let count = 0; count < changes; count++) {
        const block = { first: stateMachine.image.nextProducerId, count: 1 };
        await log.propose(encodeRecords([record('producerIdsAllocated', block)]));
      }
    };
    const seen: number[] = [];
    const follower = await createSubscriber(world, publisher, (image) =>
      seen.push(image.nextProducerId),
    );
    await commitChanges();
    follower.start();
    await world.time.advance(500);
    expect(seen).toEqual([changes]);
    publisher.disconnectSubscribers();
    await commitChanges();
    await world.time.advance(500);
    expect(seen).toHaveLength(1 + changes);
    follower.close();
    await world.close();
  });

  it('delivers a snapshot larger than the link buffer, then the changes committed meanwhile', {
    tags: 'slow',
  }, async () => {
    const { stateMachine, log } = loneController();
    // A few huge topics stand in for 100,000 with long names and full configs.
    const weight = 2 * 1024 * 1024;
    const config = new Map([['weight', 'x'.repeat(weight)]]);
    const topics = limits.maxLinkBufferBytes / weight + 1;
    const partitions = [state([1], { leader: undefined, isr: [], electionCause: 'leader-lost' })];
    for (let i = 0; i < topics; i++) {
      const topic = { topicId: topicId(uuid(100 + i)), name: `t${i}`, isInternal: false };
      await log.propose(encodeRecords([record('topicCreated', { ...topic, config, partitions })]));
    }
    const world = createMemoryWorld();
    const publisher = new MetadataPublisher(stateMachine, {
      logger: silentLogger,
      clock: world.time.clock,
    });
    publisher.onRestored(stateMachine.image);
    const seen: number[] = [];
    const follower = await createSubscriber(world, publisher, (image) =>
      seen.push(image.topics.size),
    );
    world.network.setDefaultDelay({ latencyMs: 10, jitterMs: 0 });
    follower.start();
    // The subscription has arrived by then, and the first credit is not back.
    await world.time.advance(55);
    await log.propose(encodeRecords([record('topicDeleted', { topicId: topicId(uuid(100)) })]));
    await world.time.advance(500);
    expect(seen).toEqual([topics, topics - 1]);
    follower.close();
    await world.close();
  });
});
