/** Evaluates ACLs with Kafka's semantics: nothing is allowed by default, and a denial always wins. */
import type { Acl, AclOperation, ResourceType } from '../../../proto/model/acls.ts';

/** An ACL that is already known to apply to a client. */
export type Rule = Omit<Acl, 'principal' | 'host'>;

const bits = {
  read: 1 << 0,
  write: 1 << 1,
  create: 1 << 2,
  delete: 1 << 3,
  alter: 1 << 4,
  describe: 1 << 5,
  'cluster-action': 1 << 6,
  'describe-configs': 1 << 7,
  'alter-configs': 1 << 8,
  'idempotent-write': 1 << 9,
  all: (1 << 10) - 1,
} satisfies Record<AclOperation, number>;

/** A mask has the allowed operations in its low bits, and the denied ones from this bit upwards. */
const denyShift = 10;
const implyDescribe = bits.read | bits.write | bits.delete | bits.alter;

/** Allowing an operation also allows describing its resource. Denying it implies nothing. */
function maskOf({ permission, operation }: Rule): number {
  let mask = bits[operation];
  if (permission === 'deny') return mask << denyShift;
  if (mask & implyDescribe) mask |= bits.describe;
  if (mask & bits['alter-configs']) mask |= bits['describe-configs'];
  return mask;
}

function permits(mask: number, operation: AclOperation): boolean {
  return (mask & ~(mask >> denyShift) & bits[operation]) === bits[operation];
}

/** A node of a trie of resource names. */
class NameNode {
  /** The rules for all names that start with the path to this node. */
  prefixMask = 0;
  /** The rules for exactly that name. */
  literalMask = 0;
  readonly children = new Map<number, NameNode>();
}

/**
 * The rules of one client, indexed so that a check allocates nothing and takes at most one step per
 * character of the name, however many rules there are.
 */
export class Permissions {
  readonly #roots = new Map<ResourceType, NameNode>();

  constructor(rules: Iterable<Rule>) {
    for (const rule of rules) {
      const isWildcard = rule.patternType === 'literal' && rule.resourceName === '*';
      const node = this.#insert(rule.resourceType, isWildcard ? '' : rule.resourceName);
      if (isWildcard || rule.patternType === 'prefixed') node.prefixMask |= maskOf(rule);
      else node.literalMask |= maskOf(rule);
    }
  }

  allows(operation: AclOperation, type: ResourceType, name: string): boolean {
    let node = this.#roots.get(type);
    let mask = 0;
    for (let index = 0; node !== undefined; index++) {
      mask |= node.prefixMask;
      if (index === name.length) return permits(mask | node.literalMask, operation);
      node = node.children.get(name.charCodeAt(index));
    }
    return permits(mask, operation);
  }

  /** Whether the operation is allowed on at least one name of this type. */
  allowsAny(operation: AclOperation, type: ResourceType): boolean {
    const search = (node: NameNode, inherited: number): boolean => {
      const mask = inherited | node.prefixMask;
      return (
        permits(mask, operation) ||
        permits(mask | node.literalMask, operation) ||
        [...node.children.values()].some((child) => search(child, mask))
      );
    };
    return search(this.#insert(type, ''), 0);
  }

  #insert(type: ResourceType, name: string): NameNode {
    let node = childOf(this.#roots, type);
    for (let index = 0; index < name.length; index++)
      node = childOf(node.children, name.charCodeAt(index));
    return node;
  }
}

function childOf<Key>(nodes: Map<Key, NameNode>, key: Key): NameNode {
  const node = nodes.get(key) ?? new NameNode();
  nodes.set(key, node);
  return node;
}
