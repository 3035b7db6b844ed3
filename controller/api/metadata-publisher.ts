/**
 * Streams committed metadata changes to brokers, in order, from each subscriber's revision. A
 * subscriber that is too far behind gets a snapshot, which it applies after the last frame.
 *
 * Recent changes are kept up to a byte limit. A subscriber without flow-control credit is paused.
 * It resumes from its position, or from a snapshot if those changes have been evicted.
 */

import {
  MetadataFrame,
  MetadataSubscribe,
} from '../../proto/generated/highwater/peer/v1/metadata.ts';
import { emptyHistory, type History } from '../../proto/metadata/history.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { eachRecord, encodeRecords, type MetadataRecord } from '../../proto/metadata/records.ts';
import { snapshotRecords } from '../../proto/metadata/snapshot.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { type Revision, revision } from '../../proto/model/offset.ts';
import { type Steps } from '../../proto/model/primitives/steps.ts';
import { type Clock } from '../../proto/runtime/clock.ts';
import type {
  LinkEndpoint,
  LinkStream,
  LinkStreamHandlers,
  PeerIdentity,
} from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { slicedJob } from '../../proto/runtime/sliced-work.ts';
import type { ForkGuard } from '../state/fork-guard.ts';
import type {
  AppliedChange,
  MetadataStateMachine,
  MetadataWatcher,
} from '../state/metadata-state-machine.ts';
import { ChangeHistory } from './change-history.ts';

const snapshotFrameBytes = 256 * 1024;
/**
 * A starting broker gets a snapshot if it would have to replay more changes than this. The history
 * can hold a hundred times as many, most of them superseded.
 */
const maxChangesAtStartup = 1_000;

interface PublisherOptions {
  readonly logger: Logger;
  readonly clock: Clock;
  /** A subscriber gets nothing unless its history agrees with this controller's (rule halt-on-forks). */
  readonly forks?: Pick<ForkGuard, 'agreesWith' | 'onOtherHistory'>;
}

export class MetadataPublisher implements MetadataWatcher {
  readonly #stateMachine: MetadataStateMachine;
  readonly #logger: Logger;
  readonly #clock: Clock;
  readonly #forks: PublisherOptions['forks'];
  readonly #subscribers = new Set<Subscriber>();
  readonly #historyBytes: number | undefined;
  #history: ChangeHistory;

  constructor(
    stateMachine: MetadataStateMachine,
    { logger, clock, forks }: PublisherOptions,
    historyBytes?: number,
  ) {
    this.#stateMachine = stateMachine;
    this.#logger = logger;
    this.#clock = clock;
    this.#forks = forks;
    this.#historyBytes = historyBytes;
    this.#history = new ChangeHistory(revision(0), historyBytes);
    stateMachine.watch(this);
  }

