/** What a run of a lesson measured: its verdict, figures, failovers, lost records and charts. */
import {
  type AcknowledgedRecord,
  type Audit,
  type Bars,
  explainFailure,
  type FactOf,
  type Failover,
  outcomeSentences,
  type Verdict,
} from '../../lesson-messages.ts';
import { type Column, DataTable } from '../components/data-table.tsx';
import { Panel, Tile } from '../components/layout.tsx';
import { type ChartLine, type ChartMark, TimeChart } from '../components/time-chart.tsx';
import { formatCompact, formatCount, formatDuration, plural } from '../core/format.ts';
import { type LostRange, lostRanges } from '../core/lost-records.ts';
import { spanStyle } from '../core/offset-scale.ts';
import { byName, nameOf, type Replay } from '../core/replay.ts';
import type { Position } from './player.tsx';

interface Props {
  readonly replay: Replay;
}

/** A claim can hold although records were lost, which must not look like a success. */
export function VerdictBanner({ replay, isBrief = false }: Props & { readonly isBrief?: boolean }) {
  const [verdict] = replay.all('verdict');
  if (verdict === undefined) return null;
  const { outcome, text } = verdict;
  const hasLoss = replay.all('figure').some(isLoss);
  const tone = outcome === 'fails' ? 'bad' : outcome === 'holds' && !hasLoss ? 'good' : 'warn';
  return (
    <p class={`verdict verdict-${tone}`} data-outcome={outcome}>
      <b>{outcomeSentences[outcome]}</b> {(!isBrief || hasLoss) && text}
    </p>
  );
}

function isLoss({ name, value }: FactOf<'figure'>): boolean {
  return name === 'Lost' && value !== '0';
}

const figureNotes: Readonly<Record<string, string>> = {
  Stall: 'longest gap between acknowledgements',
  Lost: 'acknowledged records',
};

export function Figures({ replay }: Props) {
  const figures = replay.all('figure');
  return figures.length === 0 ? null : (
    <dl class="tiles">
      {figures.map((figure) => (
        <Tile
          key={figure.name}
          name={figure.name}
          value={figure.value}
          note={figureNotes[figure.name] ?? ''}
          tone={isLoss(figure) ? 'bad' : 'plain'}
        />
      ))}
    </dl>
  );
}

export function Checks({ verdict: { claims } }: { readonly verdict: Verdict }) {
  return claims.length === 0 ? null : (
    <Panel title="Checks against the recorded data">
      <ul class="checks">
        {claims.map((check, index) => (
          <li key={index} class={check.holds ? '' : 'bad'}>
            <b role="img" aria-label={check.holds ? 'Passed' : 'Failed'}>
              {check.holds ? '✓' : '✗'}
            </b>
            {check.claim} {!check.holds && explainFailure(check)}
          </li>
        ))}
      </ul>
    </Panel>
  );
}

export function failoverMs({ atMs, phases }: Failover): number {
  return (phases.at(-1)?.endMs ?? atMs) - atMs;
}

interface FailoverProps {
  readonly failover: Failover;
  /** The time that the full width stands for. */
  readonly scaleMs: number;
  /** Shows where the replay is, and lets each phase move it. */
  readonly position?: Position;
}

/** One bar from the fault to the end of the failover, divided into its phases. */
export function FailoverPhases({ failover, position, scaleMs }: FailoverProps) {
  const { atMs, phases, formerLeader, leader } = failover;
  const share = (ms: number): number => (ms - atMs) / scaleMs;
  const spans = phases.map((phase, index) => ({
    ...phase,
    startMs: phases[index - 1]?.endMs ?? atMs,
  }));
  const now = position && share(position.atMs);
  return (
    <div class="failover">
      <p>
        <b>{formatDuration(failoverMs(failover))}</b>{' '}
        <span class="muted">
          for {nameOf(failover)} to move from node {formerLeader} to node {leader}
        </span>
      </p>
      <div class="lane" aria-hidden="true">
        {spans.map(({ name, startMs, endMs }, index) => (
          <i key={name} class={`phase-${index}`} style={spanStyle(share(startMs), share(endMs))} />
        ))}
        {now !== undefined && now >= 0 && now <= 1 && (
          <i class="bar-watermark" style={{ left: spanStyle(now, 0).left }} />
        )}
      </div>
      <div class="phases">
        {spans.map(({ name, startMs, endMs }, index) => {
          const content = (
            <>
              <span class="key">
                <i class={`phase-${index}`} />
                <b>{formatDuration(endMs - startMs)}</b>
              </span>
              <span class="muted">{name}</span>
            </>
          );
          return position ? (
            <button key={name} type="button" onClick={() => position.seek(endMs)}>
              {content}
            </button>
          ) : (
            <div key={name}>{content}</div>
          );
        })}
      </div>
    </div>
  );
}

const auditColumns: readonly Column<Audit>[] = [
  { title: 'Partition', cell: nameOf },
  { title: 'Acknowledged', cell: ({ acknowledged }) => formatCount(acknowledged) },
  { title: 'Survived', cell: ({ acknowledged, lost }) => formatCount(acknowledged - lost.length) },
  {
    title: 'Lost',
    cell: ({ lost }) => <b class={lost.length > 0 ? 'bad' : ''}>{formatCount(lost.length)}</b>,
  },
];

const rangeColumns: readonly Column<LostRange & { readonly name: string }>[] = [
  { title: 'Lost from', cell: ({ name }) => name },
  { title: 'Offsets', cell: formatOffsets },
  { title: 'Records', cell: ({ count }) => formatCount(count) },
  { title: 'Epoch', cell: ({ leaderEpoch }) => leaderEpoch ?? '–' },
  { title: 'Acks', cell: ({ acks }) => acks },
];

