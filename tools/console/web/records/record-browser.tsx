/** The record browser. Its query lives in the URL, so any position or search can be shared. */
import { useLayoutEffect, useMemo, useState } from 'preact/hooks';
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
import { RecordScan, type ScanQuery } from './record-scan.ts';
import { RecordTable, SendBack } from './record-table.tsx';

const scopes = [
  ['', 'Anywhere'],
  ['key', 'Key'],
  ['value', 'Value'],
  ['header', 'Headers'],
] as const;

export function RecordBrowser({ topic, partition }: Pick<ScanQuery, 'topic' | 'partition'>) {
  const search = queryValue('search');
  const start = queryValue('from') || 'latest';
  // A search runs forwards, so it would find nothing from the newest record.
  const from = search !== '' && start === 'latest' ? 'earliest' : start;
  const query = {
    topic,
    partition,
    from,
    search,
    in: queryValue('in'),
    replica: queryValue('replica'),
  };
  const isTail = queryValue('tail') !== '';
  const queryKey = JSON.stringify(query);
  const [reloads, setReloads] = useState(0);
  const [, redraw] = useState({});
  const scan = useMemo(() => new RecordScan(query, () => redraw({})), [queryKey, isTail, reloads]);
  useLayoutEffect(() => {
    void (isTail ? scan.tail() : scan.nextPage());
    return () => scan.cancel();
  }, [scan]);
  const { records, state, errors } = scan;
  const [failure] = errors;
  return (
    <section class="panel stack" aria-label="Records">
      <QueryForm key={queryKey} query={query} onReload={() => setReloads(reloads + 1)} />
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
              {search === '' ? 'Next' : 'Continue search'}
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
      {records.length > 0 ? (
        <RecordTable topic={topic} records={records} />
      ) : state === 'reading' ? (
        <Loading />
      ) : (
        !failure && <Empty>{isTail ? 'Waiting for records…' : 'No records found.'}</Empty>
      )}
    </section>
  );
}

function describeScan(scan: RecordScan, { search, from }: ScanQuery): string {
  const states = {
    reading: 'reading…',
    tailing: 'following the newest',
    cancelled: 'cancelled',
    more: 'more available',
    end: from === 'latest' ? 'newest first' : 'end reached',
  };
  const found =
    search === ''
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
    const { partition = '', search = '', in: scope = '', replica = '' } = values;
    location.hash = withQuery(href('records', query.topic, partition), {
      from: readPosition(values),
      search,
      in: scope,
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
      <Field label="Search">
        <input
          name="search"
          type="search"
          maxLength={200}
          placeholder="Exact text"
          defaultValue={query.search}
        />
      </Field>
      <Field label="Search in">
        <Choice name="in" options={scopes} initial={query.in} />
      </Field>
      <button type="submit">Go</button>
    </form>
  );
}
