/** Records and their details. Their contents are untrusted, and only ever rendered as text. */
import { Fragment } from 'preact';
import { useRef, useState } from 'preact/hooks';
import type { FieldView, RecordView } from '../../messages.ts';
import { fetchBlob, post, withQuery } from '../api.ts';
import { Action } from '../components/forms.tsx';
import { Problem } from '../components/layout.tsx';
import { formatBytes, plural } from '../core/format.ts';
import { formatTime } from '../format-time.ts';
import { useTask } from '../requests.ts';
import { href } from '../route.ts';
import { ValueView } from './value-view.tsx';

interface ListProps {
  readonly topic: string;
  readonly records: readonly RecordView[];
}

interface RecordProps {
  readonly topic: string;
  readonly record: RecordView;
}

const titles = ['Offset', 'Partition', 'Time', 'Key', 'Value'];
const previewLength = 200;

export function RecordTable({ topic, records }: ListProps) {
  return (
    <table class="data records">
      <thead>
        <tr>
          {titles.map((title) => (
            <th key={title} scope="col">
              {title}
            </th>
          ))}
        </tr>
      </thead>
      {records.map((record) => (
        <RecordRow key={recordId(record)} topic={topic} record={record} />
      ))}
    </table>
  );
}

function RecordRow({ topic, record }: RecordProps) {
  const [isOpen, setOpen] = useState(false);
  return (
    <tbody data-offset={record.offset}>
      <tr class="record" onClick={() => setOpen(!isOpen)}>
        <td>
          <button type="button" aria-expanded={isOpen}>
            {record.offset}
          </button>
        </td>
        <td>{record.partition}</td>
        <td>{formatTime(record.timestamp, Date.now())}</td>
        {[record.key, record.value].map((field) => (
          <td>
            <code class={field ? undefined : 'muted'}>
              {formatField(field).slice(0, previewLength)}
            </code>
          </td>
        ))}
      </tr>
      {isOpen && (
        <tr>
          <td colSpan={titles.length} class="record-details">
            <Details topic={topic} record={record} />
          </td>
        </tr>
      )}
    </tbody>
  );
}

function Details({ topic, record }: RecordProps) {
  const { partition, offset, value, headers, headerCount } = record;
  const [full, setFull] = useState<string | undefined>(undefined);
  const { isBusy, error, run } = useTask();
  const fetchValue = () => fetchBlob(withQuery('/api/value', { topic, partition, offset }));
  const showFull = async (): Promise<void> => {
    const blob = await fetchValue();
    setFull(value?.form === 'text' ? await blob.text() : toHex(await blob.arrayBuffer()));
  };
  const download = async (): Promise<void> => {
    const link = document.createElement('a');
    link.href = URL.createObjectURL(await fetchValue());
    link.download = `${topic}-${partition}-${offset}.bin`;
    link.click();
    URL.revokeObjectURL(link.href);
  };
  return (
    <div class="stack">
      <div class="bar">
        <span class="muted">
          {formatBytes(value?.bytes ?? 0)} · leader epoch {record.leaderEpoch} ·{' '}
          {plural(headerCount, 'header')}
        </span>
        <div class="actions">
          <a href={withQuery(href('records', topic, partition), { from: offset })}>Link</a>
          {record.key?.form === 'text' && !record.key.isTruncated && (
            <a href={withQuery(href('records', topic), { key: record.key.shown })}>
              All with this key
            </a>
          )}
          {value?.isTruncated && full === undefined && (
            <button type="button" aria-busy={isBusy} onClick={() => run(showFull)}>
              Show full value
            </button>
          )}
          {value && (
            <button type="button" aria-busy={isBusy} onClick={() => run(download)}>
              Download
            </button>
          )}
          <SendBack topic={topic} records={[record]} label="Send back to source" />
        </div>
      </div>
      <Problem text={error} />
      <ValueView text={full ?? formatField(value)} />
      <dl class="headers">
        <dt>
          <b>Key</b>
        </dt>
        <dd>{formatField(record.key)}</dd>
        {headers.map(([name, field], index) => (
          <Fragment key={index}>
            <dt>{name}</dt>
            <dd>{formatField(field)}</dd>
          </Fragment>
        ))}
      </dl>
      {headerCount > headers.length && <p class="muted">… {headerCount} headers in total</p>}
    </div>
  );
}

/** Sends the dead letters among `records` back to the topics that they came from. */
export function SendBack({ topic, records, label }: ListProps & { readonly label: string }) {
  // After a partial failure, another attempt must not repeat the records that were written.
  const sent = useRef(new Set<string>());
  const letters = records.filter(({ source }) => source !== null);
  if (letters.length === 0) return null;
  const sources = [...new Set(letters.map(({ source }) => source))].join(', ');
  const submit = async () => {
    for (const letter of letters.toSorted((a, b) => Number(a.offset) - Number(b.offset))) {
      if (sent.current.has(recordId(letter))) continue;
      await post('/api/actions/send-back', {
        topic,
        partition: letter.partition,
        offset: letter.offset,
      });
      sent.current.add(recordId(letter));
    }
    sent.current.clear();
    return `Sent ${plural(letters.length, 'record')} back to ${sources}.`;
  };
  return (
    <Action label={label} confirm="Send" submit={submit}>
      <p>
        This copies {plural(letters.length, 'dead letter')} to <b>{sources}</b>, where every
        consumer group will receive the copies. Queues run only their own. The originals stay in{' '}
        {topic}. In a compacted topic, a copy replaces any newer value of its key.
      </p>
    </Action>
  );
}

function recordId({ partition, offset }: RecordView): string {
  return `${partition}/${offset}`;
}

function formatField(field: FieldView | null): string {
  if (field === null) return 'null';
  const text = field.form === 'hex' ? `hex ${field.shown}` : field.shown;
  return field.isTruncated ? `${text} … ${field.bytes} bytes in total` : text;
}

function toHex(bytes: ArrayBuffer): string {
  return `hex ${Array.from(new Uint8Array(bytes), (byte) => byte.toString(16).padStart(2, '0')).join('')}`;
}
