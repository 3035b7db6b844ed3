/** One partition on both clusters, under their current leaders: its bounds, and whether the two agree. */

import { HighwaterError } from '../../proto/model/errors.ts';
import { readTopicSettings } from '../../proto/model/settings/topic-settings.ts';
import { openBatch } from '../../proto/records/open-batch.ts';
import { selectCommitted } from './core/committed-batches.ts';
import { type ComparedRecord, Comparison, describeDifference } from './core/comparison.ts';
import { judgeBounds, type PartitionState, type Stop, truncated } from './core/progress.ts';
import type { MirroredTopic } from './core/topics.ts';
import type { KafkaLogs, Place } from './kafka-logs.ts';

export interface PairContext {
  readonly sourceLogs: KafkaLogs;
  readonly localLogs: KafkaLogs;
  readonly signal: AbortSignal;
  readonly nowMs: number;
}

export interface Verification {
  readonly matched: number;
  readonly problems: readonly string[];
}

interface Range {
  readonly from: number;
  readonly to: number;
  readonly maxBytes: number;
}

/** How far back from the mirror's end to look for a record that both sides have. */
const tailDepths = [1, 32, 1_024, 32_768];
const tailReadBytes = 64 * 1024;
export const partitionReadBytes = 1024 * 1024;
const maxListedProblems = 5;

export class PartitionPair {
  readonly source: Place;
  /** As of `open`. Its `stop` covers only the bounds. */
  readonly state: PartitionState;
  readonly #local: Place;
  readonly #topic: MirroredTopic;
  readonly #context: PairContext;

  private constructor(
    context: PairContext,
    topic: MirroredTopic,
    [source, local]: readonly [Place, Place],
    state: PartitionState,
  ) {
    this.source = source;
    this.state = state;
    this.#local = local;
    this.#topic = topic;
    this.#context = context;
  }

  static async open(
    context: PairContext,
    topic: MirroredTopic,
    partition: number,
  ): Promise<PartitionPair> {
    const { sourceLogs, localLogs, signal } = context;
    const key = { topic: topic.name, partition };
    const places = await Promise.all([
      sourceLogs.locate(key, signal),
      localLogs.locate(key, signal),
    ]);
    if (places[0].topicId !== topic.source.topicId)
      throw new HighwaterError(
        'UNKNOWN_TOPIC',
        `the source of topic "${topic.name}" was recreated`,
      );
    // The mirror comes first, or a copy in between would look like a truncation.
    const mirror = await localLogs.bounds(places[1], signal);
    const source = await sourceLogs.bounds(places[0], signal);
    return new PartitionPair(context, topic, places, {
      ...key,
      source,
      mirror,
      stop: judgeBounds(source, mirror),
    });
  }

