/**
 * Kafka topic settings that do not change how Highwater works. Tools that copy or declare a whole
 * configuration send them anyway. Each accepts only values that ask for nothing new, so that a
 * request for different behaviour is refused instead of ignored.
 */
import { limits } from './limits.ts';
import { maxInt64, type SettingTable } from './setting.ts';

function fixed<Value extends string>(value: Value, description: string) {
  return { type: { kind: 'fixed', value }, default: value, description } as const;
}

function flushInterval(min: number) {
  return {
    type: { kind: 'integer', min, max: Number.MAX_SAFE_INTEGER },
    default: maxInt64,
    description: 'Any interval is met by flush=ack, which flushes every write. Needs flush=ack.',
  } as const;
}

const neverRecompressed = 'Brokers never recompress batches. Set the compression in the producer.';
const automaticIndexes = 'Indexes are sized automatically.';

export const kafkaDefinitions = {
  'compression.type': fixed('producer', neverRecompressed),
  'compression.gzip.level': fixed('-1', neverRecompressed),
  'compression.lz4.level': fixed('9', neverRecompressed),
  'compression.zstd.level': fixed('3', neverRecompressed),
  'file.delete.delay.ms': fixed('60000', 'Expired segments are deleted without a delay.'),
  'flush.messages': flushInterval(1),
  'flush.ms': flushInterval(0),
  'index.interval.bytes': fixed('4096', automaticIndexes),
  'segment.index.bytes': fixed('10485760', automaticIndexes),
  'message.timestamp.after.max.ms': fixed(
    `${limits.maxTimestampAheadMs}`,
    'Timestamps may be at most this far ahead of the broker.',
  ),
  'message.timestamp.before.max.ms': fixed(maxInt64, 'Timestamps may be of any age.'),
  preallocate: fixed('false', 'Segments grow as they are written.'),
  'segment.jitter.ms': fixed('0', 'Segments roll without jitter.'),
  'unclean.leader.election.enable': fixed(
    'false',
    'Use unclean.recovery=longest to allow elections that may lose data.',
  ),
} as const satisfies SettingTable;
