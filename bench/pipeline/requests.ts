/** Messages between a benchmark and the bare pipeline's processes. */
import type { TopicId } from '../../proto/model/ids.ts';

/** Opens an empty file for the next round. */
interface BeginRequest {
  readonly kind: 'begin';
  readonly path: string;
  readonly flush: 'os' | 'ack';
}

/** Reads back a round's file, verifies its checksums, and sends it to `port`. */
interface VerifyRequest {
  readonly kind: 'verify';
  readonly path: string;
  readonly port: number;
}

/** The valid batches in a file. `damaged` is nonzero if a corrupt or partial batch follows them. */
export interface VerifyResponse {
  readonly batches: number;
  readonly bytes: number;
  readonly damaged: number;
}

/** Makes the leader listen on both its ports, or a follower connect to `leaderPort`. */
interface ConnectRequest {
  readonly kind: 'connect';
  readonly leaderPort?: number;
}

export interface ConnectResponse {
  readonly grpcPort: number;
  readonly framePort: number;
}

export type HopRequest = ConnectRequest | BeginRequest | VerifyRequest;

/** Sends `count` batches and waits for the last acknowledgement. */
export interface SendRequest {
  readonly address: string;
  /** Given if the address is that of a Highwater node, which leads the topic's first partition. */
  readonly topicId?: TopicId;
  readonly batchBytes: number;
  readonly count: number;
  /** The most batches that may be unacknowledged. */
  readonly window: number;
}

export interface SendResponse {
  readonly seconds: number;
}
