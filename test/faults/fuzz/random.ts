/** A small seeded generator (splitmix32): the same seed gives the same inputs on every machine. */
export interface FuzzRandom {
  /** Returns an integer in [0, bound). */
  below(bound: number): number;
}

export function seededRandom(seed: number): FuzzRandom {
  let state = seed | 0;
  return {
    below(bound) {
      state = (state + 0x9e3779b9) | 0;
      let mixed = Math.imul(state ^ (state >>> 16), 0x21f0aaad);
      mixed = Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97);
      return ((mixed ^ (mixed >>> 15)) >>> 0) % bound;
    },
  };
}

export function oneOf<Item>(random: FuzzRandom, items: readonly Item[]): Item {
  const item = items[random.below(items.length)];
  if (item === undefined) throw new Error('cannot pick from an empty list');
  return item;
}

/** Returns fewer than `limit` random bytes. */
export function randomBytes(random: FuzzRandom, limit: number): Buffer {
  return Buffer.from(several(random.below(limit), () => random.below(256)));
}

/** Calls `make` `count` times and returns the results. */
export function several<Item>(count: number, make: () => Item): Item[] {
  return Array.from({ length: count }, make);
}
