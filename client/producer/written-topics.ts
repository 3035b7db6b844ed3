/** The topics that a producer writes, as far as the metadata knows them. */
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import type { PartitionProducer } from './partition-producer.ts';
import type { ProducerRecord } from './record.ts';
import type { UnknownPlace } from './waiting-line.ts';
import { WrittenTopic, type WrittenTopicOptions } from './written-topic.ts';

export class WrittenTopics {
  readonly #metadata: MetadataWatcher;
  readonly #options: WrittenTopicOptions;
  readonly #topics = new Map<string, WrittenTopic>();

  constructor(metadata: MetadataWatcher, options: WrittenTopicOptions) {
    this.#metadata = metadata;
    this.#options = options;
  }

  /**
   * The topic of a record; undefined if that is not known, or the partition that the record names: it may just
   * have been added, unless the metadata was asked.
   */
  of(record: ProducerRecord, isAsked = false): WrittenTopic | undefined {
    const topic = this.#topics.get(record.topic) ?? this.#learn(record.topic);
    if (topic === undefined || isAsked) return topic;
    return (record.partition ?? 0) < topic.view.partitions.length ? topic : undefined;
  }

  /** What has to be asked for before the record can go anywhere. */
  unknownOf({ topic, partition }: ProducerRecord): UnknownPlace {
    return this.#topics.has(topic) ? { topic, partition } : { topic };
  }

  /** The metadata has changed: topics may have gone, come again under another id, or grown. */
  refresh(): void {
    for (const [name, topic] of this.#topics) {
      const current = this.#metadata.view.topicsByName.get(name);
      if (current?.topicId === topic.view.topicId) topic.refresh(current);
      else this.#topics.delete(name);
    }
  }

  /** A batch of the partition has left. */
  batchLeft({ topic, partition }: PartitionProducer): void {
    this.#topics.get(topic.name)?.batchClosed(partition);
  }

  #learn(name: string): WrittenTopic | undefined {
    const view = this.#metadata.view.topicsByName.get(name);
    if (view === undefined || view.partitions.length === 0) return undefined;
    const topic = new WrittenTopic(this.#options, view);
    this.#topics.set(name, topic);
    return topic;
  }
}
