/**
 * A log is identified by topic ID and partition number, never by topic name (rule topics-have-uuids). This
 * module converts that identity to and from store keys and folder names.
 */
import { isUuid, partitionNumber, type TopicIdPartition, topicId } from '../../proto/model/ids.ts';
import { writeInt64 } from '../../proto/records/int64.ts';

/** A 16-byte UUID and a 4-byte big-endian partition, so that a topic's logs sort together. */
export const logKeyBytes = 20;

export function encodeLogKey(key: TopicIdPartition): Buffer {
  // Use Node's buffer pool: a dedicated allocation would cost more than the lookup it serves.
  const bytes = Buffer.allocUnsafe(logKeyBytes).fill(0);
  bytes.write(key.topicId.replaceAll('-', ''), 0, 'hex');
  bytes.writeUInt32BE(key.partition, 16);
  return bytes;
}

/** The log key followed by an offset, for snapshots and segment indexes. */
export function encodeLogKeyAt(key: TopicIdPartition, offset: number): Buffer {
  const bytes = Buffer.concat([encodeLogKey(key)], logKeyBytes + 8);
  writeInt64(bytes, offset, logKeyBytes);
  return bytes;
}

/** Decodes the key at the start of `bytes`. */
export function decodeLogKey(bytes: Buffer): TopicIdPartition {
  const hex = bytes.toString('hex', 0, 16);
  const text = [
    hex.slice(0, 8),
    hex.slice(8, 12),
    hex.slice(12, 16),
    hex.slice(16, 20),
    hex.slice(20),
  ].join('-');
  return { topicId: topicId(text), partition: partitionNumber(bytes.readUInt32BE(16)) };
}

/** The name of the log's folder, also used in maps and reports. */
export function logName(key: TopicIdPartition): string {
  return `${key.topicId}-${key.partition}`;
}

/** The inverse of `logName`. Returns undefined for any other name. */
export function parseLogName(name: string): TopicIdPartition | undefined {
  const id = name.slice(0, 36);
  const number = name.slice(37);
  if (!isUuid(id) || name[36] !== '-' || !/^(0|[1-9][0-9]{0,9})$/.test(number)) return undefined;
  if (Number(number) > 0xffff_ffff) return undefined;
  return { topicId: topicId(id), partition: partitionNumber(Number(number)) };
}
