/**
 * The configuration that a seed draws for a quorum: size, latencies and fault kinds. Each run omits
 * about a quarter of the fault kinds, because some faults mask the bugs that others expose (swarm
 * testing).
 */
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { choose } from '../world.ts';

const faultKinds = [
  'kill',
  'power',
  'pause',
  'cut-one-way',
  'cut-both',
  'isolate',
  'lose-connection',
  'transfer',
  'change-voters',
  'damage',
] as const;
export type FaultKind = (typeof faultKinds)[number];

export interface QuorumSwarm {
  readonly initialVoters: number;
  /** Members that may be added later. */
  readonly spares: number;
  readonly faults: readonly FaultKind[];
  /** Mean time between two faults. */
  readonly faultEveryMs: number;
  readonly proposeEveryMs: number;
  readonly flushMs: number;
  readonly latencyMs: number;
  readonly jitterMs: number;
  readonly snapshotEveryBytes: number;
  readonly trailingBytes: number;
  readonly maxAppendBytes: number;
}

export function drawQuorumSwarm(random: SeededRandom): QuorumSwarm {
  const pick = <Value>(...values: readonly Value[]): Value => choose(random, values);
  return {
    initialVoters: pick(1, 3, 3, 3, 3, 5, 5),
    spares: pick(0, 1, 2),
    faults: faultKinds.filter(() => random.below(4) > 0),
    faultEveryMs: pick(60, 120, 250),
    proposeEveryMs: pick(10, 25, 60),
    flushMs: pick(0, 1, 1, 8),
    latencyMs: pick(0.2, 1, 5),
    jitterMs: pick(0, 1, 10),
    snapshotEveryBytes: pick(600, 2_500, 1_000_000),
    trailingBytes: pick(0, 200, 2_000),
    maxAppendBytes: pick(64, 400, 100_000),
  };
}
