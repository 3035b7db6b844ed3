/** Messages between a benchmark and its load workers. */

import type { LatencySummary } from '../../client/cli/load/latency-histogram.ts';
import type { Acks } from '../../client/index.ts';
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

/** Consumes `count` records from the earliest offset in a single-member group. */
export interface ConsumeRequest extends LoadTopic {
  readonly kind: 'consume';
  readonly group: string;
  readonly count: number;
}

/** Counts and checksums one node's replica of every partition. */
export interface VerifyRequest extends LoadTopic {
  readonly kind: 'verify';
  readonly node: number;
}

export type LoadRequest = ProduceRequest | ConsumeRequest | VerifyRequest;

export interface LoadResponse {
  readonly seconds: number;
  /** Records acknowledged within `seconds`. Defaults to all records. */
  readonly measured?: number;
  /** CPU time that the worker spent on the workload. */
  readonly cpuSeconds: number;
  /** The records acknowledged or read. */
  readonly tally: Tally;
  readonly latency: LatencySummary | undefined;
  /** The first few error messages. */
  readonly errors: readonly string[];
}

/** A workload's result, before the worker converts its CPU usage to seconds. */
export type LoadOutcome = Omit<LoadResponse, 'cpuSeconds'> & { readonly cpu: NodeJS.CpuUsage };