function formatOffsets({ offset, count }: LostRange): string {
  if (offset === null) return '–';
  return count === 1
    ? formatCount(offset)
    : `${formatCount(offset)} to ${formatCount(offset + count - 1)}`;
}

const lostColumns: readonly Column<AcknowledgedRecord & { readonly name: string }>[] = [
  { title: 'Lost from', cell: ({ name }) => name },
  { title: 'Offset', cell: ({ offset }) => (offset === null ? '–' : formatCount(offset)) },
  { title: 'Epoch', cell: ({ leaderEpoch }) => leaderEpoch ?? '–' },
  { title: 'Acks', cell: ({ acks }) => acks },
  { title: 'Value', cell: ({ value }) => <code>{value}</code> },
];

export function Survivors({ replay }: Props) {
  const audits = replay.all('audit').toSorted(byName);
  if (audits.length === 0) return null;
  const lost = audits.flatMap((audit) =>
    audit.lost.map((record) => ({ ...record, name: nameOf(audit) })),
  );
  const ranges = audits.flatMap((audit) =>
    lostRanges(audit.lost).map((range) => ({ ...range, name: nameOf(audit) })),
  );
  return (
    <Panel title="Acknowledged records">
      <div class="stack">
        <p class="muted">
          The log was read back and searched for every acknowledged record.{' '}
          {lost.length === 0 ? 'None was missing.' : `It lacked ${plural(lost.length, 'record')}.`}
        </p>
        <DataTable columns={auditColumns} rows={audits} rowKey={nameOf} empty="" />
        {lost.length > 0 && (
          <div class="lost-ranges">
            <DataTable
              columns={rangeColumns}
              rows={ranges}
              rowKey={({ name, leaderEpoch, offset }) => `${name} ${leaderEpoch} ${offset}`}
              empty=""
            />
          </div>
        )}
        {lost.length > 0 && (
          <details class="lost-records">
            <summary>Every lost record</summary>
            <DataTable
              columns={lostColumns}
              rows={lost}
              rowKey={({ name, value }) => `${name} ${value}`}
              empty=""
            />
          </details>
        )}
      </div>
    </Panel>
  );
}

interface ChartsProps extends Props {
  /** The position of the replay, which is marked. */
  readonly atMs?: number;
  /** Runs whose charts must have the same scales, including this one. */
  readonly peers?: readonly Replay[];
}

export function Charts({ replay, atMs, peers = [replay] }: ChartsProps) {
  const now: ChartMark[] =
    atMs === undefined || atMs >= replay.endMs ? [] : [{ atMs, kind: 'now', label: '' }];
  const durationMs = Math.max(...peers.map(({ startMs, endMs }) => endMs - startMs));
  const maxOf = (title: string): number =>
    peers
      .flatMap((peer) => linesOf(peer, title).flatMap(({ points }) => points))
      .reduce((max, [, value]) => Math.max(max, value ?? 0), 1);
  return (
    <>
      {replay.all('plot').map(({ title, unit }) => (
        <TimeChart
          key={title}
          title={title}
          lines={linesOf(replay, title)}
          marks={[...marksOf(replay), ...now]}
          rangeMs={[replay.startMs, replay.startMs + durationMs]}
          clock="elapsed"
          format={unit === 'ms' ? formatDuration : formatCompact}
          minRange={maxOf(title) * 1.1}
        />
      ))}
      {replay.all('bars').map((bars) => (
        <BarChart key={bars.title} chart={bars} peers={peers} />
      ))}
    </>
  );
}

function linesOf(replay: Replay, title: string): ChartLine[] {
  const points = replay
    .all('point')
    .filter(({ plot, atMs }) => plot === title && atMs >= replay.startMs);
  return [...new Set(points.map(({ series }) => series))].sort().map((name) => ({
    name,
    points: points.filter(({ series }) => series === name).map(({ atMs, value }) => [atMs, value]),
  }));
}

/** Marks with the same label within this time are drawn once. */
const sameMarkMs = 300;

function marksOf(replay: Replay): ChartMark[] {
  const faults = replay.all('node').filter(({ condition }) => condition !== 'running');
  const marks = [
    ...faults.map(
      ({ atMs, cluster, node, condition }): ChartMark => ({
        atMs,
        kind: condition === 'starting' ? 'recovery' : 'fault',
        label: `${cluster && `${cluster}: `}node ${node}${condition === 'slow disk' ? ':' : ''} ${condition}`,
      }),
    ),
    ...replay.all('election').map(
      ({ atMs, cluster, leader }): ChartMark => ({
        atMs,
        kind: 'recovery',
        label: `${cluster && `${cluster}: `}node ${leader} elected`,
      }),
    ),
  ].sort((a, b) => a.atMs - b.atMs);
  return marks.filter(
    (mark, index) =>
      !marks
        .slice(0, index)
        .some(({ atMs, label }) => label === mark.label && mark.atMs - atMs < sameMarkMs),
  );
}

function BarChart({
  chart: { title, unit, bars },
  peers,
}: {
  readonly chart: Bars;
  readonly peers: readonly Replay[];
}) {
  const charts = peers.flatMap((peer) => peer.all('bars').filter((other) => other.title === title));
  const max = Math.max(
    Number.MIN_VALUE,
    ...charts.flatMap((chart) => chart.bars.map(({ value }) => value)),
  );
  return (
    <Panel title={`${title} (${unit})`}>
      <dl class="bars">
        {bars.map(({ label, value }) => (
          <div key={label}>
            <dt>{label}</dt>
            <dd class="lane">
              <i class="bar-safe" style={spanStyle(0, value / max)} />
            </dd>
            <dd>{value.toLocaleString('en-US', { maximumSignificantDigits: 3 })}</dd>
          </div>
        ))}
      </dl>
    </Panel>
  );
}
