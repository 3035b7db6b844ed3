/** Describes the faults and components to omit from a run when shrinking a failure. */
import type { ClusterSwarm, TopicPlan } from './swarm.ts';

export const reducibleParts = [
  'operator',
  'churn',
  'compacted',
  'voters',
  'bounds',
  'snapshots',
  'reshaping',
  'moving',
  'repair',
  'readers',
  'groups',
  'writers',
  'topics',
  'partitions',
  'skew',
  'distances',
  'nodes',
] as const;
export type ReduciblePart = (typeof reducibleParts)[number];

export interface Reduction {
  /** The 1-based numbers of the faults to inject, or undefined for all. */
  readonly faults: readonly number[] | undefined;
  /** Writers, topics, partitions and nodes are reduced; other components are removed. */
  readonly leftOut: readonly ReduciblePart[];
}

export const nothingLeftOut: Reduction = { faults: undefined, leftOut: [] };

export function reduceSwarm(swarm: ClusterSwarm, { leftOut }: Reduction): ClusterSwarm {
  let reduced = swarm;
  for (const part of leftOut) reduced = { ...reduced, ...without(reduced, part) };
  return reduced;
}

function without(swarm: ClusterSwarm, part: ReduciblePart): Partial<ClusterSwarm> {
  switch (part) {
    case 'operator':
      return { operatorEveryMs: 0, moving: undefined };
    case 'churn':
      return { churn: undefined };
    case 'compacted':
      return { compacted: undefined };
    case 'voters':
      return { voters: undefined };
    case 'bounds':
      return { bounds: undefined };
    case 'snapshots':
      return { snapshots: undefined };
    case 'reshaping':
      return { reshaping: undefined };
    case 'moving':
      return { moving: undefined };
    case 'repair':
      return { repairAfterMs: undefined };
    case 'readers':
      return { readers: [] };
    case 'groups':
      return { groups: [], hasKafkaGroups: false };
    case 'writers':
      return { writers: swarm.writers.slice(0, 1) };
    case 'topics':
      return { topics: swarm.topics.slice(0, 1) };
    case 'partitions':
      return { topics: swarm.topics.map((topic) => ({ ...topic, partitions: 1 })) };
    case 'skew':
      return { hasSkew: false };
    case 'distances':
      return { distances: undefined, network: undefined };
    case 'nodes':
      return fewerNodes(swarm);
  }
}

/** Keeps at most three brokers, plus one dedicated controller if there were any. */
function fewerNodes({ roles, topics, churn, compacted }: ClusterSwarm): Partial<ClusterSwarm> {
  const isSplit = roles.includes('controller');
  const brokers = roles.filter((role) => role !== 'controller').slice(0, 3);
  const fitting = (topic: TopicPlan): TopicPlan => ({
    ...topic,
    replicationFactor: Math.min(topic.replicationFactor, brokers.length),
  });
  return {
    roles: isSplit ? ['controller', ...brokers] : brokers,
    topics: topics.map(fitting),
    churn: churn === undefined ? undefined : { ...churn, topic: fitting(churn.topic) },
    compacted:
      compacted === undefined ? undefined : { ...compacted, topic: fitting(compacted.topic) },
  };
}
