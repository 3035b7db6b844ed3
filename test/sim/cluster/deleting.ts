/**
 * Runs in which somebody deletes records all the time, up to the watermark most of them, while everything
 * breaks. What is deleted is gone for good; nothing behind it may be.
 */
import type { ClusterSwarm } from './cluster-swarm.ts';

export function deletingRecords(swarm: ClusterSwarm): ClusterSwarm {
  return {
    ...swarm,
    deletesRecords: true,
    operatorEveryMs: 50,
    // They expect every record from the first one on.
    readers: [],
    groups: [],
    churn: undefined,
  };
}
