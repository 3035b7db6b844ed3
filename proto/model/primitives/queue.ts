/**
 * FIFO collections that release their items promptly, for items that hold large buffers.
 *
 * Arrays and Maps can keep removed items alive: an outgrown backing store that has reached V8's old
 * generation retains its contents until the next major GC. These collections clear each slot on
 * removal, and clear a backing store before abandoning it.
 */

const minCapacity = 8;
const noSlots: undefined[] = [];

/**
 * A ring-buffer queue. Each partition has several queues, mostly with zero or one item, so the
 * first item is stored inline and needs no backing array.
 */
export class Queue<Item> {
  #length = 0;
  #oldest: Item | undefined;
  /** The items after the oldest, in a ring whose size is a power of two. */
  #slots: (Item | undefined)[] = noSlots;
  #first = 0;

  get length(): number {
    return this.#length;
  }

  /** The item at a position, counted from the oldest. */
  at(position: number): Item | undefined {
    if (position < 0 || position >= this.#length) return undefined;
    return position === 0 ? this.#oldest : this.#slots[this.#slotIndex(position)];
  }

  push(item: Item): void {
    const position = this.#length;
    if (position > 0 && position > this.#slots.length)
      this.#resize(Math.max(minCapacity, this.#slots.length * 2));
    this.#length++;
    this.#put(position, item);
  }

  /** Replaces the item at a position. */
  set(position: number, item: Item): void {
    if (position >= 0 && position < this.#length) this.#put(position, item);
  }

  /** Removes and returns the oldest item. */
  shift(): Item | undefined {
    if (this.#length <= 1) return this.pop();
    const item = this.#oldest;
    this.#oldest = this.at(1);
    this.#put(1, undefined);
    this.#first = this.#slotIndex(2);
    this.#length--;
    this.#shrink();
    return item;
  }

  /** Removes and returns the newest item. */
  pop(): Item | undefined {
    if (this.#length === 0) return undefined;
    const item = this.at(this.#length - 1);
    this.#length--;
    this.#put(this.#length, undefined);
    return item;
  }

  clear(): void {
    this.#oldest = undefined;
    this.#slots.fill(undefined);
    this.#slots = noSlots;
    this.#first = 0;
    this.#length = 0;
  }

  /** The items from a position on, oldest first. */
  slice(from = 0): Item[] {
    const items: Item[] = [];
    for (let position = from; position < this.#length; position++)
      items.push(this.at(position) as Item);
    return items;
  }

  /** Iterates over a snapshot of the items, oldest first. */
  [Symbol.iterator](): IterableIterator<Item> {
    return this.slice().values();
  }

  #put(position: number, item: Item | undefined): void {
    if (position === 0) this.#oldest = item;
    else this.#slots[this.#slotIndex(position)] = item;
  }

  #slotIndex(position: number): number {
    return (this.#first + position - 1) & (this.#slots.length - 1);
  }

  /** Frees most of a large ring once it is nearly empty. */
  #shrink(): void {
    const { length } = this.#slots;
    if (length > 1024 && this.#length * 8 < length) this.#resize(length / 4);
  }

  #resize(capacity: number): void {
    const slots = Array.from<Item | undefined>({ length: capacity });
    for (let position = 1; position < this.#length; position++)
      slots[position - 1] = this.at(position);
    this.#slots.fill(undefined);
    this.#slots = slots;
    this.#first = 0;
  }
}

/**
 * Assigns consecutive sequence numbers to items that are removed in roughly the same order, such as
 * in-flight requests.
 */
export class SequenceMap<Item extends object> {
  /**
   * Starts at sequence `#first`. A removed item leaves a hole until all earlier ones are removed.
   */
  readonly #items = new Queue<Item | undefined>();
  #first = 1;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The sequence number of the oldest item, or `next` if the map is empty. */
  get oldest(): number {
    return this.#first;
  }

  /** The sequence number that the next item will get, starting at 1. */
  get next(): number {
    return this.#first + this.#items.length;
  }

  /** Adds an item and returns its sequence number. */
  add(item: Item): number {
    const sequence = this.next;
    this.#items.push(item);
    this.#size++;
    return sequence;
  }

  get(sequence: number): Item | undefined {
    return this.#items.at(sequence - this.#first);
  }

  /** Removes and returns the item, if it is present. */
  take(sequence: number): Item | undefined {
    const item = this.get(sequence);
    if (item === undefined) return undefined;
    this.#items.set(sequence - this.#first, undefined);
    this.#size--;
    while (this.#items.length > 0 && this.#items.at(0) === undefined) {
      this.#items.shift();
      this.#first++;
    }
    return item;
  }

  /** The remaining items, oldest first. */
  values(): Item[] {
    return this.#items.slice().filter((item) => item !== undefined);
  }

  clear(): void {
    this.#first = this.next;
    this.#items.clear();
    this.#size = 0;
  }
}
