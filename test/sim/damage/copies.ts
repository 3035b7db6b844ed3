/** Knows how many intact copies each batch of a partition has, by looking at the disks. */
import type { SimNode } from '../cluster/sim-node.ts';
import { contentOf, type StoredBatch } from './log-files.ts';
import type { DamageScene } from './scene.ts';

export class CopyCounter {
  /** Where each node had its batches before any damage. */
  readonly #batches: ReadonlyMap<SimNode, readonly StoredBatch[]>;

  /** The replicas must be whole and in sync. Only the copies on `nodes` count. */
  constructor(scene: DamageScene, topic: string, nodes: readonly SimNode[]) {
    this.#batches = new Map(nodes.map((node) => [node, scene.batches(node, topic)]));
  }

  /** The number of intact copies of each batch, by base offset. */
  count(): Map<number, number> {
    const copies = new Map<number, number>();
    for (const [node, batches] of this.#batches)
      for (const batch of batches) {
        const { baseOffset } = batch.header;
        copies.set(baseOffset, (copies.get(baseOffset) ?? 0) + Number(isIntact(node, batch)));
      }
    return copies;
  }

  /** The nodes that have no damage at all. */
  wholeNodes(): SimNode[] {
    const isWhole = ([node, batches]: [SimNode, readonly StoredBatch[]]): boolean =>
      batches.every((batch) => isIntact(node, batch));
    return [...this.#batches].filter(isWhole).map(([node]) => node);
  }

  /** Whether each node still has its last batch. Without it, recovery cannot tell where the log ended. */
  hasAllEnds(): boolean {
    return [...this.#batches].every(([node, batches]) =>
      batches.slice(-1).every((batch) => isIntact(node, batch)),
    );
  }
}

function isIntact({ disk }: SimNode, { path, header, bytes }: StoredBatch): boolean {
  return contentOf(disk, path)
    .subarray(header.at, header.at + bytes.length)
    .equals(bytes);
}
