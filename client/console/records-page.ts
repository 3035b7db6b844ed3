/** The topic browser: a page of records from any place of a partition, from its leader or any replica. */
import type { FieldView, RecordsResponse, RecordView } from '../../proto/console/messages.ts';
import { ask } from './api.ts';
import { plural } from './core/words.ts';
import { fill, make, setText } from './element.ts';
import type { PageState, View } from './page-state.ts';
import { timeWords } from './time-words.ts';

const pageRecords = 50;

export function createRecordsPage(state: PageState, topic: string, partition: number): View {
  const browser = new RecordBrowser();
  let shape = -1;
  let name = topic;
  return {
    element: browser.element,
    title: 'Records',
    update() {
      if (shape === state.cluster.shape || state.cluster.ordered.length === 0) return;
      const isFirst = shape === -1;
      shape = state.cluster.shape;
      // Chosen once: the records below stay those of this topic, whichever come and go.
      name ||= state.cluster.ordered[0]?.topic.name ?? '';
      showChoices(browser, state, { topic: name, partition });
      if (isFirst) void browser.load('latest');
    },
    close: () => browser.cancel(),
  };
}

class RecordBrowser {
  readonly element: HTMLElement;
  readonly topics = make('select', { 'aria-label': 'Topic', id: 'topic' });
  readonly partitions = make('select', { 'aria-label': 'Partition', id: 'partition' });
  readonly replica = make('select', { 'aria-label': 'Read from', id: 'replica' });
  readonly #offset = make('input', {
    type: 'text',
    inputmode: 'numeric',
    placeholder: 'offset',
    'aria-label': 'From offset',
    id: 'offset',
    size: 10,
  });
  readonly #status = make('p', { class: 'quiet', role: 'status' });
  readonly #list = make('div', { class: 'records' });
  /** Where the next page begins: behind the last record, also while there is none behind it. */
  #next = 'latest';
  #question: AbortController | undefined;

  constructor() {
    this.topics.addEventListener('change', () => this.#turnTo('0'));
    this.partitions.addEventListener('change', () => this.#turnTo(this.partitions.value));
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
        make('label', {}, 'Topic ', this.topics),
        make('label', {}, 'Partition ', this.partitions),
        make('label', {}, 'From ', this.replica),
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
    if (this.topics.value === '') return;
    const query = new URLSearchParams({
      topic: this.topics.value,
      partition: this.partitions.value,
      from,
      count: String(pageRecords),
    });
    if (this.replica.value !== '') query.set('replica', this.replica.value);
    setText(this.#status, 'Reading…');
    this.cancel();
    this.#question = new AbortController();
    const { signal } = this.#question;
    try {
      const { records, isCut } = await ask<RecordsResponse>(`/api/records?${query.toString()}`, {
        signal,
      });
      if (signal.aborted) return;
      const last = records.at(-1)?.offset;
      this.#next = last === undefined ? from : String(BigInt(last) + 1n);
      const more = isCut ? ', more behind them' : ', up to the watermark';
      setText(this.#status, `${plural(records.length, 'record')}${more}`);
      fill(this.#list, recordTable(records));
    } catch (error) {
      if (signal.aborted) return;
      const reason = error instanceof Error ? error.message : '';
      setText(this.#status, `Could not be read: ${reason}`);
    }
  }

  /** Takes back the question that has no answer yet. */
  cancel(): void {
    this.#question?.abort();
  }

  #turnTo(partition: string): void {
    location.hash = `#/records/${encodeURIComponent(this.topics.value)}/${partition}`;
  }

  #button(label: string, from: () => string): HTMLElement {
    const onClick = (): void => void this.load(from());
    return make('button', { type: 'button', on: { click: onClick } }, label);
  }
}

function showChoices(
  selects: RecordBrowser,
  { cluster }: PageState,
  chosen: { readonly topic: string; readonly partition: number },
): void {
  // What the address names is a choice also where there is no such thing: the node then says so.
  const { topic: name } = chosen;
  const names = [...new Set(cluster.ordered.map((one) => one.topic.name)).add(name)];
  const option = (value: string, text: string, isChosen: boolean): HTMLElement =>
    make('option', { value, selected: isChosen }, text);
  fill(selects.topics, ...names.map((one) => option(one, one, one === name)));
  const numbers = cluster.ordered
    .filter((one) => one.topic.name === name)
    .map((one) => one.row.partition);
  fill(
    selects.partitions,
    ...[...new Set(numbers).add(chosen.partition)].map((one) =>
      option(String(one), String(one), one === chosen.partition),
    ),
  );
  const nodes = cluster.nodes.filter(({ state }) => state !== 'controller');
  const replica = selects.replica.value;
  fill(
    selects.replica,
    option('', 'leader', replica === ''),
    ...nodes.map(({ id }) => option(String(id), `node ${id}`, replica === String(id))),
  );
}

function recordTable(records: readonly RecordView[]): HTMLElement {
  if (records.length === 0) return make('p', { class: 'quiet' }, 'No records here.');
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
    make('td', { class: 'number' }, timeWords(record.timestamp, Date.now())),
    make('td', { class: 'number' }, String(record.leaderEpoch)),
    make('td', {}, field(record.key)),
    make('td', {}, field(record.value), headerLine(record)),
  );
}

function headerLine({ headers, headerCount }: RecordView): HTMLElement | undefined {
  if (headers.length === 0) return undefined;
  const texts = headers.map(([name, value]) => `${name}: ${fieldWords(value)}`);
  const more = headerCount > headers.length ? ` … ${headerCount} headers in all` : '';
  return make('div', { class: 'quiet' }, `${texts.join(', ')}${more}`);
}

function field(value: FieldView | null): HTMLElement {
  if (value === null) return make('span', { class: 'quiet' }, fieldWords(value));
  return make('code', { class: `field field-${value.form}` }, fieldWords(value));
}

function fieldWords(value: FieldView | null): string {
  if (value === null) return 'none';
  return value.isCut ? `${value.shown} … ${value.bytes} bytes in all` : value.shown;
}
