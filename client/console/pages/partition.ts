/** The detail page of a partition: replica progress, leader and ISR history, and events. */

import { EventList } from '../components/event-list.ts';
import { LineChart } from '../components/line-chart.ts';
import { createLegend } from '../components/partition-table.ts';
import { isReporting, ReplicaBars } from '../components/replica-bars.ts';
import type { PartitionView } from '../core/cluster-state.ts';
import { mayAffect } from '../core/event-groups.ts';
import { formatCompact, formatCount } from '../core/format.ts';
import {
  healthLabels,
  partitionHealth,
  partitionProgress,
  replicaRole,
  roleLabels,
  uncommittedCount,
} from '../core/partition-health.ts';
import type { LeadershipPeriod } from '../core/partition-history.ts';
import { windowLabels, windowMs } from '../core/time-window.ts';
import { make, setAttribute, setChildren, setText } from '../dom.ts';
import type { PageState, View } from '../page-state.ts';

export function createPartitionPage(state: PageState, topic: string, partition: number): View {
  const name = `${topic}/${partition}`;
  const find = (): PartitionView | undefined =>
    state.cluster.ordered.find(
      (view) => view.topic.name === topic && view.row.partition === partition,
    );
  const health = make('span', { class: 'pill' });
  const facts = make('dl', { class: 'facts' });
  const replicas = new LabelledReplicaBars(state);
  const strip = new LeadershipHistory(state);
  const chart = createLagChart();
  const events = new EventList(state, {
    maxGroups: 60,
    matches: (event) => mayAffect(event, name),
  });
  const missing = make('p', { class: 'muted' }, `Partition ${name} was not found.`);
  const records = `#/records/${encodeURIComponent(topic)}/${partition}`;
  const details = make(
    'div',
    { class: 'page' },
    facts,
    section('Replica progress', createLegend(), replicas.element),
    make(
      'div',
      { class: 'charts' },
      section('Leader and ISR history', strip.element),
      chart.element,
    ),
    section('Events', events.element),
    make('p', {}, make('a', { href: records }, 'Browse records')),
  );
  const head = make('div', { class: 'page-head' }, make('h1', {}, name), health);
  const element = make('div', { class: 'page' }, head, missing, details);
  const update = (): void => {
    const view = find();
    missing.hidden = view !== undefined;
    health.hidden = details.hidden = view === undefined;
    if (view === undefined) return;
    showHealth(health, view);
    showFacts(facts, view);
    replicas.update(view);
    strip.update(view);
    events.update();
    showLag(chart, state, view);
  };
  return {
    element,
    title: name,
    update,
    focusedPartition: () => find()?.key,
    repaint: () => chart.repaint(),
    close: () => chart.close(),
  };
}

function createLagChart(): LineChart {
  return new LineChart({
    title: 'Records behind the log end',
    lines: [
      { name: 'high watermark', colour: '--series-1', isFilled: true },
      { name: 'slowest replica, stored', colour: '--series-2', dash: [6, 4] },
    ],
    format: formatCompact,
    minRange: 10,
  });
}

function showHealth(element: HTMLElement, view: PartitionView): void {
  const health = partitionHealth(view);
  const tone = health === 'in-sync' ? 'good' : health === 'under-replicated' ? 'warn' : 'bad';
  setText(element, healthLabels[health]);
  setAttribute(element, 'class', `pill pill-${tone}`);
}

function section(title: string, ...children: Node[]): HTMLElement {
  return make(
    'section',
    { class: 'panel' },
    make('div', { class: 'panel-head' }, make('h2', {}, title)),
    ...children,
  );
}

function showFacts(element: HTMLElement, view: PartitionView): void {
  const { row } = view;
  const progress = partitionProgress(view);
  const nodes = (list: readonly number[]): string => (list.length === 0 ? 'none' : list.join(', '));
  const rows: readonly (readonly [string, string])[] = [
    ['Leader', row.leader === null ? 'none (election in progress)' : `node ${row.leader}`],
    ['Leader epoch', String(row.leaderEpoch)],
    ['Partition epoch', String(row.partitionEpoch)],
    ['ISR', `${nodes(row.isr)} (minimum ${row.minInsyncReplicas})`],
    ['Eligible leader replicas', nodes(row.elr)],
    ...(row.suspects.length > 0 ? [['Suspect replicas', nodes(row.suspects)] as const] : []),
    ...(row.semiSync.length > 0 ? [['Semi-sync members', nodes(row.semiSync)] as const] : []),
    ['Log end offset', progress === undefined ? '–' : formatCount(progress.logEnd)],
    ['High watermark', progress === undefined ? '–' : formatCount(progress.watermark)],
    ['Uncommitted', formatCount(uncommittedCount(view))],
  ];
  setChildren(
    element,
    ...rows.map(([name, value]) => make('div', {}, make('dt', {}, name), make('dd', {}, value))),
  );
}

