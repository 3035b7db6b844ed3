/** The detail page of a partition: replica progress, leader and ISR history, and events. */
import { useEffect } from 'preact/hooks';
import { EventList } from '../components/event-list.tsx';
import { Empty, HealthPill, Page, Panel, Tile } from '../components/layout.tsx';
import { LeadershipStrip } from '../components/leadership-strip.tsx';
import { LineChart } from '../components/line-chart.tsx';
import { PartitionPicture, PictureLegend } from '../components/partition-picture.tsx';
import { liveScene, nextScale } from '../components/replica-bars.tsx';
import type { PartitionView } from '../core/cluster-state.ts';
import { mayAffect } from '../core/event-groups.ts';
import { formatCompact, formatCount } from '../core/format.ts';
import { partitionHealth, partitionProgress, uncommittedCount } from '../core/partition-health.ts';
import { windowLabels, windowMs } from '../core/time-window.ts';
import { href } from '../route.ts';
import { store } from '../store.ts';

interface Props {
  readonly view: PartitionView;
}

export function PartitionPage({
  topic,
  partition,
}: {
  readonly topic: string;
  readonly partition: number;
}) {
  const name = `${topic}/${partition}`;
  const view = store.cluster.ordered.find(({ key }) => key === name);
  useEffect(() => {
    store.focusedPartition = name;
  }, [name]);
  if (view === undefined)
    return (
      <Page title={name}>
        <Empty>Partition {name} was not found.</Empty>
      </Page>
    );
  return (
    <Page
      title={name}
      parent={['Partitions', href('topics', topic, 'partitions')]}
      status={<HealthPill health={partitionHealth(view)} />}
      actions={<a href={href('records', topic, partition)}>Browse records</a>}
    >
      <Facts view={view} />
      <Panel title="Replica progress">
        <div class="pictures" data-stale={!store.isHealthKnown}>
          <PartitionPicture scene={liveScene(view)} scale={nextScale(view)} isCompact={false} />
        </div>
        <PictureLegend />
      </Panel>
      <div class="charts">
        <Panel title="Leader and ISR history">
          <LeadershipHistory view={view} />
        </Panel>
        <LineChart
          title="Records behind the log end"
          samples={store.history.lag.get(name) ?? []}
          lines={{
            'high watermark': ({ watermarkBehind }) => watermarkBehind,
            'slowest replica': ({ storedBehind }) => Math.max(0, ...storedBehind.values()),
          }}
          format={formatCompact}
          minRange={10}
        />
      </div>
      <Panel title="Events">
        <EventList events={store.cluster.events.filter((event) => mayAffect(event, name))} />
      </Panel>
    </Page>
  );
}

function Facts({ view }: Props) {
  const { row } = view;
  const progress = partitionProgress(view);
  const nodes = (list: readonly (number | null)[]): string =>
    store.isHealthKnown ? list.join(', ') || 'none' : 'unknown';
  return (
    <dl class="tiles">
      <Tile name="Leader" value={nodes([row.leader])} note={`leader epoch ${row.leaderEpoch}`} />
      <Tile
        name="ISR"
        value={nodes(row.isr)}
        note={`minimum ${row.minInsyncReplicas}, partition epoch ${row.partitionEpoch}`}
      />
      {row.elr.length > 0 && <Tile name="Eligible leader replicas" value={nodes(row.elr)} />}
      {row.suspects.length > 0 && <Tile name="Suspect replicas" value={nodes(row.suspects)} />}
      {row.semiSync.length > 0 && <Tile name="Semi-sync members" value={nodes(row.semiSync)} />}
      <Tile name="Log end offset" value={progress ? formatCount(progress.logEnd) : '–'} />
      <Tile
        name="High watermark"
        value={progress ? formatCount(progress.watermark) : '–'}
        note={`${formatCount(uncommittedCount(view))} uncommitted`}
      />
    </dl>
  );
}

function LeadershipHistory({ view }: Props) {
  const { timestampMs } = store.cluster;
  const periods = store.history.periods.get(view.key) ?? [];
  const shownMs = windowMs(timestampMs - (periods[0]?.fromMs ?? timestampMs));
  return (
    <LeadershipStrip
      replicas={view.row.replicas}
      periods={periods}
      fromMs={timestampMs - shownMs}
      toMs={timestampMs}
      isStale={!store.isHealthKnown}
    >
      <div class="strip-axis">
        {windowLabels(shownMs).map((label) => (
          <span key={label}>{label}</span>
        ))}
      </div>
    </LeadershipStrip>
  );
}
