/** The `--machines` variant runs two brokers on one machine, which placement must keep apart. */
import type { ClusterSwarm } from '../swarm.ts';

export const machineGoals: readonly string[] = [
  'replica moved within a machine',
  'replica moved to a shared machine',
];

/** Adds a broker but no machine, so the replication factors that the seed drew remain possible. */
export function withSharedMachine(swarm: ClusterSwarm): ClusterSwarm {
  const machines = swarm.roles.filter((role) => role !== 'controller').length;
  return { ...swarm, machines, roles: [...swarm.roles, 'broker'] };
}

export function machineOf({ roles, machines }: ClusterSwarm, node: number): string | undefined {
  if (machines === undefined) return undefined;
  const earlierBrokers = roles.slice(0, node - 1).filter((role) => role !== 'controller').length;
  return `machine-${earlierBrokers % machines}`;
}
