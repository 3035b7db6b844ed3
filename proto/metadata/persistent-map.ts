/**
 * An immutable map with structural sharing. An update copies only the path to its key, so it stays
 * cheap with 100,000 partitions.
 *
 * The map is a trie over a 32-bit hash, five bits per level, with small sorted buckets as leaves.
 *
 * Invariants:
 * 1. Iteration follows (hash, key) order regardless of history, which keeps replay deterministic
 *    (rule deterministic-replay). Unsigned 32-bit keys iterate in ascending order.
 * 2. Only the owner that created a node mutates it, so a map never changes once its owner is
 *    retired.
 */
type Key = string | number;

/** An identity token that lets a batch of updates mutate the nodes it created, like a transient. */
export interface Owner {
  readonly purpose: string;
}

interface Bucket<K, V> {
  readonly owner: Owner | undefined;
  /** Sorted by (hash, key). */
  readonly hashes: number[];
  readonly keys: K[];
  readonly values: V[];
}

interface Branch<K, V> {
  readonly owner: Owner | undefined;
  readonly children: (Node<K, V> | undefined)[];
}

type Node<K, V> = Bucket<K, V> | Branch<K, V>;

const maxBucketSize = 16;
const fanout = 32;
const levelBits = 5;
/**
 * The shift of the root level. The deepest level uses the last two bits; its buckets never split.
 */
const rootShift = 27;

export class PersistentMap<K extends Key, V> {
  readonly size: number;
  readonly #root: Node<K, V> | undefined;

  private constructor(root: Node<K, V> | undefined, size: number) {
    this.#root = root;
    this.size = size;
  }

  static empty<K extends Key, V>(): PersistentMap<K, V> {
    return new PersistentMap<K, V>(undefined, 0);
  }

  get(key: K): V | undefined {
    const hash = hashOf(key);
    let node = this.#root;
    let shift = rootShift;
    while (node !== undefined && 'children' in node) {
      node = node.children[slotOf(hash, shift)];
      shift -= levelBits;
    }
    if (node === undefined) return undefined;
    const index = find(node, hash, key);
    return index < 0 ? undefined : node.values[index];
  }

  has(key: K): boolean {
    return this.get(key) !== undefined;
  }

