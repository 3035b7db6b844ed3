/** Collects the states of this broker's logs that need an operator, for health and the web console. */

import type { StorageFindings } from '../../proto/model/cluster/storage-findings.ts';
import type { TopicId, TopicIdPartition } from '../../proto/model/ids.ts';
import { describeOffsets } from '../storage/core/damaged-ranges.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import type { LogMaintenance } from './log-maintenance.ts';
import type { BatchRepairs } from './repair/batch-repairs.ts';

export interface FindingSources {
  readonly logs: Pick<LogDirectory, 'space' | 'quarantined'>;
  readonly maintenance: Pick<LogMaintenance, 'haltedReplicas'>;
  readonly batchRepairs: Pick<BatchRepairs, 'unrepaired'>;
}

const maxNamedFindings = 5;

/** Undefined if there are none. A topic for which `nameOf` has no name is only counted. */
export function storageFindings(
  sources: FindingSources | undefined,
  nameOf: (topicId: TopicId) => string | undefined,
): StorageFindings | undefined {
  if (sources === undefined) return undefined;
  const { logs, maintenance, batchRepairs } = sources;
  const quarantinedLogs = logs.quarantined;
  const halted = maintenance.haltedReplicas();
  const damaged = batchRepairs.unrepaired();
  if (halted.length + quarantinedLogs + damaged.length === 0) return undefined;
  const named = ({ topicId, partition }: TopicIdPartition): string[] => {
    const name = nameOf(topicId);
    return name === undefined ? [] : [`${name}/${partition}`];
  };
  return {
    haltedReplicas: halted.length,
    haltedPartitions: halted.slice(0, maxNamedFindings).flatMap(named),
    quarantinedLogs,
    damagedRanges: damaged.length,
    damagedOffsets: damaged
      .slice(0, maxNamedFindings)
      .flatMap((range) => named(range).map((name) => `${describeOffsets(range)} of ${name}`)),
  };
}
