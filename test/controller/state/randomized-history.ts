/**
 * A seeded randomized test of controller decisions, with valid and invalid requests, broker
 * failures and reassignments. Partition and reassignment invariants are checked after every change.
 */

import { decideHeartbeat } from '../../../controller/state/core/brokers/heartbeat.ts';
import type { Outcome } from '../../../controller/state/core/decision.ts';
import { partitionMinIsr } from '../../../proto/metadata/eligibility.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import type { BrokerEpoch } from '../../../proto/model/offset.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { Violation } from '../../broker/replication/scenarios/violation.ts';
import { DecisionWorld } from './decision-world.ts';
import { InvariantChecker } from './invariants.ts';
import { type Draw, decideDraw } from './random-cluster.ts';

export interface HistoryOptions {
  readonly steps: number;
}

/** Runs one seed. Throws a `Violation` if an invariant is broken. */
export function runRandomizedHistory(seed: number, { steps }: HistoryOptions): DecisionWorld {
  const world = new DecisionWorld([1, 2, 3, 4], {
    maxTransfers: 3,
    maxReassignments: 2,
    rebalanceIntervalMs: 500,
  });
  world.createTopic('orders', { partitions: 2, replicationFactor: 3 });
  const random = new SeededRandom(seed);
  const checker = new InvariantChecker();
  for (let step = 0; step < steps; step++) {
    const draw = drawFrom(random);
    const before = world.image;
    const outcome = decideDraw(world, draw, step);
    if (outcome?.kind === 'decided') {
      checkReassignments(before, outcome, draw.action === reassignment);
      world.commit(outcome);
    }
    if (outcome === undefined) world.settle();
    checker.check(world.image);
    checkStaleHeartbeat(world, nodeId((draw.b % 4) + 1));
  }
  return world;
}

/** The action number of a reassignment in `decideDraw`. */
const reassignment = 7;

function drawFrom(random: SeededRandom): Draw {
  const below = (count: number) => random.below(count);
  return {
    action: below(20),
    a: below(8),
    b: below(8),
    c: below(8),
    nodes: Array.from({ length: below(6) }, () => 1 + below(6)),
  };
}

/**
 * Rule add-before-removing: reassignment steps keep min ISR and remove no replica before all added ones are in
 * sync. The steps are all records of a reassignment request, and the follow-up records of others.
 */
function checkReassignments(
  image: MetadataImage,
  outcome: Outcome<unknown>,
  isReassignmentRequest: boolean,
): void {
  if (outcome.kind === 'rejected') return;
  const known = new Map<string, PartitionState>();
  for (const { body } of outcome.records) {
    const isStep = body?.kind === 'partitionChanged' || body?.kind === 'partitionElected';
    if (!isStep || body.value.state === undefined) continue;
    const { topicId, state } = body.value;
    const topic = image.topics.get(topicId);
    const key = `${topicId}/${state.partition}`;
    const follows = known.get(key);
    const before = follows ?? topic?.partitions.get(state.partition);
    known.set(key, state);
    if (
      topic === undefined ||
      before === undefined ||
      !(isReassignmentRequest || follows !== undefined)
    )
      continue;
    const isSmaller = state.isr.length < before.isr.length;
    if (isSmaller && state.isr.length < partitionMinIsr(topic, state)) {
      throw new Violation(
        `rule add-before-removing: ${topic.name}: a reassignment leaves ${state.isr.join()} in sync`,
      );
    }
    const startsShrinking = before.adding.length > 0 && state.adding.length === 0;
    const isCancelled = before.adding.every((node) => state.removing.includes(node));
    if (
      startsShrinking &&
      !isCancelled &&
      !before.adding.every((node) => before.isr.includes(node))
    ) {
      throw new Violation(
        `rule add-before-removing: ${topic.name}: ${before.adding.join()} are not all in sync`,
      );
    }
  }
}

/**
 * Rules proposals-need-current-epochs and broker-epochs-increase: a delayed heartbeat from an earlier
 * incarnation changes nothing.
 */
function checkStaleHeartbeat(
  { image, maintenance }: DecisionWorld,
  id: ReturnType<typeof nodeId>,
): void {
  const broker = image.brokers.get(id);
  if (broker === undefined) return;
  const request = {
    nodeId: id,
    brokerEpoch: (broker.brokerEpoch - 1) as BrokerEpoch,
    revision: image.revision,
    storageStamp: broker.storageStamp,
    wantsShutdown: false,
    diskFailing: true,
  };
  const outcome = decideHeartbeat(image, request, { ...maintenance, renewsStamp: false });
  if (outcome.kind === 'decided' && outcome.records.length > 0) {
    throw new Violation(
      `rule proposals-need-current-epochs: an earlier incarnation of broker ${id} had it fenced`,
    );
  }
}
