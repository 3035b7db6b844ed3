/** Messages between a benchmark and its load workers. */

import type { LatencySummary } from '../../client/cli/load/latency-histogram.ts';
import type { Acks } from '../../client/index.ts';
import type { LatencyBucket } from '../harness/latency-buckets.ts';
import type { Tally } from './values.ts';

/** A topic of records of one size. */
export interface LoadTopic {
  readonly brokers: readonly string[];
  readonly topic: string;
  readonly valueBytes: number;
}

/** Closed loop: produces `count` records as fast as they are acknowledged. */
export interface ProduceRequest extends LoadTopic {
  readonly kind: 'produce';
  /** The producer API to use: `sendBatch`, a single `writer`, or one `send` per record. */
  readonly form: 'batch' | 'writer' | 'send';
  /** In-flight limit: bytes for `batch` and `writer`, records for `send`. */
  readonly inFlight: number;
  readonly count: number;
  readonly acks: Acks;
  /** Records have keys, which spread them over the partitions. */
  readonly isKeyed: boolean;
  /** Target batch size. Defaults to the client's own choice. */
  readonly batchBytes?: number;
  /** For `writer` only: measure just the steady state, without ramp-up and drain. */
  readonly isSaturated?: boolean;
}

/** Open loop: produces at a fixed rate without waiting for acknowledgements. */
export interface PacedRequest extends LoadTopic {
  readonly kind: 'paced';
  readonly acks: Acks;
  readonly recordsPerSecond: number;
  readonly count: number;
  /** Number of initial records, out of `count`, that are not measured. */
  readonly warmUp: number;
}

/** Consumes `count` records from the earliest offset in a single-member group. */
export interface ConsumeRequest extends LoadTopic {
  readonly kind: 'consume';
  readonly group: string;
  readonly count: number;
  /** Measure latency from the send time in each value, skipping the first `warmUp` records. */
  readonly isTimed: boolean;
  readonly warmUp: number;
}

/** Counts and checksums one node's replica of every partition. */
export interface VerifyRequest extends LoadTopic {
  readonly kind: 'verify';
  readonly node: number;
}

export type LoadRequest = ProduceRequest | PacedRequest | ConsumeRequest | VerifyRequest;

export interface LoadResponse {
  readonly seconds: number;
  /** Records acknowledged within `seconds`. Defaults to all records. */
  readonly measured?: number;
  /** CPU time that the worker spent on the workload. */
  readonly cpuSeconds: number;
  /** The records acknowledged or read. */
  readonly tally: Tally;
  readonly latency: LatencySummary | undefined;
  /** Raw latency histogram. Set only for `paced` requests. */
  readonly buckets?: readonly LatencyBucket[];
  /** How far behind schedule records were sent. Set only for `paced` requests. */
  readonly lateness?: LatencySummary;
  /** The first few error messages. */
  readonly errors: readonly string[];
}

/** A workload's result, before the worker converts its CPU usage to seconds. */
export type LoadOutcome = Omit<LoadResponse, 'cpuSeconds'> & { readonly cpu: NodeJS.CpuUsage };
