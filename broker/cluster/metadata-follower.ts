/**
 * Builds the broker's metadata image from one controller's stream, and switches to another when
 * that stream breaks or stalls. Any controller will do, since all apply the same log. Each snapshot
 * or change is applied atomically.
 */

import {
  MetadataFrame,
  MetadataSubscribe,
} from '../../proto/generated/highwater/peer/v1/metadata.ts';
import type { History } from '../../proto/metadata/history.ts';
import { emptyImage, type MetadataImage } from '../../proto/metadata/image.ts';
import { eachRecord, type MetadataRecord } from '../../proto/metadata/records.ts';
import {
  incompatibilityReason,
  isForeignChange,
  type ReplayResult,
  replayInSteps,
  replaySnapshotInSteps,
} from '../../proto/metadata/replay.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Revision } from '../../proto/model/offset.ts';
import { totalLength } from '../../proto/model/primitives/buffer-retention.ts';
import { type Steps } from '../../proto/model/primitives/steps.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type {
  LinkCloseReason,
  LinkEndpoint,
  LinkStream,
  PeerAddress,
} from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { slicedJob } from '../../proto/runtime/sliced-work.ts';

export interface MetadataFollowerOptions {
  readonly endpoint: LinkEndpoint;
  /** The initial controllers, in the order in which they are tried. */
  readonly controllers: readonly PeerAddress[];
  readonly clock: Clock;
  readonly logger: Logger;
  /** The newest history that this broker has applied. A controller that disagrees sends nothing. */
  history?(): History | undefined;
  /** Called for each new image, in order. */
  onImage(image: MetadataImage, change: ImageChange): void;
  /** Called when this version cannot apply a record or feature level and cannot follow further. */
  onUnreadable(reason: string): void;
}

/** Describes the update that produced an image. */
export interface ImageChange {
  readonly bytes: number;
  /** True if the update replaced the whole image. */
  readonly isSnapshot: boolean;
}

/** A complete change or snapshot. */
interface Update {
  readonly frame: MetadataFrame;
  readonly payloads: readonly Buffer[];
}

/** The delay before trying the next controller, if the last one sent nothing. */
const retryMs = 100;
/**
 * A stream that is behind and silent for this long is abandoned. A healthy one trails the heartbeat
 * that revealed the gap by at most a round trip, and heartbeats keep a link open to every controller.
 */
const stallTimeoutMs = 1_000;

export class MetadataFollower {
  readonly #options: MetadataFollowerOptions;
  #image: MetadataImage = emptyImage;
  #stream: LinkStream | undefined;
  #controllers: readonly PeerAddress[];
  /** The controllers that no longer vote, and so may get no further updates. */
  #nonVoters: readonly PeerAddress[] = [];
  #nextIndex = 0;
  /** The controller at the other end of the current stream. */
  #current: PeerAddress | undefined;
  #payloads: Buffer[] = [];
  /** Received and not yet applied, oldest first. They outlive their stream. */
  readonly #updates: Update[] = [];
  readonly #replayUpdates: () => void;
  #unconsumedBytes = 0;
  /** If true, a closed stream is replaced without delay. Set once it has delivered a frame. */
  #skipsRetryDelay = false;
  /** Since when the stream has been silent although it is known to be behind. */
  #behindSinceMs: number | undefined;
  #isClosed = false;

