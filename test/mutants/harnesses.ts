/** Where a mutant can be killed: each harness runs one seed with or without a rule, and says what broke. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { InvariantViolation } from '../../proto/model/invariant.ts';
import { runRandomLeaseTest } from '../broker/cluster/core/random-lease-run.ts';
import { runCommitSimulation } from '../broker/coordinator/group/core/commit-simulation.ts';
import { recoverBelowVerifiedEnd } from '../broker/storage/verified-end.ts';
import { runRandomizedProducer } from '../client/producer/core/randomized-producer.ts';
import { runRandomizedHistory } from '../controller/state/randomized-history.ts';
import { searchTailLoss } from '../exhaustive/tail-loss.ts';
import { runRandomizedQuorum } from '../scenario/raft/randomized.ts';
import { breakRule } from '../scenario/replication/break-rule.ts';
import { runRandomLagTest } from '../scenario/replication/random-lag-run.ts';
import {
  type RandomRunOptions,
  runRandomPartitionTest,
} from '../scenario/replication/random-partition-run.ts';
import { parseTranscript, replay } from '../scenario/replication/transcript.ts';
import { brokenNodeRules } from '../sim/cluster/broken-rules.ts';
import { simulateCluster } from '../sim/cluster/simulate.ts';
import { simulateQuorum } from '../sim/quorum/simulate.ts';
import {
  moveAwayAndBack,
  movedRecordCount,
  readAfterSemiSyncWrite,
} from '../sim/scenarios/replicated-topic.ts';
import { brokenOf, rulesFor } from './core-rules.ts';
import { logHarnesses } from './log-harnesses.ts';
import { type Mutant, nameOf } from './mutants.ts';

export interface Harness {
  readonly name: string;
  readonly cores: readonly Mutant['core'][];
  /** How many seeds a search tries at most. */
  readonly seedsMax: number;
  /** What broke, its checker first; undefined if everything held. No mutant: the product as it is. */
  run(mutant: Mutant | undefined, seed: number): string | undefined | Promise<string | undefined>;
}

const three = { replicas: 3, semiSyncReplicas: 2, minInsyncReplicas: 2, steps: 400 };
const decided = { ...three, steps: 600, isProduction: true, maxRecords: 30 };

/** The cheapest first. */
export const harnesses: readonly Harness[] = [
  walkOf('walk of a partition', three),
  walkOf('walk, disks replaced', { ...three, replacesDisks: true }),
  walkOf('walk, sessions and leases', { ...three, hasSessions: true, maxRecords: 20 }),
  walkOf('walk, over budget', { ...three, isOverBudget: true, maxRecords: 20 }),
  walkOf('walk, slow cuts', { ...three, truncatesSlowly: true, maxRecords: 20 }),
  {
    name: 'walk of a leader',
    cores: ['replica'],
    seedsMax: 5_000,
    run: (mutant, seed) =>
      whatBroke(() => runRandomLagTest(seed, { steps: 300, broken: brokenOf('replica', mutant) })),
  },
  {
    name: 'walk of a lease',
    cores: ['membership'],
    seedsMax: 5_000,
    run: (mutant, seed) =>
      whatBroke(() =>
        runRandomLeaseTest(seed, { steps: 400, broken: brokenOf('membership', mutant) }),
      ),
  },
  {
    name: 'walk of a group',
    cores: ['group'],
    seedsMax: 5_000,
    run: (mutant, seed) =>
      whatBroke(() => runCommitSimulation(seed, { steps: 200, broken: brokenOf('group', mutant) })),
  },
  {
    name: 'walk of a producer',
    cores: ['producer', 'log'],
    seedsMax: 5_000,
    run: (mutant, seed) =>
      whatBroke(() =>
        runRandomizedProducer(seed, {
          steps: 150,
          rules: rulesFor('producer', mutant),
          logRules: rulesFor('log', mutant),
        }),
      ),
  },
  walkOf('walk, controller decides', decided),
  walkOf('walk, controller decides, disks replaced', { ...decided, replacesDisks: true }),
  walkOf('walk, leaders cut off', { ...decided, isolatesLeaders: true }),
  {
    name: 'walk of decisions',
    cores: ['cluster'],
    seedsMax: 5_000,
    run: (mutant, seed) =>
      whatBroke(() =>
        runRandomizedHistory(seed, { steps: 150, broken: brokenOf('cluster', mutant) }),
      ),
  },
  quorumWalkOf('walk of a quorum', { voters: 5, spares: 0, steps: 200 }),
  quorumWalkOf('walk, voters change', { voters: 3, spares: 2, steps: 300 }),
  quorumWalkOf('walk, bare majorities', { voters: 5, spares: 0, steps: 200, isThin: true }),
  quorumWalkOf('walk, voters removed', {
    voters: 4,
    spares: 0,
    steps: 150,
    isThin: true,
    removes: true,
  }),
  {
    name: 'quorum simulator',
    cores: ['quorum'],
    seedsMax: 5_000,
    run: async (mutant, seed) => (await simulateQuorum(seed, rulesFor('quorum', mutant))).violation,
  },
  {
    name: 'tail loss search',
    cores: ['round', 'cluster'],
    seedsMax: 2,
    run: (mutant, seed) =>
      searchTailLoss({
        acks: seed === 1 ? 'all' : 'semi-sync',
        replicas: 3,
        copies: 2,
        maxRecords: 1,
        maxEpoch: 2,
        roundRules: rulesFor('round', mutant),
        clusterRules: rulesFor('cluster', mutant),
      }).violation,
  },
  {
    name: 'shortened log',
    cores: ['log'],
    seedsMax: 1,
    run: async (mutant) =>
      (await recoverBelowVerifiedEnd(rulesFor('log', mutant))).damage === undefined
        ? 'S24 a log that lost verified records is not marked as damaged'
        : undefined,
  },
  {
    name: 'linearizable read',
    cores: ['replica'],
    seedsMax: 1,
    run: async (mutant) =>
      (await readAfterSemiSyncWrite(nodeRulesOf(mutant))).includes('second')
        ? undefined
        : 'S16 a linearizable read missed an acknowledged record',
  },
  ...logHarnesses,
  stories(),
  {
    // No walk of bare cores moves replicas.
    name: 'story of a move',
    cores: ['replica'],
    seedsMax: 1,
    run: async (mutant) => {
      const { ends } = await moveAwayAndBack(nodeRulesOf(mutant));
      if (ends.every((end) => end === movedRecordCount)) return undefined;
      return `B3.16 ${movedRecordCount} records were acknowledged, and the logs end at ${ends.join(', ')}`;
    },
  },
  {
    name: 'cluster simulator',
    cores: ['replica', 'round', 'quorum'],
    seedsMax: 5_000,
    run: async (mutant, seed) =>
      (await simulateCluster(seed, { rules: nodeRulesOf(mutant) })).violation,
  },
];

