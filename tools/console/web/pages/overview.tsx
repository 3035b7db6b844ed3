/** The overview page: cluster health, nodes, partitions, recent events and traffic charts. */
import { storageNotes, storageProblems } from '../../../../proto/model/cluster/storage-findings.ts';
import { EventList } from '../components/event-list.tsx';
import { Toggle } from '../components/forms.tsx';
import {
  Page,
  Panel,
  Problem,
  Tile,
  type TileProps,
  WithGuideLink,
} from '../components/layout.tsx';
import { LineChart } from '../components/line-chart.tsx';
import { NodeCards } from '../components/node-cards.tsx';
import { PartitionTable } from '../components/partition-table.tsx';
import { SampleTraffic } from '../components/sample-traffic.tsx';
import type { PartitionView } from '../core/cluster-state.ts';
import {
  formatAge,
  formatByteRate,
  formatCompact,
  formatCount,
  formatDuration,
  plural,
} from '../core/format.ts';
import { countHealth } from '../core/partition-health.ts';
import { queryValue } from '../route.ts';
import { store } from '../store.ts';

export function OverviewPage() {
  const { cluster, controls, rates } = store;
  const partitions = cluster.ordered.filter(({ topic }) => !topic.isInternal);
  const internal = countHealth(cluster.ordered.filter(({ topic }) => topic.isInternal));
  const unavailable = internal.leaderless + internal['under-min-isr'];
  const running = cluster.nodes.filter(({ state }) => state !== 'fenced');
  const problems = running.flatMap(({ id, stats }) => [
    ...(stats?.coordinatorProblems ?? []),
    ...storageProblems(id, stats?.storage),
    ...(stats?.limits?.problems ?? []),
  ]);
  const notes = running.flatMap(({ id, stats }) => [
    ...(stats?.limits?.warnings ?? []),
    ...storageNotes(id, stats?.storage),
  ]);
  return (
    <Page title="Overview">
      <SummaryTiles partitions={partitions} />
      {unavailable > 0 && (
        <Problem
          text={`${plural(unavailable, 'internal partition')} cannot accept writes, so some groups cannot commit offsets.`}
        />
      )}
      {[...new Set(problems)].map((text) => (
        <Problem key={text} text={text} />
      ))}
      {[...new Set(notes)].map((text) => (
        <p key={text} class="problem problem-minor">
          <WithGuideLink text={text} />
        </p>
      ))}
      {controls.sample ? <SampleTraffic sample={controls.sample} /> : <NodeCards />}
      <div class="split">
        <PartitionTable partitions={queryValue('internal') === '' ? partitions : cluster.ordered}>
          <Toggle name="internal" label="Internal" />
        </PartitionTable>
        <div class="panel-events">
          <Panel title="Recent events" actions={<a href="#/timeline">View all</a>}>
            <EventList events={cluster.events} />
          </Panel>
        </div>
      </div>
      {/* In a demo, the events matter more than the nodes, and must fit on the first screen. */}
      {controls.sample && <NodeCards />}
      <div class="charts">
        <LineChart
          title="Throughput"
          samples={rates.samples}
          lines={{
            written: (sample) => sample.writtenBytesPerSecond,
            read: (sample) => sample.readBytesPerSecond,
          }}
          format={formatByteRate}
          minRange={1_000}
        />
        <LineChart
          title="Produce latency"
          samples={rates.samples}
          lines={{ median: ({ p50Ms }) => p50Ms, p99: ({ p99Ms }) => p99Ms }}
          format={formatDuration}
          minRange={5}
        />
      </div>
    </Page>
  );
}

function SummaryTiles({ partitions }: { readonly partitions: readonly PartitionView[] }) {
  const { cluster, rates, isHealthKnown } = store;
  const sample = store.isFeedLost ? undefined : rates.samples.at(-1);
  return (
    <dl class="tiles" aria-label="Cluster summary">
      {healthTiles(partitions).map((tile) =>
        isHealthKnown ? (
          <Tile key={tile.name} {...tile} />
        ) : (
          <Tile key={tile.name} name={tile.name} value="?" note="unknown" tone="warn" />
        ),
      )}
      {isHealthKnown ? (
        <Tile
          name="Controller"
          value={`node ${cluster.controller}`}
          note={`term ${cluster.term}`}
        />
      ) : (
        <Tile name="Controller" value="?" note="no contact, may be stale" tone="bad" />
      )}
      <BackupTile />
      <Tile
        name="Writes"
        value={sample ? formatByteRate(sample.writtenBytesPerSecond) : '–'}
        note={`${sample ? formatCompact(sample.writtenRecordsPerSecond) : '–'} records/s`}
      />
      <Tile
        name="Ack p99"
        value={formatDuration(sample?.p99Ms)}
        note={`median ${formatDuration(sample?.p50Ms)}`}
      />
    </dl>
  );
}

/** Shown if the cluster has a bucket. The broker that makes the recovery points knows best. */
function BackupTile() {
  const reports = store.cluster.nodes.flatMap(
    ({ state, stats }) => (state === 'active' && stats?.backup) || [],
  );
  const backup = reports.find(({ isCoordinator }) => isCoordinator) ?? reports[0];
  if (backup === undefined) return null;
  const value = backup.ageMs === null ? 'none' : formatAge(backup.ageMs);
  if (backup.isFailing)
    return <Tile name="Last backup" value={value} note="overdue, see cluster health" tone="bad" />;
  return <Tile name="Last backup" value={value} note="age of the newest recovery point" />;
}

function healthTiles(partitions: readonly PartitionView[]): TileProps[] {
  const health = countHealth(partitions);
  const topics = partitions.filter(({ row }) => row.partition === 0).length;
  const tile = (
    name: string,
    count: number,
    tone: 'warn' | 'bad',
    problem: string,
    healthy: string,
  ): TileProps => {
    if (count > 0) return { name, value: formatCount(count), note: problem, tone };
    // The ISR counts exclude leaderless partitions, so they must not claim that all is well.
    return { name, value: 0, note: health.leaderless > 0 ? 'of those with a leader' : healthy };
  };
  return [
    { name: 'Partitions', value: formatCount(partitions.length), note: plural(topics, 'topic') },
    tile('Leaderless', health.leaderless, 'bad', 'waiting for a leader', 'all have a leader'),
    tile(
      'Under min ISR',
      health['under-min-isr'],
      'bad',
      'acks=all is rejected',
      'acks=all is accepted',
    ),
    tile(
      'Under-replicated',
      health['under-replicated'] + health['under-min-isr'],
      'warn',
      'ISR is incomplete',
      'all ISRs are complete',
    ),
  ];
}
