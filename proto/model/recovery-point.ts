/** The messages of a backup as plain data, for cores, which import no codecs. */
export type {
  Catalog,
  Gap,
  LogCopy,
  LogRange,
  PointEntry,
  PointRoot,
  ShardCopy,
  TopicCopy,
} from '../generated/highwater/backup/v1/copies.ts';
