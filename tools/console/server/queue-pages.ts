/** The web console's queries about queues and schedules. */

import type { Client, JobInfo, JobState, RequestOptions } from '../../../client/index.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import type {
  JobsResponse,
  QueueRow,
  QueuesResponse,
  QueueView,
  SchedulesResponse,
} from '../messages.ts';
import type { RequestFields } from './request-fields.ts';

/** Maximum queues per response, because counting a queue's jobs asks all of its leaders. */
const maxQueues = 24;
/** Two rounds of this concurrency and timeout fit in the time allowed for a request, even at 300 ms. */
const concurrency = 12;
const describeTimeoutMs = 1_500;
const jobsPerPage = 20;
/** How many of the brokers' pages may be used to fill one of the console's. */
const maxPages = 4;
const maxSchedules = 500;

export async function listQueues(
  { admin, context }: Client,
  fields: RequestFields,
  limits: RequestOptions,
): Promise<QueuesResponse> {
  const filter = fields.text('filter').toLowerCase();
  const topic = fields.text('topic');
  const matches = (await admin.listQueues(limits)).filter(
    ({ name, settings }) =>
      name.toLowerCase().includes(filter) && (topic === '' || settings.topics.includes(topic)),
  );
  const rows = new Map<string, QueueRow>(
    matches.slice(0, maxQueues).map(({ name }) => [name, { name }]),
  );
  const timeoutMs = context.calls.withDistance(describeTimeoutMs);
  await forEachConcurrent([...rows.keys()], concurrency, async (name) => {
    // A queue whose coordinator does not respond is listed without counts.
    const queue = await admin.describeQueue(name, { ...limits, timeoutMs }).catch(() => undefined);
    if (queue !== undefined) rows.set(name, toRow(queue));
  });
  return { count: matches.length, queues: [...rows.values()] };
}

export async function listJobs(
  { admin }: Client,
  fields: RequestFields,
  limits: RequestOptions,
): Promise<JobsResponse> {
  // The client validates the state.
  const state = fields.required('state') as JobState;
  const jobs: JobInfo[] = [];
  let next = fields.text('from') || undefined;
  let pages = 0;
  do {
    const query = { state, from: next, limit: jobsPerPage - jobs.length };
    const page = await admin.listJobs(fields.required('name'), query, limits);
    jobs.push(...page.jobs);
    next = page.next;
  } while (next !== undefined && jobs.length < jobsPerPage && ++pages < maxPages);
  return {
    next,
    jobs: jobs.map(({ key, value, offset, ...job }) => ({
      ...job,
      offset: String(offset),
      keyPreview: preview(key, 40),
      valuePreview: preview(value, 160),
    })),
  };
}

export async function listSchedules(
  { schedules }: Client,
  fields: RequestFields,
  limits: RequestOptions,
): Promise<SchedulesResponse> {
  const filter = fields.text('filter').toLowerCase();
  const matches = (await schedules.list(limits)).filter(({ name }) =>
    name.toLowerCase().includes(filter),
  );
  return { count: matches.length, schedules: matches.slice(0, maxSchedules) };
}

function preview(field: Buffer | null, maxBytes: number): string {
  if (field === null) return '';
  return field.toString('utf8', 0, maxBytes) + (field.length > maxBytes ? '…' : '');
}

function toRow({
  settings: { paused },
  name,
  workers,
  ready,
  inFlight,
  delayed,
  dead,
  oldestAgeMs,
}: QueueView): QueueRow {
  return { name, paused, workerCount: workers.length, ready, inFlight, delayed, dead, oldestAgeMs };
}
