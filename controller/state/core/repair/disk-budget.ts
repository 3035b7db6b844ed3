/**
 * Says how large partitions are and which brokers have room for them, from one round of reports
 * (rule rebuild-targets). A broker's capacity is its logs plus its free space above the reserve.
 */
import type { HostedPartition, MetadataImage } from '../../../../proto/metadata/image.ts';
import type { NodeId, TopicId } from '../../../../proto/model/ids.ts';
import { type Steps } from '../../../../proto/model/primitives/steps.ts';

export interface DiskReport {
  /** Free space above the reserve. */
  readonly spareBytes: number;
  readonly logBytes: number;
  /** The local size of each replica, by topic and partition. */
  readonly sizes: ReadonlyMap<TopicId, ReadonlyMap<number, number>>;
}

/** A copy starts only if it leaves this share of the capacity free. */
const startFreeShare = 0.15;
/** A copy is given up below this share. The gap to `startFreeShare` prevents flapping. */
const minFreeShare = 0.05;

export class DiskBudget {
  readonly #brokers: MetadataImage['brokers'];
  readonly #reports: ReadonlyMap<NodeId, DiskReport>;
  /** The bytes still to be copied to each machine, whose brokers may share a disk. */
  readonly #incoming = new Map<string | NodeId, number>();

  private constructor(brokers: MetadataImage['brokers'], reports: ReadonlyMap<NodeId, DiskReport>) {
    this.#brokers = brokers;
    this.#reports = reports;
  }

  /**
   * @param image The metadata from before the reports were requested. A copy that has finished
   * since then may be missing from them.
   */
  static *create(
    image: MetadataImage,
    reports: ReadonlyMap<NodeId, DiskReport>,
  ): Steps<DiskBudget> {
    const budget = new DiskBudget(image.brokers, reports);
    for (const topic of image.topics.values()) {
      // Any replica outside the ISR may be copying, for example to refill a replaced disk.
      for (const partition of topic.partitions.values())
        for (const node of partition.replicas)
          if (!partition.isr.includes(node) && reports.has(node))
            budget.reserve(node, { topic, partition });
      yield topic.partitions.size;
    }
    return budget;
  }

  /** Returns a budget whose reservations do not affect this one. */
  copy(): DiskBudget {
    const copy = new DiskBudget(this.#brokers, this.#reports);
    for (const [machine, bytes] of this.#incoming) copy.#incoming.set(machine, bytes);
    return copy;
  }

  /** The size of the largest in-sync replica. Undefined if none was reported. */
  sizeOf(hosted: HostedPartition): number | undefined {
    let largest: number | undefined;
    for (const node of hosted.partition.isr) {
      const bytes = this.#sizeOn(node, hosted);
      if (bytes !== undefined) largest = Math.max(largest ?? 0, bytes);
    }
    return largest;
  }

  hasReported(node: NodeId): boolean {
    return this.#reports.has(node);
  }

  hasRoom(node: NodeId, bytes: number): boolean {
    const incoming = this.#incoming.get(this.#machineOf(node)) ?? 0;
    return this.#bytesAbove(node, startFreeShare) > incoming + bytes;
  }

  isNearlyFull(node: NodeId): boolean {
    return this.hasReported(node) && this.#bytesAbove(node, minFreeShare) <= 0;
  }

  /** Sets space aside for the part of the partition that `node` does not have yet. */
  reserve(node: NodeId, hosted: HostedPartition): void {
    const machine = this.#machineOf(node);
    const missing = Math.max(0, (this.sizeOf(hosted) ?? 0) - (this.#sizeOn(node, hosted) ?? 0));
    this.#incoming.set(machine, (this.#incoming.get(machine) ?? 0) + missing);
  }

  #bytesAbove(node: NodeId, freeShare: number): number {
    const { spareBytes = 0, logBytes = 0 } = this.#reports.get(node) ?? {};
    return spareBytes - freeShare * (spareBytes + logBytes);
  }

  #sizeOn(node: NodeId, { topic, partition }: HostedPartition): number | undefined {
    return this.#reports.get(node)?.sizes.get(topic.topicId)?.get(partition.partition);
  }

  #machineOf(node: NodeId): string | NodeId {
    return this.#brokers.get(node)?.machine ?? node;
  }
}
