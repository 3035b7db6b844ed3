/** Copies dead records to a queue's dead-letter topic, with the headers that our consumers use. */

import { type QueueImage, topicNamed } from '../../proto/metadata/image.ts';
import {
  deadLetterHeaderPrefix,
  deadLetterKey,
  isCopiedHeader,
  kafkaDeadLetterHeaderPrefix,
} from '../../proto/model/coordination/delivery.ts';
import { type ErrorCode, HighwaterError } from '../../proto/model/errors.ts';
import { type PartitionNumber, partitionNumber } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import type { Offset } from '../../proto/model/offset.ts';
import { totalLength } from '../../proto/model/primitives/buffer-retention.ts';
import type { RecordCursor } from '../../proto/records/record-cursor.ts';
import type { PlainRecord } from '../../proto/records/record-writer.ts';
import type { MetadataSource } from '../cluster/metadata-source.ts';
import type { DyingRecord } from './core/share-partition.ts';
import type { LogAccess } from './queue-logs.ts';
import { maxExaminedHeaders, type RecordSource } from './record-source.ts';

interface DeadLetterWriterOptions {
  readonly metadata: MetadataSource;
  readonly log: LogAccess;
}

interface Origin {
  /** The queue's name. */
  readonly group: string;
  readonly topic: string;
  readonly partition: PartitionNumber;
}

/** The forms of one dead letter, best first. */
type Letter = readonly [PlainRecord, ...PlainRecord[]];

const maxWriteBytes = 256 * 1024;
/** The topic refuses the record itself, so only another form of it can succeed. */
const refusals: readonly ErrorCode[] = [
  'RECORD_TOO_LARGE',
  'MESSAGE_TOO_LARGE',
  'INVALID_RECORD',
  'INVALID_REQUEST',
];

export class DeadLetterWriter {
  readonly #origin: Origin;
  readonly #source: RecordSource;
  readonly #options: DeadLetterWriterOptions;
  #isFailing = false;

  constructor(origin: Origin, source: RecordSource, options: DeadLetterWriterOptions) {
    this.#origin = origin;
    this.#source = source;
    this.#options = options;
  }

  /** Whether the last write failed. */
  get isFailing(): boolean {
    return this.#isFailing;
  }

  /** Writes the first few letters with `acks=all`, and returns the offsets that need none any more. */
  async write(queue: QueueImage, dying: readonly DyingRecord[]): Promise<Offset[]> {
    try {
      const written = await this.#write(queue, dying);
      this.#isFailing = false;
      return written;
    } catch (caught) {
      this.#isFailing = true;
      throw caught;
    }
  }

