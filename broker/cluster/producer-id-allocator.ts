import { type ProducerId, producerId } from '../../proto/model/ids.ts';

interface BlockSource {
  allocateProducerIds(): Promise<{ readonly first: number; readonly count: number }>;
}

/**
 * Hands out producer IDs from the controller's blocks. A restart abandons the rest of a block
 * (rule producer-ids-never-reused).
 */
export class ProducerIdAllocator {
  readonly #source: BlockSource;
  #unused = { next: 0, end: 0 };
  #refilling: Promise<void> | undefined;

  constructor(source: BlockSource) {
    this.#source = source;
  }

  async next(): Promise<ProducerId> {
    while (this.#unused.next >= this.#unused.end) {
      this.#refilling ??= this.#refill().finally(() => {
        this.#refilling = undefined;
      });
      await this.#refilling;
    }
    return producerId(this.#unused.next++);
  }

  async #refill(): Promise<void> {
    const { first, count } = await this.#source.allocateProducerIds();
    this.#unused = { next: first, end: first + count };
  }
}
