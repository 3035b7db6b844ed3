/**
 * The metadata stream that brokers follow: every committed change in order, from the revision that the
 * subscriber holds, or a snapshot where it is too far behind. A change is one run of frames; a
 * subscriber applies nothing before the last of them.
 *
 * Recent changes are kept up to a bound of bytes. A subscriber without credit is not written to: its
 * position stays, and it goes on from there or, when that was dropped, from a snapshot.
 */
import { MetadataFrame, MetadataSubscribe } from '../proto/generated/highwater/peer/v1/metadata.ts';
import { ChangeHistory } from '../proto/metadata/change-history.ts';
import type { MetadataImage } from '../proto/metadata/image.ts';
import { encodeRecords, type MetadataRecord } from '../proto/metadata/records.ts';
import { snapshotRecords } from '../proto/metadata/snapshot.ts';
import { HighwaterError } from '../proto/model/errors.ts';
import { type Revision, revision } from '../proto/model/offset.ts';
import type {
  LinkEndpoint,
  LinkStream,
  LinkStreamHandlers,
  PeerIdentity,
} from '../proto/runtime/link.ts';
import type { Logger } from '../proto/runtime/logger.ts';
import type { AppliedChange, MetadataStateMachine, MetadataWatcher } from './metadata-machine.ts';

const snapshotFrameBytes = 256 * 1024;
/** A broker that starts replays no more: the history can hold a hundred times as many, and most are overwritten. */
const changesAtStartMax = 1_000;

export class MetadataPublisher implements MetadataWatcher {
  readonly #machine: MetadataStateMachine;
  readonly #logger: Logger;
  readonly #subscribers = new Set<Subscriber>();
  readonly #historyBytes: number | undefined;
  #history: ChangeHistory;

  constructor(machine: MetadataStateMachine, logger: Logger, historyBytes?: number) {
    this.#machine = machine;
    this.#logger = logger;
    this.#historyBytes = historyBytes;
    this.#history = new ChangeHistory(revision(0), historyBytes);
    machine.watch(this);
  }

  /** Takes subscribers on an endpoint. */
  serve(endpoint: LinkEndpoint): void {
    endpoint.accept('metadata', (stream, peer) => this.#accept(stream, peer));
  }

  /** Sends its subscribers to other controllers. Whoever finds no other may come back for what there is. */
  disconnectSubscribers(): void {
    for (const { stream } of this.#subscribers) stream.close();
  }

  onChange({ revision: at, bytes }: AppliedChange): void {
    this.#history.add({ revision: at, bytes });
    for (const subscriber of this.#subscribers) this.#feed(subscriber);
  }

  onRestored(image: MetadataImage): void {
    this.#history = new ChangeHistory(image.revision, this.#historyBytes);
    for (const subscriber of this.#subscribers) this.#feed(subscriber);
  }

  #accept(stream: LinkStream, peer: PeerIdentity): LinkStreamHandlers {
    const subscriber: Subscriber = { stream, at: undefined, snapshot: undefined, hasCredit: true };
    this.#subscribers.add(subscriber);
    return {
      onFrame: (header) => {
        try {
          subscriber.at = MetadataSubscribe.decode(header).revision;
        } catch (caught) {
          const { message } = HighwaterError.from(caught);
          this.#logger.warn('metadata-subscription-refused', 'A subscription cannot be read.', {
            peer: peer.nodeId,
            message,
          });
          stream.close();
          return;
        }
        this.#feed(subscriber);
      },
      onDrain: () => {
        subscriber.hasCredit = true;
        this.#feed(subscriber);
      },
      onClose: () => this.#subscribers.delete(subscriber),
    };
  }

  #feed(subscriber: Subscriber): void {
    const { image } = this.#machine;
    if (subscriber.snapshot !== undefined) sendSnapshot(subscriber, subscriber.snapshot);
    if (subscriber.at === undefined || !subscriber.hasCredit || subscriber.at >= image.revision)
      return;
    const missed = this.#history.since(subscriber.at);
    if (missed === undefined || (subscriber.at === 0 && missed.length > changesAtStartMax)) {
      subscriber.snapshot = { revision: image.revision, rest: snapshotRecords(image) };
      return sendSnapshot(subscriber, subscriber.snapshot);
    }
    for (const change of missed) {
      if (!subscriber.hasCredit) return;
      const header = {
        revision: change.revision,
        isSnapshot: false,
        isLast: true,
        records: 0,
      };
      subscriber.hasCredit = subscriber.stream.send(Buffer.concat(MetadataFrame.encode(header)), [
        change.bytes,
      ]);
      subscriber.at = change.revision;
    }
  }
}

interface Subscriber {
  readonly stream: LinkStream;
  /** The last revision sent; undefined before it subscribed. */
  at: Revision | undefined;
  /** Nothing else is sent before its end. */
  snapshot: OpenSnapshot | undefined;
  hasCredit: boolean;
}

/** A snapshot of which a part has left. Its image never changes, however long the rest takes. */
interface OpenSnapshot {
  readonly revision: Revision;
  readonly rest: Iterator<MetadataRecord>;
}

/** As far as the credit goes: all at once may be more than a link holds. */
function sendSnapshot(subscriber: Subscriber, { revision: at, rest }: OpenSnapshot): void {
  let isLast = false;
  while (subscriber.hasCredit && !isLast) {
    const parts: Uint8Array[] = [];
    for (let bytes = 0; bytes < snapshotFrameBytes && !isLast; ) {
      const next = rest.next();
      if (next.done === true) isLast = true;
      else {
        const encoded = encodeRecords([next.value]);
        parts.push(encoded);
        bytes += encoded.length;
      }
    }
    const header = MetadataFrame.encode({ revision: at, isSnapshot: true, isLast, records: 0 });
    subscriber.hasCredit = subscriber.stream.send(Buffer.concat(header), parts);
  }
  if (!isLast) return;
  subscriber.snapshot = undefined;
  subscriber.at = at;
}
