import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { deltaBetween } from '../../../../proto/metadata/delta.ts';
import { emptyImage, type MetadataImage } from '../../../../proto/metadata/image.ts';
import { encodeRecords } from '../../../../proto/metadata/records.ts';
import { replay, replaySnapshot } from '../../../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../../../proto/metadata/snapshot.ts';
import { revision } from '../../../../proto/model/offset.ts';
import { decodeRecords } from '../../../support/decode-records.ts';
import { DecisionWorld } from '../decision-world.ts';
import { InvariantChecker } from '../invariants.ts';
import { type Draw, decideDraw, draws } from '../random-cluster.ts';

const histories = fc.array(draws, { minLength: 30, maxLength: 160, size: 'max' });

/** Runs a history and calls `visit` after every step. */
function run(
  history: readonly Draw[],
  visit: (world: DecisionWorld, before: MetadataImage) => void,
): DecisionWorld {
  const world = new DecisionWorld([1, 2, 3, 4], {
    fenceBatchSize: 3,
    maxTransfers: 3,
    maxReassignments: 2,
    rebalanceIntervalMs: 500,
  });
  world.createTopic('orders', { partitions: 2, replicationFactor: 3 });
  for (const [step, draw] of history.entries()) {
    const before = world.image;
    const outcome = decideDraw(world, draw, step);
    if (outcome?.kind === 'decided') world.commit(outcome);
    visit(world, before);
    const settled = world.image;
    if (outcome === undefined) {
      world.settle();
      visit(world, settled);
    }
  }
  return world;
}

/** Converts an image to plain values for comparison. */
function plain(image: MetadataImage) {
  const { requests, hosting, ...rest } = image;
  return {
    ...rest,
    brokers: [...image.brokers.entries()],
    topics: [...image.topics.values()].map((topic) => ({
      ...topic,
      partitions: [...topic.partitions.values()],
    })),
    topicIds: [...image.topicIds.entries()],
    hosting: [...hosting.entries()].map(([node, counts]) => [
      node,
      {
        ...counts,
        topics: [...counts.topics.entries()],
        secondReplicas: counts.secondReplicas.entries(),
      },
    ]),
    requests: [...requests.order.values()].map((id) => [id, requests.byId.get(id)]),
  };
}

describe('controller decisions on random request histories', { tags: 'slow' }, () => {
  it('preserve the replica set and epoch invariants', { timeout: 180_000 }, async () => {
    const reached = new Map<string, number>();
    await fc.assert(
      fc.property(histories, (history) => {
        const checker = new InvariantChecker();
        const world = run(history, ({ image }) => checker.check(image));
        for (const { kind } of world.events) reached.set(kind, (reached.get(kind) ?? 0) + 1);
        for (const topic of world.image.topics.values()) {
          for (const {
            elr,
            lastKnownElr,
            suspects,
            semiSyncMembers,
          } of topic.partitions.values()) {
            if (elr.length > 0) reached.set('elr', 1);
            if (lastKnownElr.length > 0) reached.set('last known elr', 1);
            if (suspects.length > 0) reached.set('suspects', 1);
            if (semiSyncMembers.length > 0) reached.set('semi-sync members', 1);
          }
        }
      }),
      // Only one history in fifty has an unclean election, so 250 runs would be flaky.
      { numRuns: 1_000 },
    );
    // Check that the histories covered the interesting states.
    const expected = [
      'leader-elected',
      'unclean-election',
      'isr-changed',
      'semi-sync-changed',
      'leadership-transfer-started',
      'election-started',
      'reassignment-advanced',
      'broker-fenced',
      'broker-removed',
      'elr',
      'last known elr',
      'suspects',
      'semi-sync members',
    ];
    expect(expected.filter((kind) => !reached.has(kind))).toEqual([]);
  });

  it('produce metadata images that survive a snapshot round trip', async () => {
    await fc.assert(
      fc.property(histories, (history) => {
        const { image } = run(history, () => undefined);
        const records = decodeRecords(encodeRecords([...snapshotRecords(image)]));
        const rebuilt = replaySnapshot(image.revision, records);
        expect(rebuilt.rejected).toBeUndefined();
        expect(plain(rebuilt.image)).toEqual(plain(image));
      }),
      { numRuns: 100 },
    );
  });

  it('produce metadata images that a delta from any earlier revision reproduces', async () => {
    await fc.assert(
      fc.property(histories, fc.nat(), (history, pick) => {
        const images: MetadataImage[] = [emptyImage];
        run(history, ({ image }) => {
          if (images.at(-1) !== image) images.push(image);
        });
        const from = images[pick % images.length] ?? emptyImage;
        const to = images.at(-1) ?? emptyImage;
        const copy = toMaps(from);
        const delta = deltaBetween(from, to);
        for (const broker of delta.brokers) copy.brokers.set(broker.nodeId, broker);
        for (const node of delta.removedBrokers) copy.brokers.delete(node);
        for (const topicId of delta.deletedTopics) copy.topics.delete(topicId);
        for (const { topic, partitions } of delta.topics) {
          const held = copy.topics.get(topic.topicId) ?? {
            config: topic.config,
            partitions: new Map(),
          };
          for (const { after } of partitions) held.partitions.set(after.partition, after);
          copy.topics.set(topic.topicId, { ...held, config: topic.config });
        }
        expect(copy).toEqual(toMaps(to));
      }),
      { numRuns: 100 },
    );
  });

  it('are deterministic and write no records for rejections', async () => {
    await fc.assert(
      fc.property(histories, (history) => {
        const world = new DecisionWorld([1, 2, 3, 4]);
        world.createTopic('orders', { partitions: 2, replicationFactor: 3 });
        for (const [step, draw] of history.entries()) {
          const nowMs = world.nowMs;
          const outcome = decideDraw(world, draw, step);
          world.nowMs = nowMs;
          const again = decideDraw(world, draw, step);
          if (outcome?.kind === 'rejected') expect('records' in outcome).toBe(false);
          if (outcome?.kind !== 'decided' || again?.kind !== 'decided') {
            expect(again?.kind).toBe(outcome?.kind);
            continue;
          }
          expect(again.records).toEqual(outcome.records);
          world.commit(outcome);
        }
      }),
      { numRuns: 60 },
    );
  });

  it('produce records that replay identically after encoding and decoding', async () => {
    await fc.assert(
      fc.property(histories, (history) => {
        const world = new DecisionWorld([1, 2, 3, 4]);
        let copy = world.image;
        for (const [step, draw] of history.entries()) {
          const outcome = decideDraw(world, draw, step);
          if (outcome?.kind !== 'decided') continue;
          if (outcome.records.length > 0) {
            const records = decodeRecords(encodeRecords(outcome.records));
            copy = replay(copy, revision(copy.revision + 1), records).image;
          }
          world.commit(outcome);
        }
        expect(plain(copy)).toEqual(plain(world.image));
      }),
      { numRuns: 60 },
    );
  });
});

function toMaps(image: MetadataImage) {
  return {
    brokers: new Map(image.brokers.entries()),
    topics: new Map(
      [...image.topics.entries()].map(([id, { config, partitions }]) => [
        id,
        { config, partitions: new Map<number, unknown>(partitions.entries()) },
      ]),
    ),
  };
}
