/**
 * First in, first out, for what holds many bytes: a place lets go of its item the moment that is taken,
 * and a store that was outgrown holds nothing. An array that is shifted now and then keeps what was taken
 * for a while, and a store that it left behind, grown old, keeps alive all that it held when it was left.
 *
 * Each partition has several, mostly with one item or none: those need no store at all.
 */

const placesMin = 8;
const noPlaces: undefined[] = [];

export class Queue<Item> {
  #length = 0;
  #oldest: Item | undefined;
  /** The others, in a ring of 2ⁿ places; none before there were two items. */
  #places: (Item | undefined)[] = noPlaces;
  #first = 0;

  get length(): number {
    return this.#length;
  }

  /** The item at a position, counted from the oldest. */
  at(position: number): Item | undefined {
    if (position < 0 || position >= this.#length) return undefined;
    return position === 0 ? this.#oldest : this.#places[this.#placeOf(position)];
  }

  push(item: Item): void {
    const position = this.#length;
    if (position > 0 && position > this.#places.length)
      this.#move(Math.max(placesMin, this.#places.length * 2));
    this.#length++;
    this.#put(position, item);
  }

  /** Replaces the item at a position. */
  set(position: number, item: Item): void {
    if (position >= 0 && position < this.#length) this.#put(position, item);
  }

  /** Takes the oldest. */
  shift(): Item | undefined {
    if (this.#length <= 1) return this.pop();
    const item = this.#oldest;
    this.#oldest = this.at(1);
    this.#put(1, undefined);
    this.#first = this.#placeOf(2);
    this.#length--;
    this.#shrink();
    return item;
  }

  /** Takes the newest. */
  pop(): Item | undefined {
    if (this.#length === 0) return undefined;
    const item = this.at(this.#length - 1);
    this.#length--;
    this.#put(this.#length, undefined);
    return item;
  }

  clear(): void {
    this.#oldest = undefined;
    this.#places.fill(undefined);
    this.#places = noPlaces;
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

  /** All that are here now, oldest first. */
  [Symbol.iterator](): IterableIterator<Item> {
    return this.slice().values();
  }

  #put(position: number, item: Item | undefined): void {
    if (position === 0) this.#oldest = item;
    else this.#places[this.#placeOf(position)] = item;
  }

  #placeOf(position: number): number {
    return (this.#first + position - 1) & (this.#places.length - 1);
  }

  /** A queue that was long once and is short again gives the places back. */
  #shrink(): void {
    const { length } = this.#places;
    if (length > 1024 && this.#length * 8 < length) this.#move(length / 4);
  }

  #move(count: number): void {
    const places = Array.from<Item | undefined>({ length: count });
    for (let position = 1; position < this.#length; position++)
      places[position - 1] = this.at(position);
    this.#places.fill(undefined);
    this.#places = places;
    this.#first = 0;
  }
}
