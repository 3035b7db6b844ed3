import { expect, it } from 'vitest';
import {
  type ClusterMoment,
  ClusterRows,
} from '../../../../broker/observability/console/cluster-rows.ts';
import { applyMessage, emptyState } from '../../../../client/console/core/cluster-state.ts';
import { healthOf } from '../../../../client/console/core/partition-health.ts';
import type { ReadTelemetryResponse } from '../../../../proto/generated/highwater/peer/v1/telemetry.ts';
import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import { record } from '../../../../proto/metadata/records.ts';
import { partitionNumber, topicId } from '../../../../proto/model/ids.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { after, clusterOf, state, uuid } from '../../../proto/metadata/metadata-builders.ts';
import { callsOf } from '../../../support/calls-of.ts';

const partitions = Array.from({ length: 10 }, (_, at) => partitionNumber(at));
const topics = Array.from({ length: 2_000 }, (_, at) => topicId(uuid(100 + at)));
const created = topics.map((id) =>
  record('topicCreated', {
    ...{ topicId: id, name: `topic-${id}`, isInternal: false, config: new Map() },
    partitions: partitions.map((partition) => state([1], { partition })),
  }),
);
const zeros = partitions.map(() => offset(0));
const figures: ReadTelemetryResponse = {
  ...{ http: '', ready: true, residentBytes: 0, loopDelayUs: 0, traffic: undefined },
  topics: topics.map((id) => ({
    ...{ topicId: id, partitions, leading: zeros, logStarts: zeros },
    ...{ logEnds: zeros, storedEnds: zeros, watermarks: zeros },
  })),
};

function momentOf(image: MetadataImage): ClusterMoment {
  const heard = () => ({ heardAt: image.revision, figures });
  return { image, wallMs: 0, nowMs: 0, isStale: false, controller: undefined, term: 1, heard };
}

/** Steps through all maps. */
function stepsOf(work: () => void): number {
  return callsOf(Object.getPrototypeOf(new Map().keys()) as Iterator<unknown>, 'next', work);
}

it('topics that go cost a few steps each, however many there are', () => {
  const rows = new ClusterRows();
  const empty = clusterOf(1);
  const full = after(empty, ...created);
  const deleted = topics.slice(1).map((id) => record('topicDeleted', { topicId: id }));
  const [came, gone] = [momentOf(full), momentOf(after(full, ...deleted))];
  expect(rows.delta(came).replicas).toHaveLength(20_000);
  const going = stepsOf(() => expect(rows.delta(gone).goneTopics).toHaveLength(1_999));
  expect(rows.whole(gone).replicas).toHaveLength(10);
  expect(going).toBeLessThan(10 * topics.length);
});

it('a partition is judged by its own minimum, where those of a topic differ in their replicas', () => {
  const config = new Map<string, string>();
  const mixed = record('topicCreated', {
    ...{ topicId: topicId(uuid(1)), name: 'mixed', isInternal: false, config },
    partitions: [
      state([1], { partition: partitionNumber(0) }),
      state([1, 2, 3], { partition: partitionNumber(1), isr: state([1]).isr }),
    ],
  });
  const page = emptyState();
  applyMessage(page, new ClusterRows().delta(momentOf(after(clusterOf(1, 2, 3), mixed))));
  expect(page.ordered.map(healthOf)).toEqual(['in-sync', 'below-minimum']);
});

it('figures that are heard before their partition is known are shown once it is', () => {
  const made = { topicId: topicId(uuid(100)), name: 'grows', isInternal: false, config: new Map() };
  const small = after(clusterOf(1), record('topicCreated', { ...made, partitions: [state([1])] }));
  const added = [state([1], { partition: partitionNumber(1) })];
  const grown = after(
    small,
    record('partitionsAdded', { topicId: made.topicId, partitions: added }),
  );
  const rows = new ClusterRows();
  const page = emptyState();
  for (const image of [small, grown]) applyMessage(page, rows.delta(momentOf(image)));
  expect(page.ordered.map(({ replicas }) => replicas.size)).toEqual([1, 1]);
});
