/**
 * Follows the metadata stream of one controller, and of another one when that breaks. Any controller
 * will do: they all apply the same log. A snapshot or a change is taken whole or not at all.
 */

import {
  MetadataFrame,
  MetadataSubscribe,
} from '../../proto/generated/highwater/peer/v1/metadata.ts';
import { emptyImage, type MetadataImage } from '../../proto/metadata/image.ts';
import { eachRecord, type MetadataRecord } from '../../proto/metadata/records.ts';
import {
  type Replayed,
  replay,
  replaySnapshot,
  whyUnreadable,
} from '../../proto/metadata/replay.ts';
import { totalLength } from '../../proto/model/buffer-retention.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Revision } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type {
  LinkCloseReason,
  LinkEndpoint,
  LinkStream,
  PeerAddress,
} from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';

export interface MetadataFollowerOptions {
  readonly endpoint: LinkEndpoint;
  /** To begin with, in the order in which they are asked: the one in the own process first. */
  readonly controllers: readonly PeerAddress[];
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called for each new image, in order. */
  onImage(image: MetadataImage, by: ImageChange): void;
  /** A record or a feature level of a later version: this node cannot follow any further. */
  onUnreadable(reason: string): void;
}

/** What made an image of the one before. */
export interface ImageChange {
  readonly bytes: number;
  /** It took the place of everything. */
  readonly isSnapshot: boolean;
}

/** Before another controller is asked, if the last one sent nothing. */
const retryMs = 100;
/** A stream that brings nothing for so long, while there is something to bring, is left. */
const behindMs = 1_000;

export class MetadataFollower {
  readonly #options: MetadataFollowerOptions;
  #image: MetadataImage = emptyImage;
  #stream: LinkStream | undefined;
  #controllers: readonly PeerAddress[];
  /** Among them: those that vote no more, and may hear of nothing. */
  #others: readonly PeerAddress[] = [];
  #next = 0;
  /** Whose stream is the present one. */
  #asked: PeerAddress | undefined;
  #payloads: Buffer[] = [];
  /** The present stream has brought something: when it breaks, another one is opened at once. */
  #isProven = false;
  /** Since when a later revision is known to be committed, with nothing brought meanwhile. */
  #behindSinceMs: number | undefined;
  #isClosed = false;

  constructor(options: MetadataFollowerOptions) {
    this.#options = options;
    this.#controllers = options.controllers;
  }

  get image(): MetadataImage {
    return this.#image;
  }

  start(): void {
    this.#open();
  }

  /** These are asked from the next stream on; the others only as long as there is something to catch up with. */
  setControllers(voters: readonly PeerAddress[], others: readonly PeerAddress[]): void {
    this.#controllers = [...voters, ...others];
    this.#others = others;
    // The present one is not asked again when it has nothing more to tell.
    this.#next = this.#controllers[0]?.nodeId === this.#asked?.nodeId ? 1 : 0;
  }

  /**
   * The active controller has told of a revision. A stream from a controller that hangs or is cut off
   * looks alive for long: this finds it out.
   */
  onCommitted(revision: Revision): void {
    if (revision <= this.#image.revision) {
      this.#behindSinceMs = undefined;
      if (this.#others.some(({ nodeId }) => nodeId === this.#asked?.nodeId)) this.#askVoters();
    } else this.#leaveSilent();
  }

  /**
   * No controller that is known is the active one. Another may know it: the one in the own process hears of
   * nothing until it votes, or where the others look for it at an earlier address.
   */
  onActiveNotFound(): void {
    this.#leaveSilent();
  }

  /** This one is asked at once, if it is known. */
  switchTo(controller: NodeId): void {
    const at = this.#controllers.findIndex(({ nodeId }) => nodeId === controller);
    if (at < 0 || (this.#stream !== undefined && this.#asked?.nodeId === controller)) return;
    this.#next = at;
    this.#isProven = true;
    this.#behindSinceMs = undefined;
    this.#stream?.close();
  }

  close(): void {
    this.#isClosed = true;
    this.#stream?.close();
  }

  #askVoters(): void {
    this.#next = 0;
    this.#stream?.close();
  }

  #leaveSilent(): void {
    const nowMs = this.#options.clock.now();
    this.#behindSinceMs ??= nowMs;
    if (nowMs - this.#behindSinceMs < behindMs) return;
    this.#behindSinceMs = undefined;
    this.#stream?.close();
  }

  #open(): void {
    const controllers = this.#controllers;
    const to = controllers[this.#next % controllers.length];
    this.#next++;
    if (to === undefined || this.#isClosed) return;
    this.#asked = to;
    this.#payloads = [];
    this.#isProven = false;
    const stream = this.#options.endpoint.open(to, 'metadata', {
      onFrame: (header, payload) => this.#onFrame(header, payload),
      onClose: (reason) => this.#onClose(reason),
    });
    this.#stream = stream;
    stream.send(Buffer.concat(MetadataSubscribe.encode({ revision: this.#image.revision })));
  }

  #onFrame(header: Buffer, payload: Buffer): void {
    try {
      const frame = MetadataFrame.decode(header);
      this.#isProven = true;
      this.#behindSinceMs = undefined;
      this.#payloads.push(payload);
      if (frame.isLast) this.#take(frame);
    } catch (caught) {
      const { message } = HighwaterError.from(caught);
      this.#options.logger.error(
        'metadata-refused',
        'A controller sent metadata that cannot be read; another one is asked.',
        { message },
      );
      this.#stream?.close();
    }
    this.#stream?.consumed(payload.length);
  }

  #take(frame: MetadataFrame): void {
    const records = recordsIn(this.#payloads);
    const bytes = totalLength(this.#payloads);
    this.#payloads = [];
    if (frame.revision <= this.#image.revision) return;
    const { isSnapshot } = frame;
    const replayed = isSnapshot
      ? replaySnapshot(frame.revision, records)
      : replay(this.#image, frame.revision, records);
    this.#apply(replayed, { bytes, isSnapshot });
  }

  #apply(replayed: Replayed, by: ImageChange): void {
    const why = whyUnreadable(replayed);
    if (why !== undefined) return this.#options.onUnreadable(why);
    const { image, refused } = replayed;
    if (refused !== undefined) {
      this.#options.logger.error(
        'metadata-change-refused',
        'A committed change is bad and was skipped, as on every node.',
        { ...refused },
      );
    }
    this.#image = image;
    this.#options.onImage(image, by);
  }

  #onClose(reason: LinkCloseReason): void {
    this.#stream = undefined;
    if (this.#isClosed) return;
    this.#options.logger.debug(
      'metadata-stream-closed',
      'The metadata stream ended; another controller is asked.',
      { reason },
    );
    this.#options.clock.after(this.#isProven ? 0 : retryMs, () => this.#open());
  }
}

/** One after the other: held together, the records of a large change would be copied by every collection. */
function* recordsIn(payloads: readonly Buffer[]): Iterable<MetadataRecord> {
  for (const bytes of payloads) yield* eachRecord(bytes);
}
