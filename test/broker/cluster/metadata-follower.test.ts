/** A broker that follows the metadata of a controller that has no more than a snapshot for it. */
import { expect, it } from 'vitest';
import { MetadataFollower } from '../../../broker/cluster/metadata-follower.ts';
import { MetadataFrame } from '../../../proto/generated/highwater/peer/v1/metadata.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { encodeRecords, type MetadataRecord, record } from '../../../proto/metadata/records.ts';
import { snapshotRecords } from '../../../proto/metadata/snapshot.ts';
import { featureLevels } from '../../../proto/model/feature-levels.ts';
import type { LinkStream } from '../../../proto/runtime/link.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';

const image = clusterOf(1, 2, 3);

it('a snapshot that takes longer than a stream may be silent arrives all the same', async () => {
  const { world, follower, images } = await following([...snapshotRecords(image)], 500);
  const { clock } = world.time;
  const tell = (): void => {
    follower.onCommitted(image.revision);
    clock.after(300, tell);
  };
  tell();
  await world.until(() => images.length > 0);
  expect(images[0]?.revision).toBe(image.revision);
  follower.close();
  await world.close();
});

it('a snapshot with a record that this version refuses does not take all topics away', async () => {
  const refused = topicWith(state([1, 2, 9]));
  const records = [...snapshotRecords(image), refused];
  const { world, follower, images, faults } = await following(records, 1);
  await world.until(() => images.length + faults.length > 0);
  expect(images).toEqual([]);
  expect(faults).toEqual([expect.stringContaining('replica 9 is not a registered broker')]);
  follower.close();
  await world.close();
});

it('a broker follows no further where the cluster has a feature level that it does not speak', async () => {
  const level = featureLevels.featureMax + 1;
  const records = [...snapshotRecords(image), record('featureLevelFinalised', { level })];
  const { world, follower, images, faults } = await following(records, 1);
  await world.until(() => images.length + faults.length > 0);
  expect(faults).toEqual([expect.stringContaining(`the cluster is at feature level ${level}`)]);
  expect(images).toEqual([]);
  follower.close();
  await world.close();
});

/** The records arrive one after the other, with so much time before each. */
async function following(records: readonly MetadataRecord[], pauseMs: number) {
  const world = createMemoryWorld();
  const [controller, broker] = [await world.node(1), await world.node(2)];
  const { clock } = world.time;
  controller.endpoint.accept('metadata', (stream) => ({
    onFrame() {
      records.forEach((one, at) => {
        const isLast = at === records.length - 1;
        const header = { revision: image.revision, isSnapshot: true, isLast, records: 1 };
        clock.after(pauseMs * (at + 1), () =>
          stream.send(Buffer.concat(MetadataFrame.encode(header)), [encodeRecords([one])]),
        );
      });
    },
    onClose() {},
  }));
  const images: MetadataImage[] = [];
  const faults: string[] = [];
  const follower = new MetadataFollower({
    endpoint: broker.endpoint,
    controllers: [controller.address],
    clock,
    logger: silentLogger,
    onImage: (one) => images.push(one),
    onUnreadable: (reason) => faults.push(reason),
  });
  follower.start();
  return { world, follower, images, faults };
}

it('a controller that votes no more is left for a voter once there is nothing to catch up with', async () => {
  const world = createMemoryWorld();
  const [voter, removed, broker] = [await world.node(1), await world.node(2), await world.node(3)];
  const asked: number[] = [];
  const streams: LinkStream[] = [];
  for (const { endpoint, address } of [voter, removed])
    endpoint.accept('metadata', (stream) => {
      asked.push(address.nodeId);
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
  await world.until(() => asked.length === 1);
  streams[0]?.close();
  await world.until(() => asked.length === 2);
  follower.onCommitted(follower.image.revision);
  await world.until(() => asked.length === 3);
  follower.onCommitted(follower.image.revision);
  await world.time.advance(1_000);
  expect(asked).toEqual([1, 2, 1]);
  follower.close();
  await world.close();
});
