/**
 * A seeded, randomized test of one partition queue against the broker's producer state. It injects
 * lost and delayed messages, rejections, timeouts and data loss, and checks that no record is
 * duplicated, reordered or misreported.
 */
import { PartitionQueue } from '../../../../client/producer/core/partition-queue.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { Violation } from '../../../broker/replication/scenarios/violation.ts';
import { QueueHarness } from './queue-harness.ts';

const errorCodes = ['NOT_LEADER', 'NOT_ENOUGH_REPLICAS', 'RECORD_TOO_LARGE'] as const;

/** Runs one seed. Throws a `Violation` if a guarantee is broken. */
export function runRandomizedProducer(seed: number, options: { readonly steps: number }): void {
  const random = new SeededRandom(seed);
  const queue = new PartitionQueue<number[]>(true);
  const harness = new QueueHarness(queue, 40);
  // In runs where the leader loses data, acknowledged records may be missing.
  const losesData = random.below(2) === 0;
  for (let taken = 0; taken < options.steps; taken++) {
    act(harness, random, losesData);
    const inFlight = harness.requests.length + harness.responses.length;
    if (inFlight > limits.maxProducerInFlight) {
      throw new Violation(
        `rule five-batches-in-flight: ${inFlight} batches are in flight, more than the broker can deduplicate`,
      );
    }
  }
  harness.finish();
  while (harness.stragglers.length > 0) harness.straggle();
  check(harness, losesData);
}

function act(harness: QueueHarness, random: SeededRandom, losesData: boolean): void {
  const roll = random.below(34);
  if (roll < 7) harness.append(1 + random.below(2));
  else if (roll < 13) harness.pump();
  else if (roll < 20) harness.handle();
  else if (roll < 27) harness.respond();
  else if (roll < 29) {
    const code = errorCodes[random.below(errorCodes.length)] ?? 'NOT_LEADER';
    harness.handle(new HighwaterError(code, code));
  } else if (roll < 30) harness.disconnect(random.below(2) === 0);
  else if (roll < 31) harness.straggle();
  else if (roll < 32) harness.expire(15, 15);
  else if (roll < 33 && losesData) harness.log.lose(1 + random.below(4));
}

function check({ log: { values }, outcomes, queue }: QueueHarness, losesData: boolean): void {
  const seen = new Set<number>();
  let last = -1;
  for (const value of values) {
    if (seen.has(value))
      throw new Violation(`rule one-record-per-sequence: record ${value} is in the log twice`);
    if (value < last)
      throw new Violation(`rule one-record-per-sequence: record ${value} comes after ${last}`);
    seen.add(value);
    last = value;
  }
  for (const [value, outcome] of outcomes) {
    if (outcome === 'not-written' && seen.has(value)) {
      throw new Violation(
        `rule rejected-writes-are-invisible: record ${value} was reported as not written, but is in the log`,
      );
    }
    if (outcome === 'written' && !seen.has(value) && !losesData) {
      throw new Violation(
        `rule acks-are-accurate: record ${value} was acknowledged, but is not in the log`,
      );
    }
  }
  if (!queue.isEmpty) throw new Violation('rule sends-get-responses: a send never completed');
}
