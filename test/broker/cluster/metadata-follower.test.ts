import { describe, expect, it } from 'vitest';
import { MetadataFollower } from '../../../broker/cluster/metadata-follower.ts';
import { MetadataFrame } from '../../../proto/generated/highwater/peer/v1/metadata.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { encodeRecords, type MetadataRecord, record } from '../../../proto/metadata/records.ts';
import { snapshotRecords } from '../../../proto/metadata/snapshot.ts';
import { featureLevels } from '../../../proto/model/cluster/feature-levels.ts';
import { producerId } from '../../../proto/model/ids.ts';
import type { LinkStream } from '../../../proto/runtime/link.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';

const image = clusterOf(1, 2, 3);

/** Follows a controller that sends a snapshot one record at a time, `pauseMs` apart. */
async function followSnapshot(records: readonly MetadataRecord[], pauseMs: number) {
  const world = createMemoryWorld();
  const [controller, broker] = [await world.node(1), await world.node(2)];
  const { clock } = world.time;
  controller.endpoint.accept('metadata', (stream) => ({
    onFrame() {
      records.forEach((item, at) => {
        const isLast = at === records.length - 1;
        const header = { revision: image.revision, isSnapshot: true, isLast, records: 1 };
        clock.after(pauseMs * (at + 1), () =>
          stream.send(Buffer.concat(MetadataFrame.encode(header)), [encodeRecords([item])]),
        );
      });
    },
    onClose() {},
  }));
  const images: MetadataImage[] = [];
  const errors: string[] = [];
  const follower = new MetadataFollower({
    endpoint: broker.endpoint,
    controllers: [controller.address],
    clock,
    logger: silentLogger,
    onImage: (item) => images.push(item),
    onUnreadable: (reason) => errors.push(reason),
  });
  follower.start();
  return { world, follower, images, errors };
}

describe('MetadataFollower', () => {
  it('keeps a stream whose snapshot takes longer than the stall timeout', async () => {
    const { world, follower, images } = await followSnapshot([...snapshotRecords(image)], 500);
    const { clock } = world.time;
    const announceRevision = (): void => {
      follower.onCommitted(image.revision);
      clock.after(300, announceRevision);
    };
    announceRevision();
    await world.until(() => images.length > 0);
    expect(images[0]?.revision).toBe(image.revision);
    follower.close();
    await world.close();
  });

  it('reports a snapshot with an invalid record as unreadable instead of dropping all topics', async () => {
    const invalid = topicWith(state([1, 2, 9]));
    const records = [...snapshotRecords(image), invalid];
    const { world, follower, images, errors } = await followSnapshot(records, 1);
    await world.until(() => images.length + errors.length > 0);
    expect(images).toEqual([]);
    expect(errors).toEqual([expect.stringContaining('replica 9 is not a registered broker')]);
    follower.close();
    await world.close();
  });

  it('stops at an unsupported feature level', async () => {
    const level = featureLevels.maxFeatureLevel + 1;
    const records = [...snapshotRecords(image), record('featureLevelFinalized', { level })];
    const { world, follower, images, errors } = await followSnapshot(records, 1);
    await world.until(() => images.length + errors.length > 0);
    expect(errors).toEqual([expect.stringContaining(`the cluster is at feature level ${level}`)]);
    expect(images).toEqual([]);
    follower.close();
    await world.close();
  });

  it('switches from a removed controller to a voter once it has caught up', async () => {
    const world = createMemoryWorld();
    const [voter, removed, broker] = [
      await world.node(1),
      await world.node(2),
      await world.node(3),
    ];
    const contacted: number[] = [];
    const streams: LinkStream[] = [];
    for (const { endpoint, address } of [voter, removed])
      endpoint.accept('metadata', (stream) => {
        contacted.push(address.nodeId);
        streams.push(stream);
        return { onFrame() {}, onClose() {} };
      });
    const follower = new MetadataFollower({
      endpoint: broker.endpoint,
      controllers: [voter.address],
      clock: world.time.clock,
      logger: silentLogger,
      onImage() {},
      onUnreadable() {},
    });
    follower.setControllers([voter.address], [removed.address]);
    follower.start();
    await world.until(() => contacted.length === 1);
    streams[0]?.close();
    await world.until(() => contacted.length === 2);
    follower.onCommitted(follower.image.revision);
    await world.until(() => contacted.length === 3);
    follower.onCommitted(follower.image.revision);
    await world.time.advance(1_000);
    expect(contacted).toEqual([1, 2, 1]);
    follower.close();
    await world.close();
  });

  it('publishes only the complete image of a snapshot that takes several ticks', async () => {
    const filler = Array.from({ length: 2_500 }, (_, first) =>
      record('producerIdsAllocated', { first: producerId(first), count: 1 }),
    );
    const { world, follower, images } = await followSnapshot(
      [...snapshotRecords(image), ...filler],
      0,
    );
    await world.until(() => images.length > 0);
    expect(images.map(({ nextProducerId }) => nextProducerId)).toEqual([2_500]);
    follower.close();
    await world.close();
  });
});
