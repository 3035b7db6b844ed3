import type { ClientLog } from '../client-log.ts';
import type { ClientRuntime, ConnectionPool } from '../connection/connection-pool.ts';
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import type { Session } from '../session.ts';
import type { ClientCounters } from '../stats.ts';
import type { AdminCalls } from './admin-calls.ts';
import type { ListOffsetsBatcher } from './list-offsets-batcher.ts';

/** The components that the producers, consumers, readers and admin API of one client share. */
export interface ClientContext {
  readonly runtime: ClientRuntime;
  readonly channels: ConnectionPool;
  readonly metadata: MetadataWatcher;
  readonly calls: AdminCalls;
  readonly offsets: ListOffsetsBatcher;
  readonly log: ClientLog;
  readonly counters: ClientCounters;
  /** The default session of the client's producers and readers. */
  readonly session: Session;
}
