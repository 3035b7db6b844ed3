/** The list of topics, with their size and traffic. */
import type { UsageResponse } from '../../messages.ts';
import { post } from '../api.ts';
import { type Column, DataTable, numberColumn } from '../components/data-table.tsx';
import {
  Action,
  currentFilter,
  Field,
  Filter,
  type FormValues,
  Toggle,
} from '../components/forms.tsx';
import { HealthPill, Page, Panel, Problem } from '../components/layout.tsx';
import { formatByteRate, formatBytes, formatCompact, plural } from '../core/format.ts';
import { summarizeTopics, type TopicSummary } from '../core/topic-summary.ts';
import { useResource } from '../requests.ts';
import { href, queryValue } from '../route.ts';
import { store } from '../store.ts';

const columns: readonly Column<TopicSummary>[] = [
  { title: 'Name', cell: ({ name }) => <a href={href('records', name)}>{name}</a> },
  { title: 'Health', cell: ({ health }) => <HealthPill health={health} /> },
  numberColumn('Partitions', (topic) => topic.partitions),
  numberColumn('Replicas', (topic) => topic.replicas),
  numberColumn('Offsets', (topic) => topic.offsets),
  numberColumn('Size on disk', (topic) => topic.sizeBytes, formatBytes),
  numberColumn('Size in bucket', (topic) => topic.remoteBytes, formatBytes),
  numberColumn('Records/s', (topic) => topic.recordsIn, formatCompact),
  numberColumn('Written', (topic) => topic.bytesIn, formatByteRate),
  numberColumn('Read', (topic) => topic.bytesOut, formatByteRate),
];

export function TopicsPage() {
  const { data, previous, error } = useResource<UsageResponse>('/api/usage');
  const { ordered, nodes } = store.cluster;
  const matches = currentFilter();
  const showsInternal = queryValue('internal') !== '';
  const topics = summarizeTopics(ordered, data, previous).filter(
    ({ isInternal }) => showsInternal || !isInternal,
  );
  // The first response may come before the node has heard from the others.
  const missing =
    data && previous
      ? nodes.filter(({ state }) => state !== 'controller').length - data.brokers.length
      : 0;
  return (
    <Page title="Topics" actions={<CreateTopic />}>
      <Problem text={error && `Sizes and rates are unknown: ${error}`} />
      {missing > 0 && (
        <Problem
          text={`Sizes and rates leave out ${plural(missing, 'broker')} that did not respond.`}
        />
      )}
      <Panel
        title={plural(topics.length, 'topic')}
        actions={
          <>
            <Toggle name="internal" label="Show internal topics" />
            <Filter label="Filter topics" />
          </>
        }
      >
        <DataTable
          columns={columns}
          rows={topics.filter(({ name }) => matches(name))}
          rowKey={({ name }) => name}
          empty={
            topics.length === 0
              ? 'No topics yet. Create one to start writing records.'
              : 'No topics match.'
          }
        />
      </Panel>
    </Page>
  );
}

function CreateTopic() {
  const submit = async (values: FormValues) => {
    await post('/api/actions/create-topic', values);
    return `Created topic ${values['topic']}.`;
  };
  return (
    <Action label="Create topic" confirm="Create" kind="primary" submit={submit}>
      <Field label="Name">
        <input name="topic" required autocomplete="off" />
      </Field>
      <Field label="Partitions">
        <input name="partitions" type="number" min={1} placeholder="Cluster default" />
      </Field>
      <Field
        label="Replication factor"
        hint="Defaults to 3, or the number of machines if that is lower."
      >
        <input name="replicas" type="number" min={1} />
      </Field>
      <Field label="Settings" hint="One name=value per line.">
        <textarea name="settings" rows={3} placeholder="retention.ms=86400000" />
      </Field>
    </Action>
  );
}
