/** The record browser. Its query lives in the URL, so any position or search can be shared. */
import { useLayoutEffect, useMemo, useState } from 'preact/hooks';
import { maxFilteredJsonBytes } from '../../messages.ts';
import { FilterError, maxFilterLength, parseFilter } from '../../record-filter.ts';
import { withQuery } from '../api.ts';
import {
  Choice,
  Field,
  type FormValues,
  formValues,
  PositionFields,
  readPosition,
} from '../components/forms.tsx';
import { Empty, Loading, Problem } from '../components/layout.tsx';
import { formatBytes, formatCount, plural } from '../core/format.ts';
import { href, queryValue, setQuery } from '../route.ts';
import { store } from '../store.ts';
import { isSearch, RecordScan, type ScanQuery } from './record-scan.ts';
import { RecordTable, SendBack } from './record-table.tsx';

export function RecordBrowser({ topic, partition }: Pick<ScanQuery, 'topic' | 'partition'>) {
  const query = {
    topic,
    partition,
    from: queryValue('from') || 'latest',
    key: queryValue('key'),
    where: queryValue('where'),
    search: queryValue('search'),
    replica: queryValue('replica'),
  };
  const queryKey = JSON.stringify(query);
  const [reloads, setReloads] = useState(0);
  const mistake = findMistake(query.where);
  return (
    <section class="panel stack" aria-label="Records">
      <QueryForm key={queryKey} query={query} onReload={() => setReloads(reloads + 1)} />
      {mistake ? (
        <Mistake filter={query.where} error={mistake} />
      ) : (
        <Results query={query} reloads={reloads} />
      )}
    </section>
  );
}

function findMistake(filter: string): FilterError | undefined {
  try {
    parseFilter(filter);
    return undefined;
  } catch (caught) {
    if (caught instanceof FilterError) return caught;
    throw caught;
  }
}

function Mistake({ filter, error }: { readonly filter: string; readonly error: FilterError }) {
  const [, before, wrong, after] =
    new RegExp(`^(.{${error.position}})(\\S*)(.*)$`, 's').exec(filter) ?? [];
  return (
    <div class="stack" id="filter-mistake">
      <Problem text={`${error.message}.`} />
      <code>
        {before}
        <mark>{wrong || ' '}</mark>
        {after}
      </code>
      <p class="muted">
        Write conditions such as <code>value.status = paid</code>,{' '}
        <code>value.items[0].count &gt; 2</code> or <code>header.source contains "web shop"</code>,
        joined by <code>and</code>.
      </p>
    </div>
  );
}

function Results({ query, reloads }: { readonly query: ScanQuery; readonly reloads: number }) {
  const { topic } = query;
  const isTail = queryValue('tail') !== '';
  const queryKey = JSON.stringify(query);
  const [, redraw] = useState({});
  const scan = useMemo(() => new RecordScan(query, () => redraw({})), [queryKey, isTail, reloads]);
  useLayoutEffect(() => {
    void (isTail ? scan.tail() : scan.nextPage());
    return () => scan.cancel();
  }, [scan]);
  const { records, state, errors } = scan;
  const [failure] = errors;
  return (
    <>
      <div class="bar">
        <span class="muted" id="scan-status">
          {describeScan(scan, query)}
        </span>
        {state === 'reading' && <progress aria-label="Progress" value={scan.progress} />}
        <div class="actions">
          {state !== 'reading' && !isTail && (
            <SendBack topic={topic} records={records} label="Send back all shown" />
          )}
          {state === 'reading' && (
            <button type="button" onClick={() => scan.cancel()}>
              Cancel
            </button>
          )}
          {(state === 'more' || state === 'cancelled') && (
            <button type="button" onClick={() => void scan.nextPage()}>
              {isSearch(query) ? 'Continue search' : 'Next'}
            </button>
          )}
          <button
            type="button"
            aria-pressed={isTail}
            onClick={() => setQuery({ tail: isTail ? '' : 1 })}
          >
            Live tail
          </button>
        </div>
      </div>
      <Problem text={failure && `Cannot read ${plural(errors.size, 'partition')}: ${failure[1]}`} />
      {scan.skippedRecords > 0 && (
        <p class="muted">
          The filter left out {plural(scan.skippedRecords, 'value')} of over{' '}
          {maxFilteredJsonBytes / 1024} KiB, whose fields it cannot read. Search them for text
          instead.
        </p>
      )}
      {records.length > 0 ? (
        <RecordTable topic={topic} records={records} />
      ) : state === 'reading' ? (
        <Loading />
      ) : (
        !failure && <Empty>{isTail ? 'Waiting for records…' : 'No records found.'}</Empty>
      )}
    </>
  );
}

function describeScan(scan: RecordScan, query: ScanQuery): string {
  const states = {
    reading: 'reading…',
    tailing: 'following the newest',
    cancelled: 'cancelled',
    more: 'more available',
    end: query.from === 'latest' ? 'newest first' : 'end reached',
  };
  const found = !isSearch(query)
    ? plural(scan.records.length, 'record')
    : `${plural(scan.records.length, 'match', 'matches')}, ${formatCount(scan.scannedRecords)} searched (${formatBytes(scan.scannedBytes)})`;
  return `${found}, ${states[scan.state]}`;
}

function QueryForm({
  query,
  onReload,
}: {
  readonly query: ScanQuery;
  readonly onReload: () => void;
}) {
  const brokers = store.cluster.nodes
    .filter(({ state }) => state !== 'controller')
    .map(({ id }) => [String(id), `Node ${id}`] as const);
  const submit = (values: FormValues): void => {
    const { partition = '', key = '', where = '', search = '', replica = '' } = values;
    location.hash = withQuery(href('records', query.topic, partition), {
      from: readPosition(values),
      key,
      where,
      search,
      replica,
      tail: queryValue('tail'),
    });
    onReload();
  };
  return (
    <form
      class="query"
      onSubmit={(event) => {
        event.preventDefault();
        submit(formValues(event.currentTarget));
      }}
    >
      <PositionFields label="Start at" initial={query.from} />
      <Field label="Partition">
        <input
          name="partition"
          type="number"
          min={0}
          placeholder="All"
          defaultValue={query.partition}
        />
      </Field>
      <Field label="Read from">
        <Choice name="replica" options={[['', 'Leader'], ...brokers]} initial={query.replica} />
      </Field>
      <Field label="Key">
        <input name="key" type="search" placeholder="Exact key" defaultValue={query.key} />
      </Field>
      <Field label="Filter">
        <input
          name="where"
          type="search"
          maxLength={maxFilterLength}
          placeholder="value.status = paid and header.source = web"
          spellcheck={false}
          defaultValue={query.where}
        />
      </Field>
      <Field label="Text">
        <input
          name="search"
          type="search"
          maxLength={200}
          placeholder="Anywhere"
          defaultValue={query.search}
        />
      </Field>
      <button type="submit">Go</button>
    </form>
  );
}
