/**
 * The latest image and what goes with it, for the services that tell clients. It is empty until the broker's
 * registration is in it: a start goes through a snapshot and a history that may be months old, and a new client would
 * place keys by the partitions of that time, and write to topics that have been made anew since.
 */
import { emptyImage, type MetadataImage } from '../../proto/metadata/image.ts';
import { RecentImages } from '../../proto/metadata/recent-images.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Revision, Term } from '../../proto/model/offset.ts';
import type { PeerAddress } from '../../proto/runtime/link.ts';
import type { MetadataSource } from '../api/metadata-source.ts';
import type { MembershipDriver } from '../cluster/membership-driver.ts';
import type { ImageChange } from '../cluster/metadata-follower.ts';

export class ImageSource implements MetadataSource {
  isOver = false;
  readonly #image: () => MetadataImage;
  readonly #membership: MembershipDriver;
  readonly #watchers = new Set<() => void>();
  readonly #recent = new RecentImages();
  #hasBegun = false;

  constructor(image: () => MetadataImage, membership: MembershipDriver) {
    this.#image = image;
    this.#membership = membership;
  }

  get image(): MetadataImage {
    return this.#hasBegun ? this.#image() : emptyImage;
  }

  get isStale(): boolean {
    return !this.#membership.isLeaseHeld;
  }

  /** By this node's clock: from here on nothing that rests on the lease alone is acknowledged. */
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
    return this.#hasBegun ? this.#recent.at(revision) : undefined;
  }

  /** Where a broker listens for other nodes. */
  peerAddressOf(node: NodeId): PeerAddress | undefined {
    const broker = this.image.brokers.get(node);
    if (broker === undefined) return undefined;
    return { nodeId: node, host: broker.peerHost, port: broker.peerPort };
  }

  watch(callback: () => void): () => void {
    this.#watchers.add(callback);
    return () => this.#watchers.delete(callback);
  }

  /** An image came; it is told with the next `changed`. */
  took(image: MetadataImage, { bytes, isSnapshot }: ImageChange): void {
    if (isSnapshot) this.#recent.restart(image);
    else this.#recent.add(image, bytes);
  }

  /** The image has the registration of this broker. */
  begin(): void {
    this.#hasBegun = true;
    this.changed();
  }

  /** No other image will come. */
  end(): void {
    this.isOver = true;
    this.changed();
  }

  /** Something of the above is different. */
  changed(): void {
    for (const watcher of this.#watchers) watcher();
  }
}
