/** Evaluates ACLs with Kafka's semantics: nothing is allowed by default, and a denial always wins. */

import { type MetadataImage } from '../../../proto/metadata/image.ts';
import { rulesOfRole } from '../../../proto/metadata/roles.ts';
import {
  type Acl,
  type AclOperation,
  type AclRule,
  prefixOf,
  principalPrefix,
  type ResourceType,
} from '../../../proto/model/access/acls.ts';
import { canonicalIpAddress } from '../../../proto/model/network/host-port.ts';
import { binarySearch } from '../../../proto/model/primitives/binary-search.ts';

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
function maskOf({ permission, operation }: AclRule): number {
  let mask = bits[operation];
  if (permission === 'deny') return mask << denyShift;
  if (mask & implyDescribe) mask |= bits.describe;
  if (mask & bits['alter-configs']) mask |= bits['describe-configs'];
  return mask;
}

function permits(mask: number, operation: AclOperation): boolean {
  return (mask & ~(mask >> denyShift) & bits[operation]) === bits[operation];
}

interface Prefix {
  readonly text: string;
  /** The longest other prefix that this one starts with. */
  readonly parent: Prefix | undefined;
  /** Includes the masks of all ancestors. */
  readonly mask: number;
}

/** Finds the combined mask of the rules that match a name, among rules for one resource type. */
class NameIndex {
  readonly #literals = new Map<string, number>();
  /** Sorted, so the prefixes of a name are the last entry not after it, or ancestors of that entry. */
  readonly #prefixes: Prefix[] = [];

  constructor(rules: readonly AclRule[]) {
    const prefixMasks = new Map<string, number>();
    for (const rule of rules) {
      const prefix = prefixOf(rule);
      const masks = prefix === undefined ? this.#literals : prefixMasks;
      const key = prefix ?? rule.resourceName;
      masks.set(key, (masks.get(key) ?? 0) | maskOf(rule));
    }
    for (const text of [...prefixMasks.keys()].sort()) {
      const parent = this.#longestPrefix(text);
      this.#prefixes.push({
        text,
        parent,
        mask: (prefixMasks.get(text) ?? 0) | (parent?.mask ?? 0),
      });
    }
  }

  mask(name: string): number {
    return (this.#literals.get(name) ?? 0) | (this.#longestPrefix(name)?.mask ?? 0);
  }

  #longestPrefix(name: string): Prefix | undefined {
    const prefixes = this.#prefixes;
    const after = binarySearch(prefixes.length, (at) => (prefixes[at]?.text ?? '') <= name);
    let found = after === 0 ? undefined : prefixes[after - 1];
    while (found !== undefined && !name.startsWith(found.text)) found = found.parent;
    return found;
  }
}

/** Rules that apply to the same clients. Each resource type is indexed when it is first checked. */
class RuleSet {
  readonly #rules: readonly AclRule[];
  readonly #indexes = new Map<ResourceType, NameIndex>();

  constructor(rules: readonly AclRule[]) {
    this.#rules = rules;
  }

  ofType(type: ResourceType): AclRule[] {
    return this.#rules.filter(({ resourceType }) => resourceType === type);
  }

  mask(type: ResourceType, name: string): number {
    const index = this.#indexes.getOrInsertComputed(type, () => new NameIndex(this.ofType(type)));
    return index.mask(name);
  }
}

export interface Role {
  /** The role as written in the tokens file. */
  readonly text: string;
  readonly rules: RuleSet;
}

/** Returns undefined if the role is malformed. */
export function parseRole(text: string): Role | undefined {
  const rules = rulesOfRole(text);
  return rules && { text, rules: new RuleSet(rules) };
}

/** The client whose request is checked. */
interface Subject {
  readonly name: string;
  readonly host: string;
  /** A second address from which the request must be allowed. */
  readonly onBehalfOf?: string | undefined;
  readonly roles: readonly Role[];
}

/** No rule contains a control character, so a prefix followed by this stands for its typical name. */
const unlistedSuffix = '\0';

