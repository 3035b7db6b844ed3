/** The record browser: pages through a partition from any offset, on any replica. */
import type { FieldView, RecordsResponse, RecordView } from '../../../proto/console/messages.ts';
import { fetchJson } from '../api.ts';
import { plural } from '../core/format.ts';
import { make, setChildren, setText } from '../dom.ts';
import { formatTime } from '../format-time.ts';
import type { PageState, View } from '../page-state.ts';

const pageSize = 50;

export function createRecordsPage(state: PageState, topic: string, partition: number): View {
  const browser = new RecordBrowser();
  let partitionSetVersion = -1;
  let name = topic;
  return {
    element: browser.element,
    title: 'Records',
    update() {
      if (
        partitionSetVersion === state.cluster.partitionSetVersion ||
        state.cluster.ordered.length === 0
      )
        return;
      const isFirst = partitionSetVersion === -1;
      partitionSetVersion = state.cluster.partitionSetVersion;
      // Pick the default topic once, so that it keeps matching the records as topics come and go.
      name ||= state.cluster.ordered[0]?.topic.name ?? '';
      browser.showChoices(state, { topic: name, partition });
      if (isFirst) void browser.load('latest');
    },
    close: () => browser.cancel(),
  };
}

class RecordBrowser {
  readonly element: HTMLElement;
  readonly #topics = make('select', { 'aria-label': 'Topic', id: 'topic' });
  readonly #partitions = make('select', { 'aria-label': 'Partition', id: 'partition' });
  readonly #replica = make('select', { 'aria-label': 'Read from', id: 'replica' });
  readonly #offset = make('input', {
    type: 'text',
    inputmode: 'numeric',
    placeholder: 'offset',
    'aria-label': 'From offset',
    id: 'offset',
    size: 10,
  });
  readonly #status = make('p', { class: 'muted', role: 'status' });
  readonly #list = make('div', { class: 'records' });
  /** Start of the next page: the offset after the last record, even at the end of the log. */
  #next = 'latest';
  #request: AbortController | undefined;

  constructor() {
    this.#topics.addEventListener('change', () => this.#navigate('0'));
    this.#partitions.addEventListener('change', () => this.#navigate(this.#partitions.value));
    const onSubmit = (event: Event): void => {
      event.preventDefault();
      void this.load(this.#offset.value.trim() || 'latest');
    };
    this.element = make(
      'div',
      { class: 'page' },
      make('h1', {}, 'Records'),
      make(
        'form',
        { class: 'bar', on: { submit: onSubmit } },
        make('label', {}, 'Topic ', this.#topics),
        make('label', {}, 'Partition ', this.#partitions),
        make('label', {}, 'From ', this.#replica),
        this.#button('Oldest', () => 'earliest'),
        this.#button('Newest', () => 'latest'),
        this.#offset,
        make('button', { type: 'submit' }, 'Go'),
        this.#button('Next', () => this.#next),
      ),
      this.#status,
      this.#list,
    );
  }

  async load(from: string): Promise<void> {
    if (this.#topics.value === '') return;
    const query = new URLSearchParams({
      topic: this.#topics.value,
      partition: this.#partitions.value,
      from,
      count: String(pageSize),
    });
    if (this.#replica.value !== '') query.set('replica', this.#replica.value);
    setText(this.#status, 'Reading…');
    this.cancel();
    this.#request = new AbortController();
    const { signal } = this.#request;
    try {
      const { records, isTruncated } = await fetchJson<RecordsResponse>(
        `/api/records?${query.toString()}`,
        {
          signal,
        },
      );
      if (signal.aborted) return;
      const last = records.at(-1)?.offset;
      this.#next = last === undefined ? from : String(BigInt(last) + 1n);
      const more = isTruncated ? ', more available' : ', up to the high watermark';
      setText(this.#status, `${plural(records.length, 'record')}${more}`);
      setChildren(this.#list, recordTable(records));
    } catch (error) {
      if (signal.aborted) return;
      const reason = error instanceof Error ? error.message : '';
      setText(this.#status, `Cannot read the records: ${reason}`);
    }
  }

  showChoices(
    { cluster }: PageState,
    chosen: { readonly topic: string; readonly partition: number },
  ): void {
    // Offer the topic and partition in the URL even if unknown, so that the node reports the error.
    const { topic: name } = chosen;
    const names = [...new Set(cluster.ordered.map((item) => item.topic.name)).add(name)];
    const option = (value: string, text: string, isChosen: boolean): HTMLElement =>
      make('option', { value, selected: isChosen }, text);
    setChildren(this.#topics, ...names.map((item) => option(item, item, item === name)));
    const numbers = cluster.ordered
      .filter((item) => item.topic.name === name)
      .map((item) => item.row.partition);
    setChildren(
      this.#partitions,
      ...[...new Set(numbers).add(chosen.partition)].map((item) =>
        option(String(item), String(item), item === chosen.partition),
      ),
    );
    const nodes = cluster.nodes.filter(({ state }) => state !== 'controller');
    const replica = this.#replica.value;
    setChildren(
      this.#replica,
      option('', 'leader', replica === ''),
      ...nodes.map(({ id }) => option(String(id), `node ${id}`, replica === String(id))),
    );
  }

  /** Aborts the request in flight. */
  cancel(): void {
    this.#request?.abort();
  }

  #navigate(partition: string): void {
    location.hash = `#/records/${encodeURIComponent(this.#topics.value)}/${partition}`;
  }

  #button(label: string, from: () => string): HTMLElement {
    const onClick = (): void => void this.load(from());
    return make('button', { type: 'button', on: { click: onClick } }, label);
  }
}

function recordTable(records: readonly RecordView[]): HTMLElement {
  if (records.length === 0) return make('p', { class: 'muted' }, 'No records at this position.');
  return make(
    'table',
    { class: 'plain-table', 'aria-label': 'Records' },
    make(
      'thead',
      {},
      make(
        'tr',
        {},
        ...['Offset', 'Time', 'Epoch', 'Key', 'Value'].map((title) =>
          make('th', { scope: 'col' }, title),
        ),
      ),
    ),
    make('tbody', {}, ...records.map(recordRow)),
  );
}

function recordRow(record: RecordView): HTMLElement {
  return make(
    'tr',
    { 'data-offset': record.offset },
    make('td', { class: 'number' }, record.offset),
    make('td', { class: 'number' }, formatTime(record.timestamp, Date.now())),
    make('td', { class: 'number' }, String(record.leaderEpoch)),
    make('td', {}, field(record.key)),
    make('td', {}, field(record.value), headerLine(record)),
  );
}

function headerLine({ headers, headerCount }: RecordView): HTMLElement | undefined {
  if (headers.length === 0) return undefined;
  const texts = headers.map(([name, value]) => `${name}: ${formatField(value)}`);
  const more = headerCount > headers.length ? ` … ${headerCount} headers in total` : '';
  return make('div', { class: 'muted' }, `${texts.join(', ')}${more}`);
}

function field(value: FieldView | null): HTMLElement {
  if (value === null) return make('span', { class: 'muted' }, formatField(value));
  return make('code', { class: `field field-${value.form}` }, formatField(value));
}

function formatField(value: FieldView | null): string {
  if (value === null) return 'none';
  return value.isTruncated ? `${value.shown} … ${value.bytes} bytes in total` : value.shown;
}
