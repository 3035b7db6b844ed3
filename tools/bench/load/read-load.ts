/** Reads the records of a load, tallies them, and measures their end-to-end latency. */
import { loadCompression } from '../../../proto/records/compression/codecs.ts';
import type { CompressionName } from '../../../proto/records/compression-id.ts';
import { sharedNow } from '../../lib/open-loop.ts';
import { type Effort, measureEffort } from './effort.ts';
import { LatencyHistogram } from './latency-histogram.ts';
import type { LoadClient, ReadSource } from './load-client.ts';
import { dueTimeOf, fingerprintOf, hasTag, type Tally } from './records.ts';

export interface ReadLoad extends ReadSource {
  /** Records with another tag are ignored. */
  readonly tag: number;
  readonly compression?: CompressionName;
  /** The read ends once it has this many records. */
  readonly count: number;
  /** It also ends if none has arrived for this long. */
  readonly idleMs: number;
  /** Set if the records are still being written. The read then waits out any stall until they are. */
  readonly isFollowing?: boolean;
}

export interface ReadResult extends Effort {
  readonly tally: Tally;
  /** From the first record to the last. */
  readonly seconds: number;
  /** For `LatencyHistogram.merge`: the time since each timed record was due. */
  readonly latencies: Float64Array;
}

const idleCheckMs = 100;

export async function readLoad(
  client: LoadClient,
  load: ReadLoad,
  isFollowing = () => false,
): Promise<ReadResult> {
  await loadCompression(load.compression ?? 'none');
  const done = new AbortController();
  const latencies = new LatencyHistogram();
  let [records, sum, firstMs, lastMs] = [0, 0, 0, 0];
  let effortSoFar = measureEffort();
  let effort: Effort | undefined;
  const finish = (): void => {
    effort = effortSoFar();
    lastMs = sharedNow();
    done.abort();
  };
  const onValue = (value: Buffer | null): void => {
    if (!hasTag(value, load.tag)) return;
    if (records === 0) [firstMs, effortSoFar] = [sharedNow(), measureEffort()];
    sum += fingerprintOf(value);
    const dueMs = dueTimeOf(value);
    if (dueMs !== 0) latencies.record(sharedNow() - dueMs);
    if (++records === load.count) finish();
  };
  // Checks are counted rather than timed, so that a stall of this process is not taken for idleness.
  let [seen, idleChecks] = [0, 0];
  const idleTimer = setInterval(() => {
    idleChecks = records === seen && !isFollowing() ? idleChecks + 1 : 0;
    seen = records;
    if (idleChecks * idleCheckMs >= load.idleMs && !done.signal.aborted) finish();
  }, idleCheckMs);
  try {
    if (load.count > 0) await client.read(load, onValue, done.signal);
    if (!done.signal.aborted && records > 0) finish();
  } finally {
    clearInterval(idleTimer);
    done.abort();
  }
  return {
    ...(effort ?? effortSoFar()),
    tally: { records, sum },
    seconds: (lastMs - firstMs) / 1_000,
    latencies: latencies.counts,
  };
}
