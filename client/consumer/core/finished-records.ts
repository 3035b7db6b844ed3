/**
 * Encodes the records that were handled beyond a partition's committed offset. They are stored in
 * the commit's metadata, so that the next owner handles only the gaps.
 *
 * The text has one `offset@epoch:bitmap` entry per leader epoch, with the bitmap in base64url. A
 * record is identified by both offset and epoch: after an unclean election, the same offset may
 * hold a different record, which must not be skipped.
 */

/** The leader epoch of each finished record, by offset. */
export type FinishedRecords = ReadonlyMap<number, number>;

/**
 * How many offsets handlers may run ahead of a partition's oldest unfinished record. The bitmap for
 * this many takes 3,334 characters.
 */
export const maxLookAhead = 20_000;
/** The coordinator keeps 4,096 characters of commit metadata, which has other parts too. */
const maxTextLength = 3_980;
const entryPattern = /^(\d{1,15})@(\d{1,15}):([\w-]+)$/;

/** Omits the newest records if they do not fit, which only causes their redelivery. */
export function encodeFinished(records: FinishedRecords): string {
  const entries: { first: number; epoch: number; bitmap: number[] }[] = [];
  for (const [offset, epoch] of [...records].sort(([a], [b]) => a - b)) {
    let entry = entries.at(-1);
    if (entry?.epoch !== epoch || offset - entry.first >= maxLookAhead) {
      entry = { first: offset, epoch, bitmap: [] };
      entries.push(entry);
    }
    const bit = offset - entry.first;
    entry.bitmap[bit >> 3] = (entry.bitmap[bit >> 3] ?? 0) | (1 << (bit & 7));
  }
  const text = entries
    .map(
      ({ first, epoch, bitmap }) =>
        `${first}@${epoch}:${Buffer.from(bitmap).toString('base64url')}`,
    )
    .join(' ');
  return text.length <= maxTextLength ? text : text.slice(0, text.lastIndexOf(' ', maxTextLength));
}

/** Any client can write commit metadata, so malformed text is read as "nothing finished". */
export function decodeFinished(text: string): FinishedRecords {
  const records = new Map<number, number>();
  if (text.length > maxTextLength) return records;
  for (const entry of text.split(' ')) {
    const [, first, epoch, bitmap] = entryPattern.exec(entry) ?? [];
    if (bitmap === undefined) return new Map();
    for (const [index, byte] of Buffer.from(bitmap, 'base64url').entries())
      for (let bit = 0; bit < 8; bit++)
        if ((byte >> bit) & 1) records.set(Number(first) + 8 * index + bit, Number(epoch));
  }
  return records;
}