  /**
   * Returns the updated map. Passing `owner` invalidates earlier maps built with the same owner.
   */
  set(key: K, value: V, owner?: Owner): PersistentMap<K, V> {
    const target = { hash: hashOf(key), key, value, owner, grown: 0 };
    const root = insert(this.#root, target, rootShift);
    return root === this.#root && target.grown === 0
      ? this
      : new PersistentMap(root, this.size + target.grown);
  }

  delete(key: K, owner?: Owner): PersistentMap<K, V> {
    if (this.get(key) === undefined) return this;
    return new PersistentMap(
      remove(this.#root, { hash: hashOf(key), key, owner }, rootShift),
      this.size - 1,
    );
  }

  entries(): [K, V][] {
    const all: [K, V][] = [];
    visitAll(this.#root, (key, value) => all.push([key, value]));
    return all;
  }

  keys(): K[] {
    const all: K[] = [];
    visitAll(this.#root, (key) => all.push(key));
    return all;
  }

  values(): V[] {
    const all: V[] = [];
    visitAll(this.#root, (_, value) => all.push(value));
    return all;
  }

  /** Visits every entry in order, without allocating an array. */
  forEach(visit: (value: V, key: K) => void): void {
    visitAll(this.#root, (key, value) => visit(value, key));
  }

  /**
   * Lists the keys whose values differ by identity. Shared subtrees are skipped, so the cost is
   * proportional to the difference.
   */
  changesSince(older: PersistentMap<K, V>): MapChange<K, V>[] {
    const changes: MapChange<K, V>[] = [];
    compare(older.#root, this.#root, changes);
    return changes;
  }
}

/** One key of a difference between two maps. */
interface MapChange<K, V> {
  readonly key: K;
  readonly before: V | undefined;
  readonly after: V | undefined;
}

interface Insertion<K, V> {
  readonly hash: number;
  readonly key: K;
  readonly value: V;
  readonly owner: Owner | undefined;
  /** Set to 1 if the key is new. */
  grown: number;
}

/** Numbers hash to themselves, which preserves their order. Strings use FNV-1a. */
function hashOf(key: Key): number {
  if (typeof key === 'number') return key >>> 0;
  let hash = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) {
    hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
  }
  // The top bits choose the first levels: mix the low ones into them.
  hash = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d);
  return (hash ^ (hash >>> 13)) >>> 0;
}

function slotOf(hash: number, shift: number): number {
  return shift >= 0 ? (hash >>> shift) & (fanout - 1) : hash & 3;
}

/** Returns the key's index, or the bitwise complement of its insertion point. */
function find<K extends Key, V>(bucket: Bucket<K, V>, hash: number, key: K): number {
  let from = 0;
  let to = bucket.keys.length;
  while (from < to) {
    const middle = (from + to) >>> 1;
    const other = bucket.hashes[middle] as number;
    const otherKey = bucket.keys[middle] as K;
    if (other === hash && otherKey === key) return middle;
    if (other < hash || (other === hash && otherKey < key)) from = middle + 1;
    else to = middle;
  }
  return ~from;
}

function insert<K extends Key, V>(
  node: Node<K, V> | undefined,
  target: Insertion<K, V>,
  shift: number,
): Node<K, V> {
  const { hash, key, value, owner } = target;
  if (node === undefined) {
    target.grown = 1;
    return { owner, hashes: [hash], keys: [key], values: [value] };
  }
  if ('children' in node) {
    const slot = slotOf(hash, shift);
    const before = node.children[slot];
    const after = insert(before, target, shift - levelBits);
    if (after === before) return node;
    const mutable = mutableBranch(node, owner);
    mutable.children[slot] = after;
    return mutable;
  }
  const index = find(node, hash, key);
  if (index >= 0) {
    if (node.values[index] === value) return node;
    const mutable = mutableBucket(node, owner);
    mutable.values[index] = value;
    return mutable;
  }
  target.grown = 1;
  if (node.keys.length >= maxBucketSize && shift > -levelBits) {
    return insert(split(node, shift, owner), target, shift);
  }
  const mutable = mutableBucket(node, owner);
  mutable.hashes.splice(~index, 0, hash);
  mutable.keys.splice(~index, 0, key);
  mutable.values.splice(~index, 0, value);
  return mutable;
}

function remove<K extends Key, V>(
  node: Node<K, V> | undefined,
  target: Pick<Insertion<K, V>, 'hash' | 'key' | 'owner'>,
  shift: number,
): Node<K, V> | undefined {
  if (node === undefined) return undefined;
  if ('children' in node) {
    const mutable = mutableBranch(node, target.owner);
    const slot = slotOf(target.hash, shift);
    mutable.children[slot] = remove(mutable.children[slot], target, shift - levelBits);
    return mutable.children.every((child) => child === undefined) ? undefined : mutable;
  }
  if (node.keys.length === 1) return undefined;
  const index = find(node, target.hash, target.key);
  const mutable = mutableBucket(node, target.owner);
  mutable.hashes.splice(index, 1);
  mutable.keys.splice(index, 1);
  mutable.values.splice(index, 1);
  return mutable;
}

function split<K extends Key, V>(
  bucket: Bucket<K, V>,
  shift: number,
  owner: Owner | undefined,
): Branch<K, V> {
  const children: (Bucket<K, V> | undefined)[] = Array.from({ length: fanout }, () => undefined);
  bucket.keys.forEach((key, i) => {
    const hash = bucket.hashes[i] as number;
    const slot = slotOf(hash, shift);
    const child = children[slot] ?? { owner, hashes: [], keys: [], values: [] };
    children[slot] = child;
    child.hashes.push(hash);
    child.keys.push(key);
    child.values.push(bucket.values[i] as V);
  });
  return { owner, children };
}

function mutableBranch<K, V>(branch: Branch<K, V>, owner: Owner | undefined): Branch<K, V> {
  if (owner !== undefined && branch.owner === owner) return branch;
  return { owner, children: branch.children.slice() };
}

function mutableBucket<K, V>(bucket: Bucket<K, V>, owner: Owner | undefined): Bucket<K, V> {
  if (owner !== undefined && bucket.owner === owner) return bucket;
  const { hashes, keys, values } = bucket;
  return { owner, hashes: hashes.slice(), keys: keys.slice(), values: values.slice() };
}

/** Plain recursion: generators cost more than the visit itself. */
function visitAll<K, V>(node: Node<K, V> | undefined, visit: (key: K, value: V) => void): void {
  if (node === undefined) return;
  if ('children' in node) {
    for (const child of node.children) if (child !== undefined) visitAll(child, visit);
    return;
  }
  for (let i = 0; i < node.keys.length; i++) visit(node.keys[i] as K, node.values[i] as V);
}

function compare<K extends Key, V>(
  before: Node<K, V> | undefined,
  after: Node<K, V> | undefined,
  changes: MapChange<K, V>[],
): void {
  if (before === after) return;
  if (before !== undefined && after !== undefined && 'children' in before && 'children' in after) {
    for (let slot = 0; slot < fanout; slot++) {
      compare(before.children[slot], after.children[slot], changes);
    }
    return;
  }
  if (before !== undefined && after !== undefined && 'keys' in before && 'keys' in after) {
    const { keys, values } = after;
    if (keys.length === before.keys.length && keys.every((key, i) => key === before.keys[i])) {
      for (let i = 0; i < keys.length; i++) {
        if (values[i] === before.values[i]) continue;
        changes.push({ key: keys[i] as K, before: before.values[i], after: values[i] });
      }
      return;
    }
  }
  // The shapes differ, so at most one side is a large subtree.
  const old = new Map<K, V>();
  visitAll(before, (key, value) => old.set(key, value));
  visitAll(after, (key, value) => {
    const previous = old.get(key);
    old.delete(key);
    if (previous !== value) changes.push({ key, before: previous, after: value });
  });
  for (const [key, value] of old) changes.push({ key, before: value, after: undefined });
}
