/** A record that waits for its handler: what it takes of the memory, and that this is all that it keeps. */
import { copyTogether } from '../../proto/model/buffer-retention.ts';
import type { ReadRecord } from '../reader/read-record.ts';

/** The objects around the bytes of a record. */
const objectBytes = 200;

/** What it keeps in memory, more or less. */
export function bytesOf({ key, value, headers }: ReadRecord): number {
  let bytes = objectBytes + (key?.length ?? 0) + (value?.length ?? 0);
  for (const header of headers) bytes += header.value?.length ?? 0;
  return bytes;
}

/**
 * Gives a record that nobody has seen yet bytes of its own. One of a thousand in a batch would keep the memory
 * of them all for as long as it waits.
 */
export function keepOwnBytes(record: ReadRecord): void {
  replaceViews(record, (view) => Buffer.from(view));
}

/** The same for records that have waited, outside Node's pool: a few bytes may be all that is left of a piece. */
export function keepTogether(records: readonly ReadRecord[]): void {
  const copies = copyTogether(records.flatMap(viewsOf));
  let at = 0;
  for (const record of records) replaceViews(record, () => copies[at++] as Buffer);
}

export function viewsOf({ key, value, headers }: ReadRecord): Buffer[] {
  return [key, value, ...headers.map((header) => header.value)].filter((view) => view !== null);
}

/** In the order of `viewsOf`. */
function replaceViews(record: ReadRecord, copy: (view: Buffer) => Buffer): void {
  const own: Pick<Writable<ReadRecord>, 'key' | 'value' | 'headers'> = record;
  own.key = record.key && copy(record.key);
  own.value = record.value && copy(record.value);
  if (record.headers.length > 0)
    own.headers = record.headers.map(({ key, value }) => ({ key, value: value && copy(value) }));
}

type Writable<Of> = { -readonly [Name in keyof Of]: Of[Name] };
