/** Lists, cancels and retries single jobs for an operator, on the leader of their partition. */

import type {
  ChangeShareJobRequest,
  ListShareJobsRequest,
} from '../../proto/generated/highwater/queue/v1/records.ts';
import type { ListJobsResponse } from '../../proto/generated/highwater/v1/queue.ts';
import { jobPageLimits, listedContent } from '../../proto/model/coordination/delivery.ts';
import { type ErrorCode, HighwaterError } from '../../proto/model/errors.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import type { ChangeOutcome, ListedRecord, ListedState } from './core/share-partition.ts';
import type { ShareLeader } from './share-leader.ts';

type Outcome = ChangeOutcome | 'unwritten' | 'unscanned';

const refusals: Readonly<Record<Exclude<Outcome, 'done'>, readonly [ErrorCode, string]>> = {
  finished: [
    'RECORD_FINISHED',
    'is already finished, cancelled or dead; for a dead job, use its ID in the list of dead jobs',
  ],
  running: ['INVALID_REQUEST', 'is running; wait for it to end, or cancel it'],
  staged: ['CONCURRENT_TRANSACTIONS', 'was acknowledged by a transaction that has not ended yet'],
  unwritten: ['OFFSET_OUT_OF_RANGE', 'does not exist, or is behind an open transaction'],
  unscanned: [
    'INVALID_REQUEST',
    'is behind more unfinished jobs than the broker can track; try again when some have finished',
  ],
};

/** How much of the log one page examines beyond the jobs that the leader tracks. */
const maxUnscanned = { reads: 16, records: 32_768 };

export async function listJobs(
  leader: ShareLeader,
  { waiting, delayed, offset: from, limit }: ListShareJobsRequest,
): Promise<ListJobsResponse> {
  // A deposed leader would list jobs that its successor has finished.
  await leader.commit();
  const state = delayed ? 'delayed' : waiting ? 'waiting' : 'running';
  const { records, stoppedAt } = await findJobs(leader, state, from, limit + 1);
  const offsets = records.slice(0, limit).map((record) => record.offset);
  // A worker can still hold a record that retention has deleted.
  const readable = offsets.filter((at) => at >= leader.readable.start);
  const { selected, found, missing, unavailable } = await leader.source.select(
    readable,
    jobPageLimits.maxBytes,
  );
  const contents = new Map(
    selected.flatMap(({ batch, indexes }) =>
      indexes.map((index) => {
        const cursor = batch.cursorAt(index);
        const content = listedContent(cursor.key(), cursor.value());
        return [batch.offsetAt(index), { ...content, timestamp: cursor.timestamp }] as const;
      }),
    ),
  );
  const count =
    offsets.length - readable.length + found.length + missing.length + unavailable.length;
  return {
    jobs: records
      .slice(0, count)
      .map((record) => ({ ...record, ...(contents.get(record.offset) ?? { isTruncated: true }) })),
    nextOffset: records[count]?.offset ?? stoppedAt,
  };
}

/**
 * Finds up to `count` jobs, unless it stops early. The leader tracks only the head of a backlog. The rest
 * is read from the log and forgotten, so that paging through millions of jobs takes no memory.
 */
async function findJobs(
  leader: ShareLeader,
  state: ListedState,
  from: Offset,
  count: number,
): Promise<{ records: ListedRecord[]; stoppedAt?: Offset }> {
  const [records, scanOffset] = leader.update(
    (share) => [share.list(state, from, count), share.scanOffset] as const,
  );
  const { queue, readable } = leader;
  if (state === 'running' || (state === 'delayed' && !queue.settings.delays)) return { records };
  let at = offset(Math.max(from, scanOffset, readable.start));
  for (let reads = 0, examined = 0; records.length < count && at < readable.end; reads++) {
    if (reads === maxUnscanned.reads || examined >= maxUnscanned.records)
      return { records, stoppedAt: at };
    const scan = await leader.source.scan(at, queue);
    const found = leader.update((share) => share.listUnscanned(state, scan.records));
    records.push(...found.slice(0, count - records.length));
    examined += scan.records.length;
    at = scan.end;
  }
  return { records };
}

/** Resolves once the change is replicated, or to the reason why it was refused. */
export async function changeJob(
  leader: ShareLeader,
  request: ChangeShareJobRequest,
): Promise<HighwaterError | undefined> {
  const outcome = await applyChange(leader, request);
  // A refusal reveals the state too, so it waits like a change.
  await leader.commit();
  if (outcome === 'done') return undefined;
  const [code, reason] = refusals[outcome];
  const { ref, queue } = leader;
  return new HighwaterError(
    code,
    `job ${ref.topic}/${ref.partition}@${request.offset} of queue "${queue.name}" ${reason}`,
  );
}

async function applyChange(
  leader: ShareLeader,
  { offset, cancel }: ChangeShareJobRequest,
): Promise<Outcome> {
  if (offset >= leader.readable.end) return 'unwritten';
  if (!(await leader.scanThrough(offset))) return 'unscanned';
  return leader.update((share) => (cancel ? share.remove(offset) : share.promote(offset)));
}