function walkOf(name: string, options: RandomRunOptions): Harness {
  return {
    name,
    cores: options.isProduction === true ? ['replica', 'round', 'cluster'] : ['replica', 'round'],
    seedsMax: 5_000,
    run: (mutant, seed) =>
      whatBroke(() => runRandomPartitionTest(seed, { ...options, broken: partitionRule(mutant) })),
  };
}

function quorumWalkOf(name: string, options: Parameters<typeof runRandomizedQuorum>[1]): Harness {
  return {
    name,
    cores: ['quorum'],
    seedsMax: 5_000,
    run: (mutant, seed) =>
      whatBroke(() =>
        runRandomizedQuorum(seed, { ...options, broken: brokenOf('quorum', mutant) }),
      ),
  };
}

/** The transcripts of replication, counted from 1 in the order of their names. */
function stories(): Harness {
  const folder = join(import.meta.dirname, '../scenario/replication');
  const files = readdirSync(folder)
    .filter((name) => name.endsWith('.txt'))
    .sort();
  return {
    name: 'story',
    cores: ['replica', 'round'],
    seedsMax: files.length,
    run: (mutant, seed) => {
      const file = files[seed - 1];
      if (file === undefined) return undefined;
      const transcript = parseTranscript(readFileSync(join(folder, file), 'utf8'));
      const rules = mutant === undefined ? {} : breakRule(mutant.switch);
      return whatBroke(() => {
        const happened = replay(transcript, { ...transcript.options, ...rules });
        const at = transcript.lines.findIndex(({ expected }, line) => happened[line] !== expected);
        if (at >= 0) throw new Untold(`${file}: ${transcript.lines[at]?.action}`);
      });
    },
  };
}

/** A story that does not come out as it is told. */
class Untold extends Error {
  override readonly name = 'Violation';
}

function whatBroke(run: () => unknown): string | undefined {
  try {
    run();
    return undefined;
  } catch (error) {
    if (error instanceof InvariantViolation) return `invariant of the core: ${error.message}`;
    if (error instanceof Error && error.name === 'Violation') return error.message;
    throw error;
  }
}

function nodeRulesOf(mutant: Mutant | undefined): ReturnType<typeof brokenNodeRules> | undefined {
  return mutant === undefined ? undefined : brokenNodeRules(nameOf(mutant));
}

function partitionRule(mutant: Mutant | undefined): RandomRunOptions['broken'] {
  return brokenOf('replica', mutant) ?? brokenOf('round', mutant) ?? brokenOf('cluster', mutant);
}
