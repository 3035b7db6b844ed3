/** Kinds of runs that no seed draws: they are asked for by name, and each reshapes the swarm that was drawn. */
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { beyondBudget } from './beyond-budget.ts';
import { bridgedCuts } from './bridged.ts';
import type { ClusterSwarm } from './cluster-swarm.ts';
import { delayedMessages } from './delayed.ts';
import { deletingRecords } from './deleting.ts';
import { forgettingQuorum } from './forgetting.ts';
import { storageGoingBack } from './going-back.ts';
import { skippingChanges } from './skipping.ts';
import { uncleanElections } from './unclean.ts';

interface Reshaping {
  readonly does: string;
  reshape(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm;
}

export const variants = {
  'over-budget': {
    does: 'more disks are lost than the promises cover: partitions have to wait, and say so',
    reshape: (swarm, random) => beyondBudget(swarm, random.fork('beyond budget')),
  },
  'going-back': {
    does: 'page caches are lost, and earlier copies of disks are put back',
    reshape: (swarm, random) => storageGoingBack(swarm, random.fork('going back')),
  },
  deleting: { does: 'records are deleted all the time', reshape: deletingRecords },
  forgetting: {
    does: 'the controllers are lost amid the faults, and recovered from one that is far behind',
    reshape: (swarm, random) => forgettingQuorum(swarm, random.fork('forgetting')),
  },
  unclean: {
    does: 'replicas that are behind are elected uncleanly: only what they lacked may be lost',
    reshape: (swarm, random) => uncleanElections(swarm, random.fork('unclean')),
  },
  delayed: {
    does: 'nothing breaks, but messages are late while leaders move: writes at leader survive too',
    reshape: (swarm, random) => delayedMessages(swarm, random.fork('delayed')),
  },
  skipping: {
    does: 'nodes are cut off from the controllers while leaders move, and learn of it by a snapshot',
    reshape: (swarm, random) => skippingChanges(swarm, random.fork('skipping')),
  },
  bridged: {
    does: 'a leader or the active controller is reached by one broker of five',
    reshape: bridgedCuts,
  },
} as const satisfies Record<string, Reshaping>;

export type Variant = keyof typeof variants;

/** In the order in which they reshape, where several are asked for. */
export const variantNames = Object.keys(variants) as readonly Variant[];
