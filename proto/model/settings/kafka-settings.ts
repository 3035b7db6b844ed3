/**
 * Kafka's settings that do not change how Highwater works. They accept Kafka's ranges, and are
 * stored and returned, so that tools that declare a whole configuration see no drift. Where ignoring
 * one would break a promise, `findSettingConflict` refuses it.
 */
import { maxInt32, maxInt64, type SettingTable, type SettingType } from './setting.ts';

function ignored<const Type extends SettingType>(type: Type, value: string, description: string) {
  return { type, default: value, description, isIgnored: true } as const;
}

function integer(min: number, max = Number.MAX_SAFE_INTEGER) {
  return { kind: 'integer', min, max } as const;
}

function duration(min: number) {
  return { ...integer(min), unit: 'ms' } as const;
}

function size(min: number, max?: number) {
  return { ...integer(min, max), unit: 'bytes' } as const;
}

function flushInterval(type: ReturnType<typeof integer>) {
  return {
    type,
    default: maxInt64,
    description: 'Any interval is met by flush=ack, which flushes every write. Needs flush=ack.',
  } as const;
}

const boolean = { kind: 'boolean' } as const;
const neverRecompressed = 'Brokers never recompress batches. Set the compression in the producer.';
const automaticIndexes = 'Indexes are sized automatically.';
const uploadInterval = 'Uploads follow remote.upload.interval.ms.';

const threads = (count: string) =>
  ignored(integer(1, maxInt32), count, 'A broker has no thread pools to size.');
const noKerberos = 'Brokers do not log in to Kerberos.';

/** Settings of brokers that tune the Java process. */
export const kafkaBrokerDefinitions = {
  'background.threads': threads('10'),
  'log.cleaner.threads': threads('1'),
  'num.io.threads': threads('8'),
  'num.network.threads': threads('3'),
  'num.recovery.threads.per.data.dir': threads('2'),
  'num.replica.fetchers': threads('1'),
  'sasl.kerberos.min.time.before.relogin': ignored(duration(0), '60000', noKerberos),
  'sasl.kerberos.ticket.renew.jitter': ignored({ kind: 'ratio' }, '0.05', noKerberos),
  'sasl.kerberos.ticket.renew.window.factor': ignored({ kind: 'ratio' }, '0.8', noKerberos),
} as const satisfies SettingTable;

/** Settings of topics. */
export const kafkaDefinitions = {
  'compression.type': ignored(
    { kind: 'choice', values: ['producer', 'uncompressed', 'gzip', 'snappy', 'lz4', 'zstd'] },
    'producer',
    neverRecompressed,
  ),
  'compression.gzip.level': ignored(integer(-1, 9), '-1', neverRecompressed),
  'compression.lz4.level': ignored(integer(1, 17), '9', neverRecompressed),
  'compression.zstd.level': ignored(integer(-131_072, 22), '3', neverRecompressed),
  'file.delete.delay.ms': ignored(
    duration(0),
    '60000',
    'Expired segments are deleted without a delay.',
  ),
  'flush.messages': flushInterval(integer(1)),
  'flush.ms': flushInterval(duration(0)),
  'index.interval.bytes': ignored(size(0, maxInt32), '4096', automaticIndexes),
  'segment.index.bytes': ignored(size(4, maxInt32), '10485760', automaticIndexes),
  'max.decompressed.message.bytes': ignored(
    size(1, 2_147_483_639),
    '2147483639',
    'Decompression has a fixed limit for each batch.',
  ),
  preallocate: ignored(boolean, 'false', 'Segments grow as they are written.'),
  'remote.copy.lag.bytes': ignored(size(-1), '-1', uploadInterval),
  'remote.copy.lag.ms': ignored(duration(-1), '0', uploadInterval),
  'remote.log.copy.disable': ignored(
    boolean,
    'false',
    'Uploads cannot be paused, so true is refused with remote.storage.enable=true.',
  ),
  'segment.jitter.ms': ignored(duration(0), '0', 'Segments roll without jitter.'),
} as const satisfies SettingTable;
