/**
 * Measures how controller operations scale with the metadata image, up to 100,000 partitions on 10
 * simulated brokers. No disk or network is involved.
 */
import { encodeRecords } from '../../proto/metadata/records.ts';
import { replaySnapshot } from '../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../proto/metadata/snapshot.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import { median, ratios } from '../harness/rounds.ts';
import { SimulatedController } from './simulated-controller.ts';

const brokers = 10;
const partitionsPerTopic = 10;
const large = 100_000;
const small = 1_000;
/** Topics created per sample of the marginal creation cost. */
const marginalTopics = 100;

export const metadataBench: Bench = {
  name: 'metadata',
  purpose: 'Topic creation and leader election in one controller with 100,000 partitions.',
  goals: [
    {
      key: 'create_partitions_per_s',
      goal: { atLeast: 20_000 },
      meaning: 'creating 100,000 partitions, one 10-partition topic per change',
    },
    {
      key: 'reelect_10000_ms',
      goal: { atMost: 1_000 },
      meaning: 'electing new leaders after 1 of 10 brokers fails, including replay by a subscriber',
    },
    {
      key: 'growth_create',
      goal: { atMost: 1.5 },
      meaning: 'time to create 100 topics with 100,000 existing partitions ÷ with 1,000',
    },
    {
      key: 'growth_reelect',
      goal: { atMost: 1.5 },
      meaning: 'time per leader election with 100,000 existing partitions ÷ with 1,000',
    },
  ],
  run: runMetadata,
};

function runMetadata(context: BenchContext): Promise<BenchOutcome> {
  const rounds = context.isQuick ? 5 : 15;
  context.progress('warming up');
  const warm = loseNext(smallClusters());
  for (let i = 0; i < 3; i++) warm();

  context.progress(`creating ${large} partitions`);
  const createRates: number[] = [];
  let controller = filled(0);
  for (let i = 0; i < (context.isQuick ? 2 : 3); i++) {
    const started = performance.now();
    controller = filled(large);
    createRates.push((large / (performance.now() - started)) * 1000);
  }
  controller.publish();

  context.progress('marginal cost of creating');
  const creates = interleaved(rounds, marginalCreate(filled(large)), marginalCreate(filled(small)));

  context.progress('failing brokers');
  const losses = interleaved(rounds, loseNext([controller]), loseNext(smallClusters()));
  context.progress('snapshot');
  const snapshot = measureSnapshot(context, controller);
  if (controller.subscriber.partitionCount !== large) context.invalid('partitions are missing');
  if (controller.image.leaderlessCount !== 0) context.invalid('partitions are left without leader');
  const reelect = losses.large.map((ms) => ms * 10_000);
  return Promise.resolve({
    figures: {
      create_partitions_per_s: median(createRates),
      reelect_10000_ms: median(reelect),
      growth_create: median(ratios(creates.large, creates.small)),
      growth_reelect: median(ratios(losses.large, losses.small)),
      reelect_max_ms: Math.max(...reelect),
      create_100_topics_ms: median(creates.large),
      ...snapshot,
    },
    samples: {
      create_partitions_per_s: createRates,
      reelect_10000_ms: reelect,
      create_100_topics_ms: creates.large,
      create_100_topics_small_ms: creates.small,
      reelect_10000_small_ms: losses.small.map((ms) => ms * 10_000),
    },
    parity: {
      brokers,
      partitions: large,
      partitionsPerTopic,
      replicationFactor: 3,
      included:
        'decide, encode, replay, delta; for elections also replica reports and one subscriber',
      excluded: 'quorum, disk, network, the work of the other brokers',
      processes: 1,
    },
  });
}

function filled(partitions: number): SimulatedController {
  const controller = new SimulatedController(brokers);
  for (let made = 0; made < partitions; made += partitionsPerTopic) {
    controller.createTopic(partitionsPerTopic, (made % 97) / 97);
  }
  return controller;
}

/** Alternates the two sizes so that machine drift affects both. The first round is a warm-up. */
function interleaved(
  rounds: number,
  large: () => number,
  small: () => number,
): { readonly large: number[]; readonly small: number[] } {
  const samples = { large: [] as number[], small: [] as number[] };
  for (let round = 0; round <= rounds; round++) {
    const pair = round % 2 === 0 ? { large: large(), small: small() } : swapped(large, small);
    if (round === 0) continue;
    samples.large.push(pair.large);
    samples.small.push(pair.small);
  }
  return samples;
}

function swapped(large: () => number, small: () => number): { large: number; small: number } {
  const first = small();
  return { large: large(), small: first };
}

/** Returns a sampler that times the creation of 100 more topics, in ms. */
function marginalCreate(controller: SimulatedController): () => number {
  return () => {
    const started = performance.now();
    for (let i = 0; i < marginalTopics; i++) {
      controller.createTopic(partitionsPerTopic, i / marginalTopics);
    }
    return performance.now() - started;
  };
}

function smallClusters(): SimulatedController[] {
  return Array.from({ length: 10 }, () => filled(small));
}

/**
 * Returns a sampler that fails the next broker in each cluster and reports ms per leader election.
 * The broker then rejoins, but does not get its leaderships back.
 */
function loseNext(controllers: readonly SimulatedController[]): () => number {
  let round = 0;
  for (const controller of controllers) controller.publish();
  return () => {
    let ms = 0;
    let moved = 0;
    const id = (round % brokers) + 1;
    round++;
    for (const controller of controllers) {
      const loss = controller.loseBroker(id);
      ms += loss.ms;
      moved += loss.moved;
      controller.startBroker(id, round + 1);
      controller.publish();
    }
    return ms / moved;
  };
}

function measureSnapshot(
  context: BenchContext,
  controller: SimulatedController,
): Record<string, number> {
  const writing = performance.now();
  const records = [...snapshotRecords(controller.image)];
  const bytes = encodeRecords(records);
  const written = performance.now();
  globalThis.gc?.();
  const heapBefore = process.memoryUsage().heapUsed;
  const { image, rejected } = replaySnapshot(controller.image.revision, records);
  const read = performance.now();
  globalThis.gc?.();
  const heapBytes = process.memoryUsage().heapUsed - heapBefore;
  if (rejected !== undefined || image.partitionCount !== controller.image.partitionCount) {
    context.invalid('the snapshot does not rebuild the image');
  }
  return {
    snapshot_MB: bytes.length / 1e6,
    snapshot_write_ms: written - writing,
    snapshot_read_ms: read - written,
    image_heap_MB: heapBytes / 1e6,
  };
}
