import { describe, expect, it } from 'vitest';
import type { ReadTelemetryResponse } from '../../../../proto/generated/highwater/peer/v1/telemetry.ts';
import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { partitionNumber, topicId } from '../../../../proto/model/ids.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { runToEnd } from '../../../../proto/model/primitives/steps.ts';
import { ClusterRows, type ClusterSample } from '../../../../tools/console/server/cluster-rows.ts';
import { applyMessage, emptyState } from '../../../../tools/console/web/core/cluster-state.ts';
import { partitionHealth } from '../../../../tools/console/web/core/partition-health.ts';
import { after, clusterOf, state, uuid } from '../../../proto/metadata/metadata-builders.ts';
import { countCalls } from '../../../support/count-calls.ts';

const partitions = Array.from({ length: 10 }, (_, at) => partitionNumber(at));
const topics = Array.from({ length: 2_000 }, (_, at) => topicId(uuid(100 + at)));
const created = topics.map((id) =>
  record('topicCreated', {
    ...{ topicId: id, name: `topic-${id}`, isInternal: false, config: new Map() },
    partitions: partitions.map((partition) => state([1], { partition })),
  }),
);
const zeros = partitions.map(() => offset(0));
const report: ReadTelemetryResponse = {
  ...{
    http: '',
    ready: true,
    coordinatorProblems: [],
    residentBytes: 0,
    roundTrips: [],
    loopDelayUs: 0,
    traffic: undefined,
  },
  topics: topics.map((id) => ({
    ...{ topicId: id, partitions, leading: zeros, logStarts: zeros },
    ...{ logEnds: zeros, storedEnds: zeros, watermarks: zeros, sizes: zeros },
  })),
};

function sampleOf(image: MetadataImage): ClusterSample {
  const telemetry = () => ({ receivedAt: image.revision, report });
  return {
    image,
    timestampMs: 0,
    nowMs: 0,
    isStale: false,
    controller: undefined,
    term: 1,
    telemetry,
  };
}

/** Counts Map iteration steps during `work`. */
function countMapSteps(work: () => void): number {
  return countCalls(Object.getPrototypeOf(new Map().keys()) as Iterator<unknown>, 'next', work);
}

describe('web console cluster view', () => {
  it('names halted and damaged partitions only to viewers who may see every topic', () => {
    const rows = new ClusterRows();
    const storage = {
      haltedReplicas: 1,
      haltedPartitions: ['secret/0'],
      quarantinedLogs: 0,
      damagedRanges: 1,
      damagedOffsets: ['offset 7 of secret/0'],
    };
    const sample = {
      ...sampleOf(after(clusterOf(1), ...created.slice(0, 1))),
      telemetry: () => ({ receivedAt: 0, report: { ...report, topics: [], storage } }),
    };
    runToEnd(rows.delta(sample));
    const shown = (isVisible: boolean) => rows.restrict(rows.snapshot(sample), () => isVisible);
    expect(shown(true).nodes[0]?.stats?.storage).toEqual(storage);
    expect(shown(false).nodes[0]?.stats?.storage?.damagedRanges).toBe(1);
    expect(JSON.stringify(shown(false))).not.toContain('secret');
  });

  it('removes each deleted topic in constant time', { tags: 'slow' }, () => {
    const rows = new ClusterRows();
    const empty = clusterOf(1);
    const full = after(empty, ...created);
    const deleted = topics.slice(1).map((id) => record('topicDeleted', { topicId: id }));
    const [beforeDelete, afterDelete] = [sampleOf(full), sampleOf(after(full, ...deleted))];
    expect(runToEnd(rows.delta(beforeDelete)).replicas).toHaveLength(20_000);
    const steps = countMapSteps(() =>
      expect(runToEnd(rows.delta(afterDelete)).deletedTopics).toHaveLength(1_999),
    );
    expect(rows.snapshot(afterDelete).replicas).toHaveLength(10);
    expect(steps).toBeLessThan(10 * topics.length);
  });

  it('reports min ISR per partition when replica counts differ within a topic', () => {
    const config = new Map<string, string>();
    const mixed = record('topicCreated', {
      ...{ topicId: topicId(uuid(1)), name: 'mixed', isInternal: false, config },
      partitions: [
        state([1], { partition: partitionNumber(0) }),
        state([1, 2, 3], { partition: partitionNumber(1), isr: state([1]).isr }),
      ],
    });
    const page = emptyState();
    applyMessage(
      page,
      runToEnd(new ClusterRows().delta(sampleOf(after(clusterOf(1, 2, 3), mixed)))),
    );
    expect(page.ordered.map(partitionHealth)).toEqual(['in-sync', 'under-min-isr']);
  });

  it('sends telemetry that arrived before its partition once the partition is known', () => {
    const topic = {
      topicId: topicId(uuid(100)),
      name: 'grows',
      isInternal: false,
      config: new Map(),
    };
    const small = after(
      clusterOf(1),
      record('topicCreated', { ...topic, partitions: [state([1])] }),
    );
    const added = [state([1], { partition: partitionNumber(1) })];
    const grown = after(
      small,
      record('partitionsAdded', { topicId: topic.topicId, partitions: added }),
    );
    const rows = new ClusterRows();
    const page = emptyState();
    for (const image of [small, grown]) applyMessage(page, runToEnd(rows.delta(sampleOf(image))));
    expect(page.ordered.map(({ replicas }) => replicas.size)).toEqual([1, 1]);
  });
});
