/**
 * Runs minutes of full load while retention deletes and a consumer follows. Then measures write
 * latency at half that load, without and with a second consumer reading a backlog from the disk.
 */
import { execFile } from 'node:child_process';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { connect } from '../../client/index.ts';
import type { Tally } from '../../tools/bench/load/records.ts';
import type { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import { type Bench, type BenchContext, checkTally, startHighwater } from '../bench.ts';
import {
  type DriverResult,
  type DriverTopic,
  drive,
  driverNote,
  driverValueBytes,
} from '../peers/driver.ts';
import { driverProgram, requireInstalled } from '../peers/locations.ts';
import { Timeline } from './timeline.ts';

const partitions = 6;
const retentionBytes = 512e6;
const segmentBytes = 128e6;
const backlogRecords = 1_000_000;

const conditions = {
  client: driverNote,
  topic: '6 partitions, 3 replicas, flush=os, 1,024 random bytes per record',
  retention: '512 MB per partition in segments of 128 MB, checked every second',
  phases:
    '30 s of warm-up, 10 minutes at full load (2 with --quick), then twice 60 s (20 s) at half load',
  latency: 'open loop at half load; at full load it includes queueing behind 32 MiB',
  backlog:
    'a second topic of 1 GB, read repeatedly and evicted from the page cache before each pass',
  checked: 'the record count and fingerprints of both consumers must match the producer’s',
};

export const sustainedBench: Bench = {
  purpose: 'Throughput, latency, memory and disk space over minutes. Run "npm run peers" first.',
  async measure(context) {
    requireInstalled(driverProgram);
    await using local = await startHighwater(context, {
      settings: { 'retention-check-ms': '1000' },
    });
    const backlog = await writeBacklog(local.processes, Math.ceil(backlogRecords * context.scale));
    await new SustainedRun(context, local.processes).measure(backlog);
    return conditions;
  },
};

class SustainedRun {
  readonly #context: BenchContext;
  readonly #topic: DriverTopic;
  readonly #timeline: Timeline;
  readonly #written = { records: 0, sum: 0 };

  constructor(context: BenchContext, { brokers, nodes }: ProcessCluster) {
    this.#context = context;
    this.#topic = { protocol: 'kafka', brokers, partitions, topic: 'sustained' };
    this.#timeline = new Timeline(context, nodes);
  }

  async measure(backlog: Backlog): Promise<void> {
    const {
      scale,
      run: { invalid },
    } = this.#context;
    const timeline = this.#timeline;
    const config = `flush=os,retention.bytes=${Math.ceil(retentionBytes * scale)},segment.bytes=${Math.ceil(segmentBytes * scale)}`;
    await drive('create', this.#topic, { config });
    const finished = new AbortController();
    const following = drive('consume', this.#topic, {
      followUntil: finished.signal,
      onSample: (sample) => timeline.onConsumerSample(sample),
    })
      .then((read) => checkTally(this.#written, read))
      .catch((error: unknown) => invalid(`the following consumer failed: ${String(error)}`));
    try {
      await this.#produce('warm-up', 30);
      await this.#measureCatchUp(backlog, (await this.#measureFullLoad()) / 2);
    } catch (error) {
      invalid(String(error));
    }
    finished.abort();
    await following;
    await timeline.finish();
  }

  /** Returns the average records per second. */
  async #measureFullLoad(): Promise<number> {
    const { total, samples } = await this.#produce('full load', this.#context.isQuick ? 120 : 600);
    const minute = Math.ceil(60 * this.#context.scale);
    const [first, last] = [
      throughput(samples.slice(0, minute)),
      throughput(samples.slice(-minute)),
    ];
    this.#context.run.record('full_load', {
      MB_per_s: total.megabytesPerSecond,
      max_gap_ms: total.maxGapMs,
      first_minute_MB_per_s: first,
      last_minute_MB_per_s: last,
    });
    return total.records / total.seconds;
  }

  async #measureCatchUp(backlog: Backlog, rate: number): Promise<void> {
    const { isQuick, run } = this.#context;
    const seconds = isQuick ? 20 : 60;
    const alone = await this.#produce('half load', seconds, rate);
    const diskReadBefore = this.#timeline.diskRead;
    const finished = new AbortController();
    const [shared, passes] = await Promise.all([
      this.#produce('half load with catch-up', seconds, rate).finally(() => finished.abort()),
      readRepeatedly(backlog, finished.signal),
    ]);
    const fromDisk = (this.#timeline.diskRead - diskReadBefore) / megabytes(passes);
    if (fromDisk < 0.5)
      run.invalid(`only ${Math.round(100 * fromDisk)}% of the backlog came from the disk`);
    run.record('half_load', { p99_ms: alone.total.p99Ms });
    run.record('catch_up', { p99_ms: shared.total.p99Ms, read_MB_per_s: throughput(passes) });
  }

  /** Runs one phase. A `rate` of 0 is unlimited. */
  async #produce(
    phase: string,
    seconds: number,
    rate = 0,
  ): Promise<{ total: DriverResult; samples: DriverResult[] }> {
    this.#context.note(`Writing: ${phase}`);
    const samples: DriverResult[] = [];
    const total = await drive('produce', this.#topic, {
      seconds: seconds * this.#context.scale,
      rate,
      onSample: (sample) => {
        samples.push(sample);
        this.#timeline.onProducerSample(sample);
      },
    });
    this.#written.records += total.records;
    this.#written.sum += total.sum;
    return { total, samples };
  }
}

function megabytes(results: readonly DriverResult[]): number {
  return results.reduce((sum, { records }) => sum + (records * driverValueBytes) / 1e6, 0);
}

function throughput(results: readonly DriverResult[]): number {
  return megabytes(results) / results.reduce((sum, { seconds }) => sum + seconds, 0);
}

interface Backlog {
  readonly topic: DriverTopic;
  readonly written: Tally;
  readonly segmentFiles: readonly string[];
}

/** The backlog is flushed, because only clean pages can be evicted. */
async function writeBacklog(cluster: ProcessCluster, records: number): Promise<Backlog> {
  const { brokers } = cluster;
  const topic = { protocol: 'kafka', brokers, partitions, topic: 'backlog' } as const;
  await using client = await connect({ brokers });
  await drive('create', topic, { config: 'flush=ack' });
  const { topicId } = await client.admin.describeTopic(topic.topic);
  const written = await drive('produce', topic, { records });
  const segmentFiles: string[] = [];
  for (const folder of cluster.nodes.map(({ data }) => join(data, 'logs')))
    for (const name of await readdir(folder, { recursive: true }))
      if (name.startsWith(topicId) && name.endsWith('.log')) segmentFiles.push(join(folder, name));
  return { topic, written, segmentFiles };
}

async function readRepeatedly(backlog: Backlog, until: AbortSignal): Promise<DriverResult[]> {
  const passes: DriverResult[] = [];
  while (!until.aborted) {
    // Node has no posix_fadvise. This use of GNU dd evicts a file, and needs no privileges.
    for (const file of backlog.segmentFiles)
      await promisify(execFile)('dd', [`if=${file}`, 'iflag=nocache', 'count=0']);
    const read = await drive('consume', backlog.topic);
    checkTally(backlog.written, read);
    passes.push(read);
  }
  return passes;
}
