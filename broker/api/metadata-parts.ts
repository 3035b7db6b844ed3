/**
 * An update in as many messages as it needs. What a cluster may hold is more than one message may: a client
 * that could not read the first update would never connect, not even to delete a topic.
 */
import type { MetadataUpdate, Topic } from '../../proto/generated/highwater/v1/metadata.ts';

/** Topics, settings and partitions of one message: with the longest names it stays below 4 MiB. */
const entriesMax = 10_000;
const entryBytes = 64;

/** Mostly the update itself. Else its topics go ahead of it, and a large one in several pieces. */
export function* partsOf(update: MetadataUpdate): Generator<MetadataUpdate> {
  const ahead = { ...update, isContinued: true, brokers: [], topics: [], deletedTopics: [] };
  let { deletedTopics } = update;
  for (; deletedTopics.length > entriesMax; deletedTopics = deletedTopics.slice(entriesMax))
    yield { ...ahead, deletedTopics: deletedTopics.slice(0, entriesMax) };
  let topics: Topic[] = [];
  let entries = 0;
  for (const piece of update.topics.flatMap(piecesOf)) {
    const more = entriesOf(piece);
    if (topics.length > 0 && entries + more > entriesMax) {
      yield { ...ahead, topics };
      topics = [];
      entries = 0;
    }
    topics.push(piece);
    entries += more;
  }
  yield { ...update, topics, deletedTopics };
}

/** What an update takes while it is not sent, roughly. */
export function bytesOf({ topics, brokers, deletedTopics }: MetadataUpdate): number {
  return topics.reduce(
    (sum, topic) => sum + topic.name.length + entryBytes * entriesOf(topic),
    entryBytes * (1 + brokers.length + deletedTopics.length),
  );
}

function entriesOf({ config, partitions }: Topic): number {
  return 1 + config.size + partitions.length;
}

function piecesOf(topic: Topic): Topic[] {
  const { partitions } = topic;
  if (partitions.length <= entriesMax) return [topic];
  return Array.from({ length: Math.ceil(partitions.length / entriesMax) }, (_, piece) => ({
    ...topic,
    partitions: partitions.slice(piece * entriesMax, (piece + 1) * entriesMax),
  }));
}
