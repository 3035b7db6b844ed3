/**
 * The partitions that one client polls repeatedly. A fetch reads only those that may have changed ("due"), so
 * its cost does not grow with the others. Those are "idle" until their replica reports a change.
 *
 * Invariant: reading an idle partition would return no records, no failure, and the same offsets as
 * its last read. It is watched from before that read, so no change can fall between the two.
 */

import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { MetadataSource, PartitionImage } from '../../cluster/metadata-source.ts';
import type { Partition } from '../../replication/partition.ts';
import { type Principal, permissionsKey } from '../../security/authenticator.ts';
import type { PartitionData, PartitionRead } from './partition-reader.ts';

/** One fetch of a read set. Only one may run at a time, and the set must be closed if it throws. */
export interface SetFetch<Read extends PartitionRead = PartitionRead> {
  /** The partitions that were due at the start. `takeDue` appends to it. */
  readonly reads: readonly Read[];
  readonly size: number;
  hasDue(): boolean;
  /** Returns the partitions that have become due since the last call. */
  takeDue(): readonly Read[];
  /** Sets the function to call when a partition becomes due. */
  onDue(listener: () => void): void;
  /** Must be called before a partition is read, or it stays due. */
  watch(read: PartitionRead, replica: Partition): void;
  /** Takes the result of each of `reads`. */
  finish(results: readonly PartitionData[]): void;
}

interface Watch {
  readonly replica: Partition;
  readonly metadata: PartitionImage | undefined;
  readonly cancel: () => void;
}

/** The inputs, apart from the partitions' own, on which the idle partitions' results depend. */
interface Basis extends Pick<MetadataImage, 'revision' | 'acls'> {
  readonly principal: Principal;
}

export class ReadSet<Item> {
  readonly #metadata: MetadataSource;
  /** In the order in which they are read. A partition that returns records goes to the end. */
  #due = new Set<Item>();
  /** The partitions of the running fetch. */
  readonly #taken = new Set<Item>();
  readonly #watches = new Map<Item, Watch>();
  #basis: Basis | undefined;
  #onDue: (() => void) | undefined;

  constructor(metadata: MetadataSource) {
    this.#metadata = metadata;
  }

  /** Adds a partition, or makes it due. */
  add(item: Item): void {
    this.#unwatch(item);
    if (this.#taken.has(item)) return;
    this.#due.add(item);
    this.#onDue?.();
  }

  makeAllDue(): void {
    for (const item of this.#watches.keys()) this.add(item);
  }

  delete(item: Item): void {
    this.#unwatch(item);
    this.#due.delete(item);
  }

  close(): void {
    for (const item of this.#watches.keys()) this.#unwatch(item);
  }

  /**
   * Starts a fetch. `plan` says how to read a partition, or returns undefined to leave it due.
   * `isLate` means that the fetch is already waiting.
   */
  begin<Read extends PartitionRead>(
    principal: Principal,
    plan: (item: Item, isLate: boolean) => Read | undefined,
  ): SetFetch<Read> {
    this.#checkBasis(principal);
    const size = this.#due.size + this.#watches.size;
    const reads: Read[] = [];
    const items = new Map<PartitionRead, Item>();
    const take = (isLate: boolean): Read[] => {
      const first = reads.length;
      for (const item of this.#due) {
        this.#taken.add(item);
        const read = plan(item, isLate);
        if (read === undefined) continue;
        reads.push(read);
        items.set(read, item);
      }
      this.#due.clear();
      return reads.slice(first);
    };
    take(false);
    return {
      reads,
      size,
      hasDue: () => this.#due.size > 0,
      takeDue: () => take(true),
      onDue: (listener) => (this.#onDue = listener),
      watch: (read, replica) => this.#watch(items.get(read) as Item, replica),
      finish: (results) => this.#finish(items, results),
    };
  }

  #finish(items: ReadonlyMap<PartitionRead, Item>, results: readonly PartitionData[]): void {
    this.#onDue = undefined;
    const served: Item[] = [];
    let index = 0;
    for (const [read, item] of items) {
      const result = results[index++] as PartitionData;
      if (!isAtRest(read, result)) this.#unwatch(item);
      if (result.batchBytes > 0) served.push(item);
      if (result.batchBytes > 0 || this.#watches.has(item)) this.#taken.delete(item);
    }
    this.#due = new Set([...this.#taken, ...this.#due, ...served]);
    this.#taken.clear();
  }

  /** Replicas do not report changes of permissions, or of the ISR, from which a nearby follower is chosen. */
  #checkBasis(principal: Principal): void {
    const { revision, acls } = this.#metadata.image;
    const before = this.#basis;
    this.#basis = { revision, acls, principal };
    if (before === undefined) return;
    const hasSameRights =
      acls === before.acls &&
      (principal === before.principal ||
        permissionsKey(principal) === permissionsKey(before.principal));
    if (!hasSameRights) return this.makeAllDue();
    if (revision === before.revision) return;
    for (const [item, { replica, metadata }] of this.#watches)
      if (this.#metadataOf(replica) !== metadata) this.add(item);
  }

  #metadataOf({ topicId, partition }: Partition): PartitionImage | undefined {
    return this.#metadata.image.topics.get(topicId)?.partitions.get(partition);
  }

  #watch(item: Item, replica: Partition): void {
    const cancel = replica.reader.onceChanged(() => this.#watches.has(item) && this.add(item));
    this.#watches.set(item, { replica, metadata: this.#metadataOf(replica), cancel });
  }

  #unwatch(item: Item): void {
    this.#watches.get(item)?.cancel();
    this.#watches.delete(item);
  }
}

/**
 * Whether the partition may become idle. A read that was cut short by the response size, a quota or remote
 * storage is not caught up. A read with an `endOffset` never becomes idle.
 */
function isAtRest(read: PartitionRead, { caughtUp, batchBytes }: PartitionData): boolean {
  return caughtUp && batchBytes === 0 && read.endOffset === undefined;
}
