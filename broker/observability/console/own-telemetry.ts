/** What this node tells of itself: its figures, and how far each of its replicas has come. */
import type {
  ReadTelemetryResponse,
  TopicTelemetry,
} from '../../../proto/generated/highwater/peer/v1/telemetry.ts';
import type { TopicId } from '../../../proto/model/ids.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import type { Partition } from '../../replication/partition.ts';
import type { TrafficStats } from '../metrics/traffic.ts';

export interface TelemetrySource {
  /** Where the dashboard of this node is found; empty if it serves none. */
  http(): string;
  isReady(): boolean;
  residentBytes(): number;
  loopDelayUs(): number;
  replicas(): Iterable<Partition>;
  readonly traffic: TrafficStats;
}

/** Replicas told in one answer; the others are left out. */
const replicasMax = 20_000;

/** Read in one turn, so that the figures of a replica agree. */
export function ownTelemetry(source: TelemetrySource): ReadTelemetryResponse {
  const { producedBytes, producedRecords, fetchedBytes, produceMs } = source.traffic;
  return {
    http: source.http(),
    ready: source.isReady(),
    residentBytes: source.residentBytes(),
    loopDelayUs: source.loopDelayUs(),
    traffic: { producedBytes, producedRecords, fetchedBytes, produceMs: [...produceMs.counts] },
    topics: topicsOf(source.replicas()),
  };
}

interface Columns extends TopicTelemetry {
  readonly partitions: number[];
  readonly leading: number[];
  readonly logStarts: Offset[];
  readonly logEnds: Offset[];
  readonly storedEnds: Offset[];
  readonly watermarks: Offset[];
}

function topicsOf(replicas: Iterable<Partition>): TopicTelemetry[] {
  const topics = new Map<TopicId, Columns>();
  let told = 0;
  for (const replica of replicas) {
    const { topicId, partition } = replica;
    if (told++ >= replicasMax) break;
    let topic = topics.get(topicId);
    if (topic === undefined) {
      topic = emptyColumns(topicId);
      topics.set(topicId, topic);
    }
    const epoch = replica.leadership?.epoch;
    topic.partitions.push(partition);
    topic.leading.push(epoch === undefined ? 0 : epoch + 1);
    topic.logStarts.push(replica.logStartOffset);
    topic.logEnds.push(replica.logEndOffset);
    topic.storedEnds.push(replica.storedOffset);
    topic.watermarks.push(replica.highWatermark);
  }
  return [...topics.values()];
}

function emptyColumns(topicId: TopicId): Columns {
  return {
    topicId,
    partitions: [],
    leading: [],
    logStarts: [],
    logEnds: [],
    storedEnds: [],
    watermarks: [],
  };
}
