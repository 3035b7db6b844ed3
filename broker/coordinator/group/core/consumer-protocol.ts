/**
 * The subscriptions and assignments that Kafka's consumers embed in the classic protocol. A newer
 * version only adds fields at the end. Clients may send any bytes, so a decoder returns undefined
 * instead of failing. It does the same for longer names and lists than any consumer needs.
 */
import { limits } from '../../../../proto/model/limits/limits.ts';

/** Enough to subscribe to, and own, a full cluster of topics with one partition each. */
const maxElements = 3 * limits.maxClusterPartitions;

/** The protocol type of groups that use these formats, including Kafka Streams. */
export const consumerProtocolType = 'consumer';

export interface NamedPartitions {
  readonly topic: string;
  readonly partitions: readonly number[];
}

export function decodeSubscription(bytes: Buffer): string[] | undefined {
  return decodeList(bytes, (cursor) => cursor.string());
}

export function decodeAssignment(bytes: Buffer): NamedPartitions[] | undefined {
  return decodeList(bytes, readPartitions);
}

/** The partitions that a subscription reports as owned. Version 0 has none. */
export function decodeOwned(subscription: Buffer): NamedPartitions[] | undefined {
  const cursor = new Cursor(subscription);
  cursor.list(() => cursor.string());
  cursor.skipUserData();
  if (cursor.isValid && subscription.readInt16BE() === 0) return [];
  const owned = cursor.list(() => readPartitions(cursor));
  return cursor.isValid ? owned : undefined;
}

/** Whether an assignment carries user data, which only its assignor understands. */
export function hasAssignorData(assignment: Buffer): boolean {
  const cursor = new Cursor(assignment);
  cursor.list(() => readPartitions(cursor));
  return cursor.skipUserData() > 0;
}

function readPartitions(cursor: Cursor): NamedPartitions {
  return { topic: cursor.string(), partitions: cursor.list(() => cursor.integer(4)) };
}

export function encodeSubscription(topics: readonly string[]): Buffer {
  return encodeList(topics.map(encodeString));
}

export function encodeAssignment(topics: readonly NamedPartitions[]): Buffer {
  return encodeList(
    topics.map(({ topic, partitions }) =>
      Buffer.concat([
        encodeString(topic),
        ...[partitions.length, ...partitions].map((value) => encodeInteger(value, 4)),
      ]),
    ),
  );
}

function decodeList<Item>(bytes: Buffer, readItem: (cursor: Cursor) => Item): Item[] | undefined {
  const cursor = new Cursor(bytes);
  const items = cursor.list(() => readItem(cursor));
  return cursor.isValid ? items : undefined;
}

/** Version 0, followed by empty user data. */
function encodeList(items: readonly Buffer[]): Buffer {
  return Buffer.concat([
    encodeInteger(0, 2),
    encodeInteger(items.length, 4),
    ...items,
    encodeInteger(0, 4),
  ]);
}

function encodeString(text: string): Buffer {
  return Buffer.concat([encodeInteger(Buffer.byteLength(text), 2), Buffer.from(text)]);
}

function encodeInteger(value: number, size: 2 | 4): Buffer {
  const bytes = Buffer.alloc(size);
  bytes.writeUIntBE(value, 0, size);
  return bytes;
}

/** Lengths are read as unsigned, so a negative one runs past the end like any other bad length. */
class Cursor {
  readonly #bytes: Buffer;
  /** Starts after the version. */
  #at = 2;
  #elementCount = 0;
  #hasLongName = false;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get isValid(): boolean {
    return (
      this.#at <= this.#bytes.length && this.#elementCount <= maxElements && !this.#hasLongName
    );
  }

  integer(size: 2 | 4): number {
    this.#at += size;
    return this.isValid ? this.#bytes.readUIntBE(this.#at - size, size) : 0;
  }

  string(): string {
    const length = this.integer(2);
    this.#hasLongName ||= length > limits.maxRequestNameLength;
    this.#at += length;
    return this.#bytes.toString('utf8', this.#at - length, this.#at);
  }

  /** Returns the length of the data. Null has a negative one, and counts as empty. */
  skipUserData(): number {
    const length = Math.max(0, this.integer(4) | 0);
    this.#at += length;
    return length;
  }

  list<Item>(readItem: () => Item): Item[] {
    const items: Item[] = [];
    const count = this.integer(4);
    this.#elementCount += count;
    while (items.length < count && this.isValid) items.push(readItem());
    return items;
  }
}