/** The ACLs of a cluster. `allows` takes logarithmic time and, once warm, allocates nothing. */
export class AclIndex {
  /** By principal name, then by host. Either may be `*`. */
  readonly #ruleSets = new Map<string, Map<string, RuleSet>>();

  constructor(acls: readonly Acl[]) {
    for (const [name, own] of Map.groupBy(acls, nameOf))
      this.#ruleSets.set(
        name,
        new Map(
          Array.from(Map.groupBy(own, hostOf), ([host, rules]) => [host, new RuleSet(rules)]),
        ),
      );
  }

  allows(subject: Subject, operation: AclOperation, type: ResourceType, name: string): boolean {
    const { host, onBehalfOf } = subject;
    return (
      permits(this.#maskFrom(subject, host, type, name), operation) &&
      (onBehalfOf === undefined ||
        permits(this.#maskFrom(subject, onBehalfOf, type, name), operation))
    );
  }

  /** Whether the operation is allowed on at least one name of this type. */
  allowsAny(subject: Subject, operation: AclOperation, type: ResourceType): boolean {
    return this.#sampleNames(subject, type).some((name) =>
      this.allows(subject, operation, type, name),
    );
  }

  /** Whether the operation is allowed on every name of this type. */
  allowsAll(subject: Subject, operation: AclOperation, type: ResourceType): boolean {
    const isAllowed = (name: string): boolean => this.allows(subject, operation, type, name);
    return isAllowed(unlistedSuffix) && this.#sampleNames(subject, type).every(isAllowed);
  }

  /** Whether any of the ACLs is about this client. */
  concerns(subject: Subject): boolean {
    return this.#ruleSetsOf(subject).length > 0;
  }

  /** A key that is equal for clients to which the same ACLs apply. Roles are not part of it. */
  classOf({ name, host, onBehalfOf = host }: Omit<Subject, 'roles'>): string {
    const own = this.#ruleSets.get(name);
    const ifListed = (from: string) =>
      own?.has(from) || this.#ruleSets.get('*')?.has(from) ? from : '*';
    return `${ifListed(host)} ${ifListed(onBehalfOf)} ${own === undefined ? '*' : name}`;
  }

  #maskFrom(subject: Subject, host: string, type: ResourceType, name: string): number {
    let mask = this.#mask(subject.name, host, type, name) | this.#mask('*', host, type, name);
    for (const role of subject.roles) mask |= role.rules.mask(type, name);
    return mask;
  }

  #mask(principal: string, host: string, type: ResourceType, name: string): number {
    const byHost = this.#ruleSets.get(principal);
    return (byHost?.get(host)?.mask(type, name) ?? 0) | (byHost?.get('*')?.mask(type, name) ?? 0);
  }

  #ruleSetsOf({ name, host, onBehalfOf = host }: Subject): RuleSet[] {
    const hosts = [...new Set([host, onBehalfOf, '*'])];
    return [name, '*'].flatMap((principal) =>
      hosts.flatMap((from) => this.#ruleSets.get(principal)?.get(from) ?? []),
    );
  }

  /** One name for each of the subject's rules. Any name that a rule matches is treated like one of them. */
  #sampleNames(subject: Subject, type: ResourceType): string[] {
    return [...this.#ruleSetsOf(subject), ...subject.roles.map(({ rules }) => rules)]
      .flatMap((rules) => rules.ofType(type))
      .map((rule) => prefixOf(rule)?.concat(unlistedSuffix) ?? rule.resourceName);
  }
}

let latest: { readonly acls: object; readonly index: AclIndex } | undefined;

/** Indexes an image's ACLs once for all callers. It keeps only one index, because a broker retains many images. */
export function indexOfAcls(acls: MetadataImage['acls']): AclIndex {
  if (latest?.acls !== acls) latest = { acls, index: new AclIndex(acls.values()) };
  return latest.index;
}

function nameOf({ principal }: Acl): string {
  return principal.slice(principalPrefix.length);
}

function hostOf({ host }: Acl): string {
  return canonicalIpAddress(host) ?? host;
}
