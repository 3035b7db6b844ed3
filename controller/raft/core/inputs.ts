/** The inputs of a Raft step. Each carries the time and a random value, so the core stays pure. */
import type { NodeId } from '../../../proto/model/ids.ts';
import type { LogIndex } from '../../../proto/model/offset.ts';
import type { LogPosition } from './log.ts';
import type { Envelope } from './messages.ts';
import type { Voter, VoterId } from './voter.ts';

/** Correlates a local request with its effects. Assigned by the driver. */
export type RequestId = number;

export type VoterChange =
  | { readonly kind: 'add'; readonly voter: Voter }
  | { readonly kind: 'remove'; readonly id: VoterId };

export type InputBody =
  /** Checks the heartbeat timer, the election timer and request deadlines. */
  | { readonly kind: 'timer' }
  | { readonly kind: 'message'; readonly message: Envelope }
  | { readonly kind: 'propose'; readonly id: RequestId; readonly data: Uint8Array }
  /** Requests a read index for a linearizable read. */
  | { readonly kind: 'read'; readonly id: RequestId }
  | { readonly kind: 'change-voters'; readonly id: RequestId; readonly change: VoterChange }
  | { readonly kind: 'transfer'; readonly id: RequestId; readonly to: NodeId }
  /** Everything up to this position is flushed. */
  | { readonly kind: 'flushed'; readonly last: LogPosition }
  /** Messages to the peer may have been lost, for example because its stream closed. */
  | { readonly kind: 'peer-lost'; readonly peer: VoterId }
  /** The peer's address refuses connections, so its process has exited (rule failure-detection). */
  | { readonly kind: 'peer-gone'; readonly peer: VoterId }
  /** Stops the member from campaigning and leading, even after a restart. Undefined ends the halt. */
  | { readonly kind: 'halt'; readonly reason: Uint8Array | undefined }
  /** Another node knows that this member had flushed the committed entries up to `index`. */
  | { readonly kind: 'was-stored'; readonly index: LogIndex }
  /** The driver serialized the state machine at `index`, so the log can be compacted. */
  | {
      readonly kind: 'snapshot-taken';
      readonly index: LogIndex;
      readonly data: Uint8Array;
      readonly checksum: number;
    };

export type Input = InputBody & {
  /** Monotonic time in milliseconds. Never decreases from one input to the next. */
  readonly now: number;
  /** Uniformly distributed in [0, 1). */
  readonly random: number;
  readonly slack?: DiskSlack | undefined;
  /** The measured round trip to the farthest voter. */
  readonly roundTripMs?: number | undefined;
};

/**
 * Extends timeouts while a voter's disk is known to be slow. A majority that needs that voter could
 * otherwise neither elect a leader nor keep one. Safety does not depend on these timeouts.
 */
export interface DiskSlack {
  /** How much longer a candidate or leader waits for responses. */
  readonly responseMs: number;
  /** How much later this member campaigns, so that a faster one goes first. */
  readonly campaignMs: number;
}
