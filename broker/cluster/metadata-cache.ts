import { emptyImage, type MetadataImage } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Revision, Term } from '../../proto/model/offset.ts';
import type { PeerAddress } from '../../proto/runtime/link.ts';
import type { ImageChange } from './metadata-follower.ts';
import type { MetadataSource } from './metadata-source.ts';
import { RecentImages } from './recent-images.ts';

/** The broker's standing with the controllers. */
interface MembershipStatus {
  readonly isLeaseHeld: boolean;
  readonly leaseUntilMs: number;
  readonly activeController: NodeId | undefined;
  readonly term: Term;
}

/**
 * The metadata that this broker serves to clients. It stays empty until it includes the broker's
 * own registration. Start-up replays history that may be months old, and a client that saw it would
 * hash keys over outdated partition counts or write to topics that have since been recreated.
 */
export class MetadataCache implements MetadataSource {
  readonly #latestImage: () => MetadataImage;
  readonly #membership: MembershipStatus;
  readonly #listeners = new Set<() => void>();
  readonly #recent = new RecentImages();
  #isPublished = false;
  #isClosed = false;

  constructor(latestImage: () => MetadataImage, membership: MembershipStatus) {
    this.#latestImage = latestImage;
    this.#membership = membership;
  }

  get image(): MetadataImage {
    return this.#isPublished ? this.#latestImage() : emptyImage;
  }

  get isStale(): boolean {
    return !this.#membership.isLeaseHeld;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** When the broker's lease expires, by its own clock. */
  get leaseUntilMs(): number {
    return this.#membership.leaseUntilMs;
  }

  get activeController(): NodeId | undefined {
    return this.#membership.activeController;
  }

  get term(): Term {
    return this.#membership.term;
  }

  imageAt(revision: Revision): MetadataImage | undefined {
    return this.#isPublished ? this.#recent.at(revision) : undefined;
  }

  /** The address of a broker's peer link listener. */
  peerAddressOf(nodeId: NodeId): PeerAddress | undefined {
    const broker = this.image.brokers.get(nodeId);
    return broker && { nodeId, host: broker.peerHost, port: broker.peerPort };
  }

  watch(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Keeps an image for `imageAt`. Listeners are not called until `notify`. */
  remember(image: MetadataImage, { bytes, isSnapshot }: ImageChange): void {
    if (isSnapshot) this.#recent.restart(image);
    else this.#recent.add(image, bytes);
  }

  /** Starts serving the image. Call it once the image includes this broker's registration. */
  publish(): void {
    this.#isPublished = true;
    this.notify();
  }

  close(): void {
    this.#isClosed = true;
    this.notify();
  }

  notify(): void {
    for (const listener of this.#listeners) listener();
  }
}