  async #write(queue: QueueImage, dying: readonly DyingRecord[]): Promise<Offset[]> {
    const { topics, deadLetter: topic, copiesDeadRecords } = queue.settings;
    const deaths = new Map(dying.map((record) => [record.offset, record]));
    if (topic === undefined) return [...deaths.keys()];
    // Workers can receive from any topic, but the copy was authorized only for the listed ones.
    if (topics.length > 0 && !topics.includes(this.#origin.topic))
      throw new HighwaterError(
        'INVALID_CONFIG',
        `records of "${this.#origin.topic}" may not be copied to "${topic}"; add their topic to queue.topics`,
      );
    const { selected, found, missing } = await this.#source.select(
      [...deaths.keys()],
      maxWriteBytes,
    );
    const target = topicNamed(this.#options.metadata.image, topic)?.settings;
    const format = {
      copiesRecord: copiesDeadRecords,
      hasKafkaHeaders: target?.hasKafkaDeadLetterHeaders ?? false,
    };
    const letters = selected.flatMap(({ batch, indexes }) =>
      indexes.map((index) => {
        const death = deaths.get(batch.offsetAt(index));
        invariant(death !== undefined, 'only dying records were selected');
        return buildLetter(batch.cursorAt(index), this.#origin, death, format);
      }),
    );
    const isWritten =
      letters.length > 1 &&
      (await this.#append(
        queue,
        topic,
        letters.map(([best]) => best),
      ));
    if (!isWritten) for (const letter of letters) await this.#appendAnyForm(queue, topic, letter);
    return [...found, ...missing];
  }

  async #appendAnyForm(queue: QueueImage, topic: string, letter: Letter): Promise<void> {
    for (const form of letter) if (await this.#append(queue, topic, [form])) return;
    throw new HighwaterError(
      'INVALID_RECORD',
      `topic "${topic}" refuses even an empty dead letter; raise its max.message.bytes`,
    );
  }

  /** Returns false if the topic refuses these particular records. */
  async #append(
    queue: QueueImage,
    topic: string,
    records: readonly PlainRecord[],
  ): Promise<boolean> {
    const { metadata, log } = this.#options;
    log.authorizeRoute(queue, this.#origin.topic);
    // A decompressed record can be too large even to forward.
    if (records.some((record) => payloadBytes(record) > limits.maxBatchBytes)) return false;
    const partition = partitionNumber(
      this.#origin.partition % (topicNamed(metadata.image, topic)?.partitions.size ?? 1),
    );
    try {
      await log.append({ topic, partition }, records);
      return true;
    } catch (caught) {
      if (refusals.includes(HighwaterError.from(caught).code)) return false;
      throw caught;
    }
  }
}

/**
 * Builds the forms of a letter: the record with its origin, reason and stack; the same without the
 * stack; the record alone, which may almost fill the topic's size limit; and last a mere pointer to it.
 * The original timestamp moves to a header, or retention could delete an old record immediately.
 */
function buildLetter(
  cursor: RecordCursor,
  origin: Origin,
  { attempts, reason, stack }: DyingRecord,
  format: { readonly copiesRecord: boolean; readonly hasKafkaHeaders: boolean },
): Letter {
  const details = {
    ...origin,
    offset: cursor.offset,
    timestamp: cursor.timestamp,
    attempts,
    error: reason,
  };
  const kafkaDetails = {
    ...origin,
    offset: cursor.offset,
    'delivery.count': attempts,
    message: reason,
  };
  const explanation = [
    ...toHeaders(details),
    ...(format.hasKafkaHeaders ? toHeaders(kafkaDetails, kafkaDeadLetterHeaderPrefix) : []),
  ];
  const pointer = {
    key: Buffer.from(deadLetterKey(origin.topic, origin.partition, cursor.offset)),
    value: Buffer.alloc(0),
    headers: [...explanation, ...toHeaders({ omitted: true })],
  };
  const withStack = (forms: Letter): Letter => {
    if (stack === undefined) return forms;
    const add = (form: PlainRecord) => ({
      ...form,
      headers: [...form.headers, ...toHeaders({ stack })],
    });
    return [add(forms[0]), ...forms.slice(1).map(add), ...forms];
  };
  if (!format.copiesRecord)
    return withStack([{ ...pointer, key: undefined, value: undefined }, pointer]);
  const headers = cursor
    .headers(maxExaminedHeaders)
    .filter(isCopiedHeader)
    .map(({ key, value }) => ({ key, value: value ?? undefined }));
  const record = { key: cursor.key() ?? undefined, value: cursor.value() ?? undefined, headers };
  const explained = { ...record, headers: [...headers, ...explanation] };
  if (record.key !== undefined) return [...withStack([explained]), record, pointer];
  // A compacted topic refuses a letter without a key.
  const { key } = pointer;
  return [...withStack([explained, { ...explained, key }]), record, { ...record, key }, pointer];
}

function toHeaders(details: object, prefix = deadLetterHeaderPrefix): PlainRecord['headers'] {
  return Object.entries(details).map(([name, value]) => ({
    key: prefix + name,
    value: Buffer.from(String(value)),
  }));
}

function payloadBytes({ key, value, headers }: PlainRecord): number {
  return totalLength([
    key ?? '',
    value ?? '',
    ...headers.flatMap((header) => [header.key, header.value ?? '']),
  ]);
}
