/**
 * What passes through a node: totals since it began, counted once for each message and never for each
 * record, so that the data path does not feel it. Read by /metrics and by the dashboard.
 */
import { LatencyHistogram } from './latencies.ts';

export class TrafficStats {
  /** Bytes and records that were taken from producers; grow only. */
  producedBytes = 0;
  producedRecords = 0;
  /** Bytes that were sent to readers; followers are not among them. */
  fetchedBytes = 0;
  /** Read from the disk for readers, and not sent yet. */
  unsentBytes = 0;
  /** Of produce requests, in a call or on a stream. */
  readonly produceMs = new LatencyHistogram();
  /** Of calls, by method. */
  readonly requestMs = new Map<string, LatencyHistogram>();

  recordProduce(bytes: number, records: number): void {
    this.producedBytes += bytes;
    this.producedRecords += records;
  }

  recordFetch(bytes: number): void {
    this.fetchedBytes += bytes;
  }
}
