/**
 * A virtualized table of all partitions. Only the visible rows exist in the DOM. They share one
 * height, which the style sheet sets.
 */
import type { PartitionView } from '../core/cluster-state.ts';
import { formatCount, plural } from '../core/format.ts';
import {
  healthLabels,
  healthWorstFirst,
  partitionHealth,
  partitionProgress,
  type ReplicaRole,
  replicaRole,
  roleLabels,
  uncommittedCount,
} from '../core/partition-health.ts';
import { make, setAttribute, setChildren, setText } from '../dom.ts';
import type { PageState } from '../page-state.ts';
import { ReplicaBars } from './replica-bars.ts';

const overscanRows = 4;

export class PartitionTable {
  readonly element: HTMLElement;
  readonly #state: PageState;
  readonly #body = make('div', { class: 'rows', role: 'rowgroup' });
  readonly #scroller: HTMLElement;
  readonly #matchCount = make('span', { class: 'muted', role: 'status' });
  readonly #filter = make('input', {
    type: 'search',
    placeholder: 'Topic or topic/partition',
    'aria-label': 'Filter partitions by name',
    id: 'filter',
  });
  readonly #unhealthyOnly = make('input', { type: 'checkbox', id: 'troubled' });
  readonly #rows: TableRow[] = [];
  #shown: readonly PartitionView[] = [];

  constructor(state: PageState) {
    this.#state = state;
    const table = make(
      'div',
      { role: 'table', 'aria-label': 'Partitions', class: 'table' },
      createHeader(),
      this.#body,
    );
    this.#scroller = make('div', { class: 'scroller' }, table);
    this.#scroller.addEventListener('scroll', () => this.#draw(), { passive: true });
    this.#body.addEventListener('keydown', (event) => this.#onKey(event));
    this.#filter.addEventListener('input', () => this.update());
    this.#unhealthyOnly.addEventListener('change', () => this.update());
    this.element = make(
      'section',
      { class: 'panel', 'aria-labelledby': 'partitions-title' },
      make(
        'div',
        { class: 'panel-head' },
        make('h2', { id: 'partitions-title' }, 'Partitions'),
        this.#matchCount,
        this.#filter,
        make('label', { class: 'check' }, this.#unhealthyOnly, ' unhealthy only'),
      ),
      createLegend(),
      this.#scroller,
    );
  }

  update(): void {
    const { ordered } = this.#state.cluster;
    const name = this.#filter.value.trim();
    const isUnhealthyOnly = this.#unhealthyOnly.checked;
    this.#shown =
      name === '' && !isUnhealthyOnly
        ? ordered
        : ordered.filter(
            (view) =>
              `${view.topic.name}/${view.row.partition}`.includes(name) &&
              (!isUnhealthyOnly || partitionHealth(view) !== 'in-sync'),
          );
    if (isUnhealthyOnly) this.#shown = this.#shown.toSorted(worstFirst);
    setText(
      this.#matchCount,
      this.#shown.length === ordered.length
        ? plural(ordered.length, 'partition')
        : `${this.#shown.length} of ${plural(ordered.length, 'partition')}`,
    );
    this.#draw();
  }

  #draw(): void {
    const height = rowHeight(this.#body);
    const visibleCount = Math.ceil(this.#scroller.clientHeight / height) + 2 * overscanRows;
    const first = Math.max(
      0,
      Math.min(
        Math.floor(this.#scroller.scrollTop / height) - overscanRows,
        this.#shown.length - visibleCount,
      ),
    );
    const last = Math.min(this.#shown.length, first + visibleCount);
    this.#body.style.height = `${this.#shown.length * height}px`;
    setAttribute(
      this.#body.parentElement ?? this.#body,
      'aria-rowcount',
      String(this.#shown.length + 1),
    );
    while (this.#rows.length < last - first) {
      const row = new TableRow(this.#state);
      this.#rows.push(row);
      this.#body.append(row.element);
    }
    for (const row of this.#rows.splice(last - first)) row.element.remove();
    this.#rows.forEach((row, position) => {
      const view = this.#shown[first + position];
      if (view === undefined) return;
      row.element.style.top = `${(first + position) * height}px`;
      row.show(view, first + position);
    });
  }

  /** Moves the focus between rows with the arrow keys. */
  #onKey(event: Event): void {
    if (!(event instanceof KeyboardEvent)) return;
    const step = event.key === 'ArrowDown' ? 1 : event.key === 'ArrowUp' ? -1 : 0;
    const position = this.#rows.findIndex((row) => row.element === document.activeElement);
    if (step === 0 || position < 0) return;
    event.preventDefault();
    const name = this.#rows[position]?.element.dataset['partition'];
    const index = this.#shown.findIndex(
      (view) => `${view.topic.name}/${view.row.partition}` === name,
    );
    const next = this.#shown[index + step];
    if (next === undefined) return;
    const height = rowHeight(this.#body);
    const top = (index + step) * height;
    if (top < this.#scroller.scrollTop) this.#scroller.scrollTop = top;
    const below = top + 2 * height - this.#scroller.clientHeight;
    if (below > this.#scroller.scrollTop) this.#scroller.scrollTop = below;
    this.#draw();
    const wanted = `${next.topic.name}/${next.row.partition}`;
    this.#rows.find((row) => row.element.dataset['partition'] === wanted)?.element.focus();
  }
}

function rowHeight(body: HTMLElement): number {
  return Number.parseFloat(getComputedStyle(body).getPropertyValue('--row-height')) || 48;
}

function worstFirst(a: PartitionView, b: PartitionView): number {
  return (
    healthWorstFirst.indexOf(partitionHealth(a)) - healthWorstFirst.indexOf(partitionHealth(b))
  );
}

function createHeader(): HTMLElement {
  const titles = [
    'Partition',
    'Leader',
    'Replicas',
    'Tail of the log',
    'Log end',
    'Watermark',
    'Gap',
  ];
  const classes = ['name', 'leader', 'chips', 'bars', 'number', 'number', 'number cell-gap'];
  return make(
    'div',
    { class: 'row-head', role: 'row' },
    ...titles.map((title, position) =>
      make('span', { role: 'columnheader', class: `cell-${classes[position] ?? ''}` }, title),
    ),
  );
}

/** The legend for the replica bars and role symbols. */
export function createLegend(): HTMLElement {
  const key = (kind: string, label: string): HTMLElement =>
    make('span', { class: 'key' }, make('i', { class: `key-${kind}` }), label);
  return make(
    'p',
    { class: 'legend' },
    key('safe', 'committed'),
    key('stored', 'stored, not yet committed'),
    key('appended', 'in memory only'),
    key('line', 'high watermark'),
    make('span', { class: 'key' }, '★ leader  × out of sync  ~ eligible leader'),
  );
}

/** Symbols, so that meaning does not depend on colour alone. */
const roleSymbols: Readonly<Record<ReplicaRole, string>> = {
  leader: '★',
  'in-sync': '',
  eligible: '~',
  out: '×',
};

/** A table row, which is reused for another partition as the table scrolls. */
class TableRow {
  readonly element: HTMLAnchorElement;
  readonly #name = make('span', { class: 'cell-name', role: 'rowheader' });
  readonly #leader = make('span', { class: 'cell-leader', role: 'cell' });
  readonly #chips = make('span', { class: 'cell-chips', role: 'cell' });
  readonly #bars: ReplicaBars;
  readonly #end = make('span', { class: 'cell-number', role: 'cell' });
  readonly #watermark = make('span', { class: 'cell-number', role: 'cell' });
  readonly #gap = make('span', { class: 'cell-number cell-gap', role: 'cell' });
  #chipsKey = '';

  constructor(state: PageState) {
    this.#bars = new ReplicaBars(state);
    this.element = make('a', { class: 'row', role: 'row' });
    this.element.append(
      this.#name,
      this.#leader,
      this.#chips,
      make('span', { class: 'cell-bars', role: 'cell' }, this.#bars.element),
      this.#end,
      this.#watermark,
      this.#gap,
    );
  }

  show(view: PartitionView, index: number): void {
    const { row, topic } = view;
    const health = partitionHealth(view);
    const name = `${topic.name}/${row.partition}`;
    setText(this.#name, name);
    setAttribute(this.#name, 'title', name);
    setAttribute(
      this.element,
      'href',
      `#/partition/${encodeURIComponent(topic.name)}/${row.partition}`,
    );
    setAttribute(this.element, 'class', `row row-${health}`);
    setAttribute(this.element, 'data-partition', name);
    setAttribute(this.element, 'aria-rowindex', String(index + 2));
    setText(
      this.#leader,
      row.leader === null
        ? `none · epoch ${row.leaderEpoch}`
        : `${row.leader} · epoch ${row.leaderEpoch}`,
    );
    this.#showChips(view, healthLabels[health]);
    this.#bars.update(view);
    const progress = partitionProgress(view);
    setText(this.#end, progress === undefined ? '–' : formatCount(progress.logEnd));
    setText(this.#watermark, progress === undefined ? '–' : formatCount(progress.watermark));
    const gap = uncommittedCount(view);
    setText(this.#gap, progress === undefined ? '–' : formatCount(gap));
    setAttribute(this.#gap, 'data-open', gap > 0 ? '' : undefined);
  }

  #showChips(view: PartitionView, health: string): void {
    const roles = view.row.replicas.map((node) => [node, replicaRole(view, node)] as const);
    const key = roles.join();
    setAttribute(
      this.#chips,
      'aria-label',
      `${health}: ${roles.map(([node, role]) => `node ${node} ${roleLabels[role]}`).join(', ')}`,
    );
    if (key === this.#chipsKey) return;
    this.#chipsKey = key;
    setChildren(
      this.#chips,
      ...roles.map(([node, role]) =>
        make(
          'b',
          { class: `chip chip-${role}`, title: `node ${node} ${roleLabels[role]}` },
          `${roleSymbols[role]}${node}`,
        ),
      ),
    );
  }
}