  constructor(options: MetadataFollowerOptions) {
    this.#options = options;
    this.#controllers = options.controllers;
    this.#replayUpdates = slicedJob(
      {
        lane: schedulerOf(options.clock).control,
        operation: 'metadata-update',
        isActive: () => !this.#isClosed,
      },
      () => this.#replayAll(),
    );
  }

  get image(): MetadataImage {
    return this.#image;
  }

  start(): void {
    this.#open();
  }

  /** Takes effect with the next stream. Non-voters are used only to catch up. */
  setControllers(voters: readonly PeerAddress[], nonVoters: readonly PeerAddress[]): void {
    this.#controllers = [...voters, ...nonVoters];
    this.#nonVoters = nonVoters;
    // If the current stream is abandoned, do not return to the same controller first.
    this.#nextIndex = this.#controllers[0]?.nodeId === this.#current?.nodeId ? 1 : 0;
  }

  /**
   * Compares the image with the active controller's committed revision. This exposes a hung or
   * isolated controller, whose stream can look healthy for a long time.
   */
  onCommitted(revision: Revision): void {
    if (revision <= this.#image.revision) {
      this.#behindSinceMs = undefined;
      if (this.#nonVoters.some(({ nodeId }) => nodeId === this.#current?.nodeId))
        this.#switchToVoter();
    } else this.#switchIfStalled();
  }

  /**
   * Called while the active controller cannot be found. Another controller's metadata may name it:
   * the local one gets no updates until it is a voter, or while its peers use its old address.
   */
  onActiveNotFound(): void {
    this.#switchIfStalled();
  }

  /** Switches to `controller` immediately, if its address is known. */
  switchTo(controller: NodeId): void {
    const index = this.#controllers.findIndex(({ nodeId }) => nodeId === controller);
    if (index < 0 || (this.#stream !== undefined && this.#current?.nodeId === controller)) return;
    this.#nextIndex = index;
    this.#skipsRetryDelay = true;
    this.#behindSinceMs = undefined;
    this.#stream?.close();
  }

  close(): void {
    this.#isClosed = true;
    this.#stream?.close();
  }

  #switchToVoter(): void {
    this.#nextIndex = 0;
    this.#stream?.close();
  }

  #switchIfStalled(): void {
    if (this.#updates.length > 0) return;
    const nowMs = this.#options.clock.now();
    this.#behindSinceMs ??= nowMs;
    if (nowMs - this.#behindSinceMs < stallTimeoutMs) return;
    this.#behindSinceMs = undefined;
    this.#stream?.close();
  }

  #open(): void {
    const controllers = this.#controllers;
    const to = controllers[this.#nextIndex % controllers.length];
    this.#nextIndex++;
    if (to === undefined || this.#isClosed) return;
    this.#current = to;
    this.#payloads = [];
    this.#unconsumedBytes = 0;
    this.#skipsRetryDelay = false;
    const stream = this.#options.endpoint.open(to, 'metadata', {
      onFrame: (header, payload) => this.#onFrame(header, payload),
      onClose: (reason) => this.#onClose(reason),
    });
    this.#stream = stream;
    const request = { revision: this.#image.revision, history: this.#options.history?.() };
    stream.send(Buffer.concat(MetadataSubscribe.encode(request)));
  }

  #onFrame(header: Buffer, payload: Buffer): void {
    try {
      const frame = MetadataFrame.decode(header);
      this.#skipsRetryDelay = true;
      this.#behindSinceMs = undefined;
      this.#payloads.push(payload);
      if (frame.isLast) this.#updates.push({ frame, payloads: this.#payloads.splice(0) });
    } catch (caught) {
      this.#reject(caught);
    }
    this.#unconsumedBytes += payload.length;
    this.#replayUpdates();
  }

  /** Replays in slices, and publishes only complete images. The controller gets no credit meanwhile. */
  *#replayAll(): Steps {
    try {
      for (let [update] = this.#updates; update !== undefined; [update] = this.#updates) {
        yield* this.#replay(update);
        this.#updates.shift();
      }
    } catch (caught) {
      // Later changes build on the malformed one.
      this.#updates.length = 0;
      this.#reject(caught);
    }
    this.#stream?.consumed(this.#unconsumedBytes);
    this.#unconsumedBytes = 0;
  }

  *#replay({ frame: { revision, isSnapshot }, payloads }: Update): Steps {
    if (revision <= this.#image.revision) return;
    const records = recordsIn(payloads);
    const replayed = yield* isSnapshot
      ? replaySnapshotInSteps(revision, records)
      : replayInSteps(this.#image, revision, records);
    this.#apply(replayed, { bytes: totalLength(payloads), isSnapshot });
  }

  #reject(caught: unknown): void {
    const { message } = HighwaterError.from(caught);
    this.#options.logger.error(
      'metadata-rejected',
      'Received malformed metadata from a controller; switching to the next controller.',
      { message },
    );
    this.#stream?.close();
  }

  #apply(replayed: ReplayResult, change: ImageChange): void {
    const problem = incompatibilityReason(replayed);
    if (problem !== undefined) return this.#options.onUnreadable(problem);
    if (isForeignChange(replayed))
      throw new HighwaterError('INVALID_REQUEST', 'the change is from a forked metadata history');
    const { image, rejected } = replayed;
    if (rejected !== undefined) {
      this.#options.logger.error(
        'metadata-change-rejected',
        'Skipped an invalid committed metadata change. Every node skips it.',
        { ...rejected },
      );
    }
    this.#image = image;
    this.#options.onImage(image, change);
  }

  #onClose(reason: LinkCloseReason): void {
    this.#stream = undefined;
    if (this.#isClosed) return;
    this.#options.logger.debug(
      'metadata-stream-closed',
      'The metadata stream closed; switching to the next controller.',
      { reason },
    );
    this.#options.clock.after(this.#skipsRetryDelay ? 0 : retryMs, () => this.#open());
  }
}

/** Decodes lazily, so that the garbage collector need not copy all records of a large change. */
function* recordsIn(payloads: readonly Buffer[]): Iterable<MetadataRecord> {
  for (const bytes of payloads) yield* eachRecord(bytes);
}
