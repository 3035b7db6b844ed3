/** Logs with far more producers than their node has memory for (rule memory-changes-no-verdict). */
import { deepStrictEqual, ok } from 'node:assert';
import {
  type ProducerBatch,
  ProducerState,
} from '../../../../broker/storage/core/producer-state.ts';
import { defaultLogConfig, type LogLimits } from '../../../../broker/storage/log-config.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { batch } from '../batches.ts';
import { LogWorld } from '../log-world.ts';

export function firstBatchOf(producerId: number): ProducerBatch {
  const position = { baseSequence: 0, lastOffsetDelta: 0, baseOffset: 0 };
  return { producerId, producerEpoch: 0, maxTimestamp: 1, ...position };
}

/** Each producer writes one batch to every log. */
export async function fillLogs(limits: Partial<LogLimits>, logs: number, producers: number) {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, ...limits };
  await world.start();
  const append = (partition: number, producerId: number): boolean => {
    const log = world.log(partition);
    const bytes = batch({ ...firstBatchOf(producerId), baseOffset: log.logEndOffset });
    return (
      log.capacity.checkAppend(bytes.length) === undefined &&
      log.append([bytes]).kind === 'accepted'
    );
  };
  for (let partition = 0; partition < logs; partition++) await world.create(partition);
  let peakBytes = 0;
  for (let id = 0; id < producers; id++)
    for (let partition = 0; partition < logs; partition++) {
      while (!append(partition, id)) await world.settle(1);
      peakBytes = Math.max(peakBytes, world.directory.producerBytes);
    }
  await world.settle(100);
  return { world, append, peakBytes };
}

const maxProducersPerLog = 40;

/** Compares three logs with states that never pack or release a producer. */
export async function runSpillingProducers(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const maxProducerBytes = 1_024 << random.below(3);
  const { world } = await fillLogs({ maxProducerBytes, maxProducersPerLog }, 3, 0);
  const histories: ProducerBatch[][] = [[], [], []];
  const seen = new Set<string>();
  for (let step = 0; step < 1_500; step++) {
    const partition = random.below(histories.length);
    const history = histories[partition] ?? [];
    const log = world.log(partition);
    const action = random.below(200);
    if (action === 0) {
      await world.settle(100);
      await (random.below(2) === 0 ? world.stop().then(() => world.start()) : world.crash());
    } else if (action === 1) await world.settle(20_000);
    else if (action < 4) {
      history.length = Math.max(0, history.length - random.below(20));
      await world.run(log.truncation.truncateTo(offset(history.length), { keepCopy: false }));
    } else {
      const sent = drawBatch(random, history);
      await world.time.runUntil(() => log.capacity.checkAppend(100) === undefined, 1_000);
      const expected = replay(history).check(sent);
      deepStrictEqual(
        log.producers.check(sent),
        expected,
        `rule memory-changes-no-verdict: at step ${step}`,
      );
      seen.add(expected.kind === 'rejected' ? expected.code : expected.kind);
      if (expected.kind !== 'fresh') continue;
      ok(log.append([batch(sent)]).kind === 'accepted');
      history.push(sent);
    }
    ok(world.fatal === undefined, `rule memory-changes-no-verdict: ${String(world.fatal)}`);
  }
  for (const verdict of ['fresh', 'duplicate', 'PRODUCER_FENCED', 'UNKNOWN_PRODUCER'])
    ok(seen.has(verdict), `no verdict was ${verdict}`);
}

/** A new producer's first batch, or a retry, successor or new epoch of a recent batch. */
function drawBatch(random: SeededRandom, history: readonly ProducerBatch[]): ProducerBatch {
  const baseOffset = history.length;
  const earlier = history[baseOffset - 1 - random.below(3 * maxProducersPerLog)];
  const kind = random.below(4);
  if (earlier === undefined || kind === 0) return { ...firstBatchOf(baseOffset), baseOffset };
  if (kind === 1) return { ...earlier, baseOffset };
  if (kind === 2) return { ...earlier, baseOffset, baseSequence: earlier.baseSequence + 1 };
  return { ...earlier, baseOffset, producerEpoch: earlier.producerEpoch + 1, baseSequence: 0 };
}

function replay(history: readonly ProducerBatch[]): ProducerState {
  const expiryMs = defaultLogConfig.producerExpiryMs;
  const state = new ProducerState({ expiryMs, maxProducers: maxProducersPerLog });
  for (const sent of history) state.apply(sent, 0);
  return state;
}