  /** Accepts subscriptions on `endpoint`. */
  serve(endpoint: LinkEndpoint): void {
    endpoint.accept('metadata', (stream, peer) => this.#accept(stream, peer));
  }

  /** Makes subscribers try another controller. They may reconnect here if they find none. */
  disconnectSubscribers(): void {
    for (const { stream } of this.#subscribers) stream.close();
  }

  onChange({ revision: position, bytes }: AppliedChange): void {
    this.#history.add({ revision: position, bytes });
    for (const subscriber of this.#subscribers) subscriber.publish();
  }

  onRestored(image: MetadataImage): void {
    this.#history = new ChangeHistory(image.revision, this.#historyBytes);
    for (const subscriber of this.#subscribers) subscriber.publish();
  }

  #accept(stream: LinkStream, peer: PeerIdentity): LinkStreamHandlers {
    const subscriber: Subscriber = {
      stream,
      nodeId: peer.nodeId,
      history: emptyHistory,
      position: undefined,
      snapshot: undefined,
      hasCredit: true,
      publish: slicedJob(
        {
          lane: schedulerOf(this.#clock).control,
          operation: 'metadata-publish',
          isActive: () => this.#subscribers.has(subscriber),
        },
        () => this.#publish(subscriber),
      ),
    };
    this.#subscribers.add(subscriber);
    return {
      onFrame: (header) => {
        try {
          const request = MetadataSubscribe.decode(header);
          subscriber.position = request.revision;
          subscriber.history = request.history ?? emptyHistory;
        } catch (caught) {
          const { message } = HighwaterError.from(caught);
          this.#logger.warn(
            'metadata-subscription-rejected',
            'Rejected a malformed metadata subscription.',
            {
              peer: peer.nodeId,
              message,
            },
          );
          stream.close();
          return;
        }
        subscriber.publish();
      },
      onDrain: () => {
        subscriber.hasCredit = true;
        subscriber.publish();
      },
      onClose: () => this.#subscribers.delete(subscriber),
    };
  }

  *#publish(subscriber: Subscriber): Steps {
    if (subscriber.snapshot !== undefined) yield* sendSnapshot(subscriber, subscriber.snapshot);
    if (this.#forks?.agreesWith(subscriber.nodeId, subscriber.history) === false) return;
    const { image } = this.#stateMachine;
    if (
      subscriber.position === undefined ||
      !subscriber.hasCredit ||
      subscriber.position >= image.revision
    )
      return;
    const missed = this.#history.since(subscriber.position);
    if (
      missed === undefined ||
      (subscriber.position === 0 && missed.length > maxChangesAtStartup)
    ) {
      subscriber.snapshot = { revision: image.revision, remaining: snapshotRecords(image) };
      return yield* sendSnapshot(subscriber, subscriber.snapshot);
    }
    for (const change of missed) {
      if (!subscriber.hasCredit) return;
      if (isForeign(change.bytes, subscriber))
        return this.#forks?.onOtherHistory(subscriber.nodeId, subscriber.history);
      const header = {
        revision: change.revision,
        isSnapshot: false,
        isLast: true,
        records: 0,
      };
      subscriber.hasCredit = subscriber.stream.send(Buffer.concat(MetadataFrame.encode(header)), [
        change.bytes,
      ]);
      subscriber.position = change.revision;
    }
  }
}

interface Subscriber {
  readonly stream: LinkStream;
  readonly nodeId: NodeId;
  /** Its history when it subscribed. That may be ahead of this controller's, and fork from it later. */
  history: History;
  /** The last revision sent, or undefined until the subscription request arrives. */
  position: Revision | undefined;
  /** Must be sent completely before any further change. */
  snapshot: SnapshotTransfer | undefined;
  hasCredit: boolean;
  /** Sends what the subscriber lacks, as far as its credit allows. */
  readonly publish: () => void;
}

/** A partially sent snapshot. It reads from an immutable image, so it stays consistent. */
interface SnapshotTransfer {
  readonly revision: Revision;
  readonly remaining: Iterator<MetadataRecord>;
}

/**
 * Whether the next change continues another history than the subscriber's. This reveals a fork within
 * one span, as when a machine is reverted with its memory.
 */
function isForeign(change: Uint8Array, { position, history }: Subscriber): boolean {
  if (position === 0 || position !== history.revision) return false;
  const [first] = eachRecord(change);
  return (
    first?.body?.kind === 'historyExtended' && first.body.value.previousDigest !== history.digest
  );
}

/** Sends frames while there is credit. A whole snapshot may exceed the link's buffer. */
function* sendSnapshot(
  subscriber: Subscriber,
  { revision: position, remaining }: SnapshotTransfer,
): Steps {
  let isLast = false;
  while (subscriber.hasCredit && !isLast) {
    const parts: Uint8Array[] = [];
    for (let bytes = 0; bytes < snapshotFrameBytes && !isLast;) {
      const next = remaining.next();
      if (next.done === true) isLast = true;
      else {
        const encoded = encodeRecords([next.value]);
        parts.push(encoded);
        bytes += encoded.length;
        yield 5;
      }
    }
    const header = MetadataFrame.encode({
      revision: position,
      isSnapshot: true,
      isLast,
      records: 0,
    });
    subscriber.hasCredit = subscriber.stream.send(Buffer.concat(header), parts);
  }
  if (!isLast) return;
  subscriber.snapshot = undefined;
  subscriber.position = position;
}