  /**
   * Finds out whether the source still has the history that was copied, by comparing the last records
   * (rule mirror-keeps-offsets). Their leader epochs would say so too, but the mirror has its own.
   */
  async findStop(): Promise<Stop | undefined> {
    const { source, mirror, stop } = this.state;
    const start = Math.max(source.start, mirror.start);
    if (stop !== undefined || mirror.end <= start) return stop;
    for (const depth of tailDepths) {
      const from = Math.max(start, mirror.end - depth);
      const comparison = await this.#compare(
        { from, to: mirror.end, maxBytes: tailReadBytes },
        () => undefined,
      );
      // Compaction may have replaced a record on the source with one that is not copied yet.
      const difference = comparison.differences.find(
        ({ kind }) => kind !== 'extra' || comparison.isDecided,
      );
      if (difference !== undefined) return truncated(describeDifference(difference));
      if (comparison.matched > 0 || from === start) break;
    }
    return undefined;
  }

  /** Finds out whether the next batch of the source cannot be copied. */
  async findObstacle(): Promise<Stop | undefined> {
    const { source, mirror } = this.state;
    const offset = Math.max(mirror.end, source.start);
    if (offset >= source.stableEnd) return undefined;
    const { sourceLogs, signal } = this.#context;
    const fetched = await sourceLogs.read(
      { ...this.source, offset, maxBytes: tailReadBytes },
      signal,
    );
    const { next, obstacle } = selectCommitted(fetched, offset, true);
    return obstacle && stopAtBatch(next, obstacle.reason);
  }

  /** Compares every record that has been copied, and that the source still has. */
  async verify(): Promise<Verification> {
    const { source, mirror } = this.state;
    const problems: string[] = [];
    if (mirror.start > source.start)
      problems.push(`only the source has offsets ${source.start} to ${mirror.start - 1}`);
    const range = {
      from: Math.max(source.start, mirror.start),
      to: Math.min(source.end, mirror.end),
      maxBytes: partitionReadBytes,
    };
    const comparison = await this.#compare(range, (problem) => problems.push(problem));
    if (comparison.hasUnexplained && !comparison.isDecided) {
      const { sourceLogs, signal } = this.#context;
      const { stableEnd } = await sourceLogs.bounds(this.source, signal);
      const rest = new RecordStream(
        sourceLogs,
        this.source,
        { ...range, from: range.to, to: stableEnd },
        signal,
        () => undefined,
      );
      while (comparison.hasUnexplained && (await rest.load()) !== undefined)
        for (let record = rest.take(); record !== undefined; record = rest.take())
          comparison.supersede(record);
    }
    const differences = comparison.differences.slice(0, maxListedProblems).map(describeDifference);
    return {
      matched: comparison.matched,
      problems: [...problems.slice(0, maxListedProblems), ...differences],
    };
  }

  async #compare(range: Range, report: (problem: string) => void): Promise<Comparison> {
    const { sourceLogs, localLogs, signal, nowMs } = this.#context;
    const { compacts, deleteRetentionMs } = readTopicSettings(
      this.#topic.local.config,
      this.#topic.local.defaults,
    );
    const comparison = new Comparison(
      compacts ? { tombstoneCutoffMs: nowMs - deleteRetentionMs } : undefined,
    );
    const source = new RecordStream(sourceLogs, this.source, range, signal, report);
    const mirror = new RecordStream(localLogs, this.#local, range, signal, report);
    while (!comparison.isDecided) {
      if (source.head === undefined || mirror.head === undefined)
        await Promise.all([source.load(), mirror.load()]);
      const offset = Math.min(source.head?.offset ?? Infinity, mirror.head?.offset ?? Infinity);
      if (offset === Infinity) break;
      const at = (stream: RecordStream) =>
        stream.head?.offset === offset ? stream.take() : undefined;
      comparison.add(at(source), at(mirror));
    }
    return comparison;
  }
}

export function stopAtBatch(offset: number, reason: string): Stop {
  return { reason: `the next batch, from offset ${offset}, ${reason}`, skipAt: offset };
}

/** The committed records in a range of offsets, decoded one batch at a time. */
class RecordStream {
  readonly #batches: AsyncIterator<ComparedRecord[], undefined>;
  /** In reverse order. */
  #records: ComparedRecord[] = [];

  constructor(...source: Parameters<typeof readBatches>) {
    this.#batches = readBatches(...source);
  }

  /** The next record, if it is loaded. */
  get head(): ComparedRecord | undefined {
    return this.#records.at(-1);
  }

  take(): ComparedRecord | undefined {
    return this.#records.pop();
  }

  /** Resolves to the next record without taking it, or to undefined at the end. */
  async load(): Promise<ComparedRecord | undefined> {
    while (this.#records.length === 0) {
      const { value } = await this.#batches.next();
      if (value === undefined) break;
      this.#records = value.reverse();
    }
    return this.head;
  }
}

async function* readBatches(
  logs: KafkaLogs,
  place: Place,
  { from, to, maxBytes }: Range,
  signal: AbortSignal,
  report: (problem: string) => void,
): AsyncGenerator<ComparedRecord[], undefined> {
  for (let offset = from; offset < to;) {
    const fetched = await logs.read({ ...place, offset, maxBytes }, signal);
    const { headers, next, obstacle } = selectCommitted(fetched, offset, false);
    if (next === offset && obstacle === undefined)
      throw new HighwaterError(
        'OFFSET_NOT_AVAILABLE',
        `offset ${offset} of ${place.topic}/${place.partition} is not readable yet`,
      );
    for (const header of headers.filter(({ baseOffset }) => baseOffset < to)) {
      const cursor = openBatch(fetched.records, header);
      const records: ComparedRecord[] = [];
      if ('kind' in cursor)
        report(`the batch at offset ${header.baseOffset} is unreadable: ${cursor.reason}`);
      else
        while (cursor.next())
          if (cursor.offset >= offset && cursor.offset < to)
            records.push({
              offset: cursor.offset,
              timestamp: cursor.timestamp,
              key: cursor.key(),
              value: cursor.value(),
              headers: cursor.headers(),
            });
      yield records;
    }
    if (obstacle !== undefined && next < to)
      report(`the batch from offset ${next} ${obstacle.reason}`);
    offset = obstacle?.next ?? next;
  }
}