function showLag(chart: LineChart, state: PageState, view: PartitionView): void {
  const samples = state.history.lag.get(view.key) ?? [];
  if (samples.length < 2) return;
  chart.show([
    samples.map(({ wallMs }) => wallMs / 1_000),
    samples.map(({ watermarkBehind }) => watermarkBehind),
    samples.map(({ storedBehind }) => Math.max(0, ...storedBehind.values())),
  ]);
}

/** Full-size replica bars, labelled with each replica's role and lag. */
class LabelledReplicaBars {
  readonly element: HTMLElement;
  readonly #state: PageState;
  readonly #bars: ReplicaBars;
  readonly #labels = make('div', { class: 'gap-names' });
  readonly #scale = make('div', { class: 'gap-scale', 'aria-hidden': 'true' });

  constructor(state: PageState) {
    this.#state = state;
    this.#bars = new ReplicaBars(state);
    this.#bars.element.classList.add('gap-large');
    this.element = make(
      'div',
      {},
      make('div', { class: 'gap-box' }, this.#labels, this.#bars.element),
      this.#scale,
    );
  }

  update(view: PartitionView): void {
    this.#bars.update(view);
    const { from, to } = this.#bars.scale;
    setChildren(
      this.#scale,
      make('span', {}, formatCount(from)),
      make('span', {}, `offset ${formatCount(to)}`),
    );
    const end = partitionProgress(view)?.logEnd ?? 0;
    setChildren(
      this.#labels,
      ...view.row.replicas.map((node) => this.#createLabel(view, node, end)),
    );
  }

  #createLabel(view: PartitionView, node: number, end: number): HTMLElement {
    const behind = Math.max(0, end - (view.replicas.get(node)?.storedEnd ?? 0));
    const role = roleLabels[replicaRole(view, node)];
    const isLive = isReporting(this.#state, node);
    return make(
      'div',
      { class: 'gap-name', 'data-replica': node },
      make('b', {}, `Node ${node}`),
      make('span', { class: 'muted' }, isLive ? role : `${role}, not reporting`),
      make('span', { class: 'muted' }, isLive ? formatReplicaLag(behind) : 'progress unknown'),
    );
  }
}

function formatReplicaLag(behind: number): string {
  return behind === 0 ? 'caught up' : `${formatCount(behind)} behind`;
}

/**
 * Leader and ISR history for up to two minutes. Each replica has a lane, which is thick while it
 * led, thin while it followed in the ISR, and otherwise empty.
 */
class LeadershipHistory {
  readonly element = make('div', { class: 'strip', role: 'img' });
  readonly #state: PageState;

  constructor(state: PageState) {
    this.#state = state;
  }

  update(view: PartitionView): void {
    const { history, cluster } = this.#state;
    const periods = history.periods.get(view.key) ?? [];
    const shownMs = windowMs(cluster.wallMs - (periods[0]?.fromMs ?? cluster.wallMs));
    const begin = cluster.wallMs - shownMs;
    setChildren(
      this.element,
      ...view.row.replicas.map((node) =>
        make(
          'div',
          { class: 'strip-lane' },
          make('span', { class: 'strip-name' }, `node ${node}`),
          make(
            'div',
            { class: 'strip-track' },
            ...createBands(periods, node, { begin, end: cluster.wallMs }),
          ),
        ),
      ),
      make(
        'div',
        { class: 'strip-axis', 'aria-hidden': 'true' },
        ...windowLabels(shownMs).map((label) => make('span', {}, label)),
      ),
    );
    setAttribute(this.element, 'aria-label', describeLeaders(periods));
  }
}

function createBands(
  periods: readonly LeadershipPeriod[],
  node: number,
  { begin, end }: { readonly begin: number; readonly end: number },
): HTMLElement[] {
  const elements: HTMLElement[] = [];
  periods.forEach((period, index) => {
    const from = Math.max(period.fromMs, begin);
    const to = periods[index + 1]?.fromMs ?? end;
    const kind = period.leader === node ? 'leads' : period.isr.includes(node) ? 'in-sync' : 'out';
    if (to <= begin) return;
    const band = make('i', { class: `band band-${kind}` });
    band.style.left = `${((from - begin) / (end - begin)) * 100}%`;
    band.style.width = `${(Math.max(0, to - from) / (end - begin)) * 100}%`;
    elements.push(band);
  });
  return elements;
}

function describeLeaders(periods: readonly LeadershipPeriod[]): string {
  const leaders = periods
    .map(({ leader }) => (leader === null ? 'none' : `node ${leader}`))
    .filter((name, index, all) => name !== all[index - 1]);
  return `Leaders in the last two minutes, in order: ${leaders.join(', ')}`;
}
