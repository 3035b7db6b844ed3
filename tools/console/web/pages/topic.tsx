/** The detail page of a topic: its records, partitions, consumers and settings, and changes to them. */
import { useState } from 'preact/hooks';
import type { SettingView, UsageResponse, WrittenView } from '../../messages.ts';
import { post } from '../api.ts';
import { DataTable, settingColumns } from '../components/data-table.tsx';
import { Action, currentFilter, Field, Filter, type FormValues } from '../components/forms.tsx';
import { Empty, HealthPill, Loaded, Page, Panel, Tile } from '../components/layout.tsx';
import { PartitionTable } from '../components/partition-table.tsx';
import { formatByteRate, formatBytes, formatCount, formatKnown } from '../core/format.ts';
import { summarizeTopics } from '../core/topic-summary.ts';
import { RecordBrowser } from '../records/record-browser.tsx';
import { useResource } from '../requests.ts';
import { href } from '../route.ts';
import { store } from '../store.ts';
import { TopicGroups } from './groups.tsx';
import { TopicQueues } from './queues.tsx';

interface Props {
  readonly topic: string;
}

const parent = ['Topics', '#/topics'] as const;
const tabs = {
  records: 'Records',
  partitions: 'Partitions',
  consumers: 'Groups and queues',
  settings: 'Settings',
};

export function TopicPage({
  topic,
  tab,
  partition,
}: Props & { readonly tab: string; readonly partition: string }) {
  const usage = useResource<UsageResponse>('/api/usage');
  const [produced, setProduced] = useState(0);
  const partitions = store.cluster.ordered.filter((view) => view.topic.name === topic);
  const [summary] = summarizeTopics(partitions, usage.data, usage.previous);
  if (summary === undefined)
    return (
      <Page title={topic} parent={parent}>
        <Empty>Topic {topic} was not found.</Empty>
      </Page>
    );
  const actions = (
    <>
      <ProduceRecord topic={topic} onProduced={() => setProduced(produced + 1)} />
      <AddPartitions topic={topic} count={partitions.length} />
      <DeleteTopic topic={topic} />
    </>
  );
  return (
    <Page
      title={topic}
      parent={parent}
      status={<HealthPill health={summary.health} />}
      actions={!summary.isInternal && actions}
    >
      <dl class="tiles">
        <Tile
          name="Offsets"
          value={formatKnown(summary.offsets, formatCount)}
          note="with transaction markers"
        />
        <Tile name="Size on disk" value={formatKnown(summary.sizeBytes, formatBytes)} />
        {summary.remoteBytes !== undefined && (
          <Tile name="Size in bucket" value={formatBytes(summary.remoteBytes)} />
        )}
        <Tile name="Partitions" value={formatCount(summary.partitions)} />
        <Tile name="Replicas" value={summary.replicas} />
        <Tile name="Written" value={formatKnown(summary.bytesIn, formatByteRate)} />
        <Tile name="Read" value={formatKnown(summary.bytesOut, formatByteRate)} />
      </dl>
      <nav class="tabs" aria-label="Topic">
        {Object.entries(tabs).map(([name, label]) => (
          <a
            key={name}
            href={href('topics', topic, name)}
            aria-current={name === tab ? 'page' : undefined}
          >
            {label}
          </a>
        ))}
      </nav>
      {tab === 'records' && <RecordBrowser key={produced} topic={topic} partition={partition} />}
      {tab === 'partitions' && <PartitionTable partitions={partitions} />}
      {tab === 'consumers' && <TopicGroups topic={topic} />}
      {tab === 'consumers' && <TopicQueues topic={topic} />}
      {tab === 'settings' && <Settings topic={topic} />}
    </Page>
  );
}

function Settings({ topic }: Props) {
  const settings = useResource<SettingView[]>(`/api/topic-settings?topic=${topic}`, 15_000);
  const matches = currentFilter();
  const editor = ({ name, value, description }: SettingView) => {
    const submit = async (values: FormValues) => {
      await post('/api/actions/alter-topic', { ...values, topic, name });
      settings.reload();
      return `Changed ${name}.`;
    };
    return (
      <Action label="Edit" title={`Edit ${name}`} confirm="Save" submit={submit}>
        <p>{description}</p>
        <Field label="Value" hint="Leave it empty to restore the default.">
          <input name="value" defaultValue={value} />
        </Field>
      </Action>
    );
  };
  return (
    <Panel title="Settings" actions={<Filter label="Filter settings" />}>
      <Loaded resource={settings}>
        {(rows) => (
          <DataTable
            columns={[...settingColumns, { title: 'Action', cell: editor }]}
            rows={rows.filter(({ name }) => matches(name))}
            rowKey={({ name }) => name}
            empty="No settings match."
          />
        )}
      </Loaded>
    </Panel>
  );
}

function ProduceRecord({ topic, onProduced }: Props & { readonly onProduced: () => void }) {
  const submit = async (values: FormValues) => {
    const { partition, offset } = await post<WrittenView>('/api/actions/produce', {
      ...values,
      topic,
    });
    onProduced();
    return `Written to ${topic}/${partition} at offset ${offset}.`;
  };
  return (
    <Action label="Produce record" confirm="Produce" kind="primary" submit={submit}>
      <Field label="Key">
        <input name="key" placeholder="None" />
      </Field>
      <Field label="Value">
        <textarea name="value" rows={6} />
      </Field>
      <label class="check">
        <input type="checkbox" name="tombstone" /> Send a null value (tombstone)
      </label>
      <Field label="Headers" hint="One name=value per line.">
        <textarea name="headers" rows={2} />
      </Field>
      <Field label="Partition">
        <input name="partition" type="number" min={0} placeholder="Automatic" />
      </Field>
    </Action>
  );
}

function AddPartitions({ topic, count }: Props & { readonly count: number }) {
  const submit = async (values: FormValues) => {
    await post('/api/actions/add-partitions', { ...values, topic });
    return `Topic ${topic} now has ${values['partitions']} partitions.`;
  };
  return (
    <Action label="Add partitions" confirm="Add" submit={submit}>
      <p>
        Existing records stay where they are, so a key's new records may go to another partition.
        Partitions cannot be removed.
      </p>
      <Field label="New total">
        <input
          name="partitions"
          type="number"
          min={count + 1}
          defaultValue={String(count + 1)}
          required
        />
      </Field>
    </Action>
  );
}

function DeleteTopic({ topic }: Props) {
  const submit = async ({ confirmation }: FormValues) => {
    if (confirmation !== topic) throw new Error(`Type "${topic}" to confirm.`);
    await post('/api/actions/delete-topic', { topic });
    location.hash = href('topics');
    return `Deleted topic ${topic}.`;
  };
  return (
    <Action label="Delete topic" confirm="Delete" kind="danger" submit={submit}>
      <p>
        This permanently deletes <b>{topic}</b> and all of its records.
      </p>
      <Field label="Type the topic name to confirm">
        <input name="confirmation" required autocomplete="off" />
      </Field>
    </Action>
  );
}
