/**
 * Kafka topic settings that do not change how Highwater works. Tools that copy or declare a whole
 * configuration send them anyway. Each accepts only values that ask for nothing new, so that a
 * request for different behaviour is refused instead of ignored.
 */
import { limits } from './limits.ts';
import { maxInt64, type SettingDefinition } from './setting.ts';

function fixed(name: string, value: string, description: string): SettingDefinition {
  return { name, type: { kind: 'fixed', value }, default: value, description };
}

function flushInterval(name: string, min: number): SettingDefinition {
  return {
    name,
    type: { kind: 'integer', min, max: Number.MAX_SAFE_INTEGER },
    default: maxInt64,
    description: 'Any interval is met by flush=ack, which flushes every write. Needs flush=ack.',
  };
}

const neverRecompressed = 'Brokers never recompress batches. Set the compression in the producer.';
const automaticIndexes = 'Indexes are sized automatically.';

export const kafkaTopicSettings: readonly SettingDefinition[] = [
  fixed('compression.type', 'producer', neverRecompressed),
  fixed('compression.gzip.level', '-1', neverRecompressed),
  fixed('compression.lz4.level', '9', neverRecompressed),
  fixed('compression.zstd.level', '3', neverRecompressed),
  fixed('file.delete.delay.ms', '60000', 'Expired segments are deleted without a delay.'),
  flushInterval('flush.messages', 1),
  flushInterval('flush.ms', 0),
  fixed('index.interval.bytes', '4096', automaticIndexes),
  fixed('segment.index.bytes', '10485760', automaticIndexes),
  fixed(
    'max.compaction.lag.ms',
    maxInt64,
    'Compaction has no deadline. To run it sooner, lower segment.ms and min.cleanable.dirty.ratio.',
  ),
  fixed(
    'message.timestamp.after.max.ms',
    String(limits.maxTimestampAheadMs),
    'Timestamps may be at most this far ahead of the broker.',
  ),
  fixed('message.timestamp.before.max.ms', maxInt64, 'Timestamps may be of any age.'),
  fixed('preallocate', 'false', 'Segments grow as they are written.'),
  fixed('segment.jitter.ms', '0', 'Segments roll without jitter.'),
  fixed(
    'unclean.leader.election.enable',
    'false',
    'Use unclean.recovery=longest to allow elections that may lose data.',
  ),
];

/** Describes a Kafka setting whose promise is broken by another setting of the same topic. */
export function findSettingConflict(config: ReadonlyMap<string, string>): string | undefined {
  const interval = ['flush.messages', 'flush.ms'].find(
    (name) => (config.get(name) ?? maxInt64) !== maxInt64,
  );
  if (interval !== undefined && config.get('flush') === 'os')
    return `${interval} needs flush=ack, but the topic has flush=os`;
  if (config.has('unclean.leader.election.enable') && config.get('unclean.recovery') === 'longest')
    return 'unclean.leader.election.enable=false contradicts unclean.recovery=longest; reset one of them';
  return undefined;
}
