/** The overview page: cluster health, nodes, partitions, recent events and traffic charts. */

import { EventList } from '../components/event-list.ts';
import { LineChart } from '../components/line-chart.ts';
import { NodeCards } from '../components/node-cards.ts';
import { PartitionTable } from '../components/partition-table.ts';
import { formatBytes, formatCompact, formatCount, formatDuration, plural } from '../core/format.ts';
import { countHealth } from '../core/partition-health.ts';
import { make, setAttribute, setText } from '../dom.ts';
import type { PageState, View } from '../page-state.ts';

export function createOverview(state: PageState): View {
  const tiles = new HealthTiles(state);
  const cards = new NodeCards(state);
  const table = new PartitionTable(state);
  const events = new EventList(state, { maxGroups: 60 });
  const charts = new RateCharts(state);
  const element = make(
    'div',
    { class: 'overview' },
    make('h1', { class: 'hidden' }, 'Overview'),
    tiles.element,
    make('section', { 'aria-label': 'Nodes' }, cards.element),
    make(
      'div',
      { class: 'split' },
      table.element,
      make(
        'section',
        { class: 'panel panel-events', 'aria-labelledby': 'events-title' },
        make(
          'div',
          { class: 'panel-head' },
          make('h2', { id: 'events-title' }, 'Recent events'),
          make('a', { href: '#/timeline' }, 'View all'),
        ),
        events.element,
      ),
    ),
    charts.element,
  );
  return {
    element,
    title: 'Overview',
    update() {
      tiles.update();
      cards.update();
      table.update();
      events.update();
      charts.update();
    },
    repaint: () => charts.repaint(),
    close: () => charts.close(),
  };
}

interface Tile {
  readonly element: HTMLElement;
  set(value: string, note: string, toneForCount: 'good' | 'warn' | 'bad'): void;
}

/** A row of summary figures, highlighted when they indicate a problem. */
class HealthTiles {
  readonly element = make('dl', { class: 'tiles', 'aria-label': 'Cluster summary' });
  readonly #state: PageState;
  readonly #partitions = createTile('Partitions');
  readonly #leaderless = createTile('Leaderless', 'leaderless');
  readonly #underMinIsr = createTile('Under min ISR', 'under-min-isr');
  readonly #underReplicated = createTile('Under-replicated', 'under-replicated');
  readonly #controller = createTile('Controller');
  readonly #writes = createTile('Writes');
  readonly #latency = createTile('Ack p99');

  constructor(state: PageState) {
    this.#state = state;
    this.element.append(
      this.#partitions.element,
      this.#leaderless.element,
      this.#underMinIsr.element,
      this.#underReplicated.element,
      this.#controller.element,
      this.#writes.element,
      this.#latency.element,
    );
  }

  update(): void {
    const { cluster, rates } = this.#state;
    if (cluster.revision === 0) this.#showUnknown();
    else this.#showPartitions();
    const { controller, term, isStale } = cluster;
    this.#controller.set(
      controller === null ? 'none' : `node ${controller}`,
      isStale
        ? 'no contact, may be stale'
        : `term ${term}, revision ${formatCount(cluster.revision)}`,
      controller === null || isStale ? 'warn' : 'good',
    );
    const sample = rates.samples.at(-1);
    this.#writes.set(
      `${formatBytes(sample?.writtenBytesPerSecond ?? 0)}/s`,
      `${formatCompact(sample?.writtenRecordsPerSecond ?? 0)} records/s`,
      'good',
    );
    this.#latency.set(
      formatDuration(sample?.p99Ms),
      `median ${formatDuration(sample?.p50Ms)}`,
      'good',
    );
  }

  /** Before any metadata has arrived, zero counts would suggest a healthy cluster. */
  #showUnknown(): void {
    for (const tile of [
      this.#partitions,
      this.#leaderless,
      this.#underMinIsr,
      this.#underReplicated,
    ])
      tile.set('–', 'unknown', this.#state.cluster.isStale ? 'warn' : 'good');
  }

  #showPartitions(): void {
    const { cluster } = this.#state;
    const health = countHealth(cluster);
    this.#partitions.set(
      formatCount(cluster.ordered.length),
      plural(cluster.topics.size, 'topic'),
      'good',
    );
    this.#leaderless.set(
      formatCount(health.leaderless),
      health.leaderless > 0 ? 'election in progress' : 'all have a leader',
      toneForCount(health.leaderless, 'bad'),
    );
    // The next two tiles exclude leaderless partitions, so they must not claim that all is well.
    const healthyNote = (note: string): string =>
      health.leaderless > 0 ? 'of those with a leader' : note;
    const underMinIsr = health['under-min-isr'];
    this.#underMinIsr.set(
      formatCount(underMinIsr),
      underMinIsr > 0 ? 'acks=all is rejected' : healthyNote('acks=all is accepted'),
      toneForCount(underMinIsr, 'bad'),
    );
    const underReplicated = health['under-replicated'] + underMinIsr;
    this.#underReplicated.set(
      formatCount(underReplicated),
      underReplicated > 0 ? 'ISR is incomplete' : healthyNote('all ISRs are complete'),
      toneForCount(underReplicated, 'warn'),
    );
  }
}

function toneForCount(affected: number, severity: 'warn' | 'bad'): 'good' | 'warn' | 'bad' {
  return affected > 0 ? severity : 'good';
}

function createTile(name: string, id?: string): Tile {
  const value = make('dd', { class: 'tile-value' });
  const note = make('dd', { class: 'tile-note' });
  const element = make(
    'div',
    { class: 'tile', 'data-tile': id },
    make('dt', {}, name),
    value,
    note,
  );
  return {
    element,
    set(text, caption, tone) {
      setText(value, text);
      setText(note, caption);
      setAttribute(element, 'class', `tile tile-${tone}`);
    },
  };
}

/** Throughput and produce latency over the last two minutes. */
class RateCharts {
  readonly element: HTMLElement;
  readonly #state: PageState;
  readonly #traffic = new LineChart({
    title: 'Throughput',
    lines: [
      { name: 'written', colour: '--series-1', isFilled: true },
      { name: 'read', colour: '--series-2', dash: [6, 4] },
    ],
    format: (value) => `${formatBytes(value)}/s`,
    minRange: 1_000,
  });
  readonly #latency = new LineChart({
    title: 'Produce latency',
    lines: [
      { name: 'median', colour: '--series-1' },
      { name: 'p99', colour: '--series-2', dash: [6, 4] },
    ],
    format: formatDuration,
    minRange: 5,
  });
  #drawnMs = 0;

  constructor(state: PageState) {
    this.#state = state;
    this.element = make('div', { class: 'charts' }, this.#traffic.element, this.#latency.element);
  }

  update(): void {
    const { samples } = this.#state.rates;
    const latestMs = samples.at(-1)?.wallMs ?? 0;
    if (latestMs === this.#drawnMs || samples.length < 2) return;
    this.#drawnMs = latestMs;
    const times = samples.map(({ wallMs }) => wallMs / 1_000);
    this.#traffic.show([
      times,
      samples.map((sample) => sample.writtenBytesPerSecond),
      samples.map((sample) => sample.readBytesPerSecond),
    ]);
    this.#latency.show([
      times,
      samples.map((sample) => sample.p50Ms ?? null),
      samples.map((sample) => sample.p99Ms ?? null),
    ]);
  }

  repaint(): void {
    this.#traffic.repaint();
    this.#latency.repaint();
  }

  close(): void {
    this.#traffic.close();
    this.#latency.close();
  }
}
