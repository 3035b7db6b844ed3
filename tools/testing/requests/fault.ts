/** The public types of request faults, and the kinds of request that they can select. */

import type { KafkaErrorName } from '../../../proto/kafka/error-codes.ts';
import type { ErrorCode } from '../../../proto/model/errors.ts';
import type { WaitOptions } from '../helpers/wait.ts';

/** For each kind of request, what it names that a selector can match. */
export const requestKinds = {
  Produce: ['topic', 'partition'],
  Fetch: ['topic', 'partition'],
  ListOffsets: ['topic', 'partition'],
  Metadata: ['topic'],
  FindCoordinator: ['group'],
  JoinGroup: ['group'],
  SyncGroup: ['group'],
  Heartbeat: ['group'],
  LeaveGroup: ['group'],
  OffsetCommit: ['group', 'topic', 'partition'],
  OffsetFetch: ['group', 'topic', 'partition'],
  InitProducerId: [],
  AddPartitionsToTxn: ['topic', 'partition'],
  AddOffsetsToTxn: ['group'],
  TxnOffsetCommit: ['group', 'topic', 'partition'],
  EndTxn: [],
  ShareFetch: ['group', 'topic', 'partition'],
  ShareAcknowledge: ['group', 'topic', 'partition'],
  CreateTopics: ['topic'],
  DeleteTopics: ['topic'],
} as const;

/** The name of one of Kafka's APIs. It also stands for the same request of Highwater's client. */
export type RequestKind = keyof typeof requestKinds;

/** One of Kafka's error names, or one of Highwater's codes. Each client gets the one that it knows. */
export type ErrorName = Exclude<KafkaErrorName, 'NONE'> | ErrorCode;

/** Selects requests. A request must match every field that is set. */
export interface RequestSelector {
  /** The kind of request. `Fetch` selects only fetches that have found records. */
  readonly request: RequestKind;
  readonly topic?: string | undefined;
  readonly partition?: number | undefined;
  /** A consumer group or a queue. */
  readonly group?: string | undefined;
  readonly clientId?: string | undefined;
  /**
   * How many requests to hit. `Infinity` hits all until the fault is released.
   * @defaultValue 1
   */
  readonly times?: number | undefined;
}

/** A request that a fault has hit. */
export interface FaultHit {
  readonly request: RequestKind;
  /** The node that received it. */
  readonly node: number;
  readonly clientId: string;
  readonly groups: readonly string[];
  /** The topics that it names, with their partitions if it names those too. */
  readonly partitions: readonly { readonly topic: string; readonly partition?: number }[];
}

/** A fault that waits for its requests. */
export interface Fault extends Disposable {
  /** Whether it has hit at least one request. */
  readonly fired: boolean;
  /** The requests that it has hit, in order. */
  readonly hits: readonly FaultHit[];
  /** Resolves once it has hit `times` requests, or one if `times` is `Infinity`. */
  wait(options?: WaitOptions): Promise<readonly FaultHit[]>;
  /** Ends the fault, and lets the requests that it holds go on. */
  release(): void;
}

/** Faults for single requests. If several select a request, the oldest hits it. */
export interface RequestFaults {
  /** Answers with an error, without applying the request. */
  fail(fault: RequestSelector & { readonly error: ErrorName }): Fault;
  /** Applies the request, and closes its connection instead of answering. */
  loseResponse(fault: RequestSelector): Fault;
  /** Holds the request, and those behind it on its connection, until the fault is released. */
  hold(fault: RequestSelector): Fault;
  /** Closes the request's connection, without applying it. */
  disconnect(fault: RequestSelector): Fault;
}
