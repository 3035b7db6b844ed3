/**
 * Decides which ACLs carry over, and in which order, so that no copied ACL ever allows what the source has
 * always denied (rule mirrored-acls-never-widen).
 *
 * Each copied ACL is stored together with a receipt, which is an ACL without effect. So any later process
 * can tell it from this cluster's own ACLs, and revoke it when the source does.
 */

import {
  type Acl,
  aclKey,
  formatNamePattern,
  matchesFilter,
  prefixOf,
} from '../../../proto/model/access/acls.ts';

/** An ACL of the source that Highwater has no equivalent of. */
export interface UnsupportedAcl {
  readonly description: string;
  /** Applies wherever the original may. Undefined for a type of resource whose ACLs are never copied. */
  readonly reach: Acl | undefined;
}

export interface SourceAcls {
  readonly acls: readonly Acl[];
  readonly unsupported: readonly UnsupportedAcl[];
}

export interface LocalAcls {
  readonly acls: readonly Acl[];
  /** The topics that are mirrors, or are about to be. */
  readonly mirrors: readonly string[];
  /** Their applications are here, and lose their rights on the source on purpose. */
  readonly promoted: readonly string[];
  /** Mirrors whose topic the source has deleted. Its ACLs no longer say who may read their records. */
  readonly orphans: readonly string[];
  readonly receiptOf: (acl: Acl) => Acl;
}

/** Must be applied atomically. */
export interface AclChange {
  readonly add: readonly Acl[];
  readonly remove: readonly Acl[];
}

export interface AclPlan {
  /** All that forbid come before any that allow, so it is safe to stop after each. */
  readonly changes: readonly AclChange[];
  /** Denials that cannot be copied. While there is one, the changes only forbid, and no record may be copied. */
  readonly refusals: readonly string[];
  /** Rights that the source grants, but this cluster will not. */
  readonly omissions: readonly string[];
  /** Rights on the mirrors that only this cluster grants. */
  readonly warnings: readonly string[];
}

const receiptPrincipal = 'User:highwater-mirror';

/** Denies the right to see a lock that does not exist. Kafka's tools do not list the ACLs of locks. */
export function receipt(sourceId: string, digest: string): Acl {
  return {
    principal: receiptPrincipal,
    host: '*',
    permission: 'deny',
    operation: 'describe',
    resourceType: 'lock',
    resourceName: `copied-acl/${sourceId}/${digest}`,
    patternType: 'literal',
  };
}

export function isReceipt({ principal, resourceType }: Acl): boolean {
  return principal === receiptPrincipal && resourceType === 'lock';
}

/**
 * Selects the ACLs of these topics, and those of groups and transactional IDs for the same principals.
 * Rights on the cluster stay behind, because they would make the source's operators this cluster's.
 */
export function selectAcls(acls: readonly Acl[], topics: readonly string[]): Acl[] {
  const onTopics = acls.filter((acl) => appliesToAny(acl, topics));
  const principals = new Set(onTopics.map(({ principal }) => principal));
  const isConcerned = ({ principal }: Acl): boolean =>
    principals.has(principal) ||
    principals.has('User:*') ||
    (principal === 'User:*' && principals.size > 0);
  const others = acls.filter(
    (acl) =>
      (acl.resourceType === 'group' || acl.resourceType === 'transactional-id') && isConcerned(acl),
  );
  return [...onTopics, ...others];
}

/** The number of ACLs that a first copy for these topics adds. */
export function countWanted(source: SourceAcls, mirrors: readonly string[]): number {
  return source.acls.filter(findWanted(source, { mirrors, promoted: [] }, [])).length;
}

export function planAcls(source: SourceAcls, local: LocalAcls): AclPlan {
  const { receiptOf } = local;
  const [isHere, isOnSource] = [memberOf(local.acls), memberOf(source.acls)];
  const copies = new Set(local.acls.filter((acl) => isHere(receiptOf(acl))));
  const isWanted = findWanted(source, local, [...copies].filter(isOnSource));
  const wanted = source.acls.filter(isWanted);
  const unsupported = source.unsupported.filter(({ reach }) => reach && isWanted(reach));
  const describe = (permission: Acl['permission']): string[] =>
    unsupported.flatMap((acl) => (acl.reach?.permission === permission ? acl.description : []));
  const revoked = [...copies].filter((acl) => !isOnSource(acl));
  const own = local.acls.filter((acl) => isAllowance(acl) && !isOnSource(acl) && !copies.has(acl));
  const isStillNeeded = (denial: Acl): boolean =>
    own.some((acl) => overlap(acl, denial)) || appliesToAny(denial, local.orphans);
  // Of the denials that limit a wanted allowance, only those on promoted topics stay behind.
  const leftBehind = [...source.acls, ...reachesOf(source)].filter(
    (acl) => isDenial(acl) && !isHere(acl) && !isWanted(acl),
  );
  const opensTooMuch = (allowance: Acl): boolean =>
    leftBehind.some((acl) => overlap(allowance, acl)) || appliesToAny(allowance, local.orphans);
  const add = (acl: Acl) => ({ add: isHere(acl) ? [acl] : [acl, receiptOf(acl)], remove: [] });
  const remove = (acl: Acl) => ({ add: [], remove: [acl, receiptOf(acl)] });
  const missing = wanted.filter((acl) => isAllowance(acl) && !isHere(acl));
  const granted = missing.filter((acl) => !opensTooMuch(acl));
  // Denials are repeated before a grant, in case another mirror has lifted one since they were listed.
  const denied = wanted.filter((acl) => isDenial(acl) && (granted.length > 0 || !isHere(acl)));
  const lifted = revoked.filter(isDenial);
  const forbidding = [...denied.map(add), ...revoked.filter(isAllowance).map(remove)];
  const allowing = [
    ...granted.map(add),
    ...lifted.filter((acl) => !isStillNeeded(acl)).map(remove),
  ];
  const refusals = describe('deny').map(
    (denial) => `${denial}. Without this denial, the other ACLs would allow too much`,
  );
  return {
    changes: refusals.length > 0 ? forbidding : [...forbidding, ...allowing],
    refusals,
    omissions: [
      ...describe('allow'),
      ...missing.filter(opensTooMuch).map(describeWithheld),
      ...lifted.filter(isStillNeeded).map(describeKept),
    ],
    warnings: own.filter((acl) => appliesToAny(acl, local.mirrors)).map(describeOwn),
  };
}

/**
 * Besides the selected ACLs, every denial is wanted that limits a copied allowance. A prefix or a wildcard
 * also opens topics that do not exist yet, and `User:*` opens groups to principals that have no topic here.
 */
function findWanted(
  source: SourceAcls,
  { mirrors, promoted }: Pick<LocalAcls, 'mirrors' | 'promoted'>,
  copied: readonly Acl[],
): (acl: Acl) => boolean {
  const [acls, reaches] = [source.acls, reachesOf(source)];
  const selected = new Set([
    ...selectAcls(acls, mirrors),
    ...selectAcls([...acls, ...reaches], mirrors).filter((acl) => reaches.includes(acl)),
  ]);
  const allowances = [...selected, ...copied].filter(isAllowance);
  const limitsAllowance = (acl: Acl): boolean =>
    isDenial(acl) && allowances.some((allowance) => overlap(allowance, acl));
  return (acl) => selected.has(acl) || (limitsAllowance(acl) && !appliesToAny(acl, promoted));
}

function reachesOf({ unsupported }: SourceAcls): Acl[] {
  return unsupported.flatMap(({ reach }) => reach ?? []);
}

/** Whether some principal and some resource match both. Hosts and operations are assumed to. */
function overlap(a: Acl, b: Acl): boolean {
  return (
    a.resourceType === b.resourceType &&
    (a.principal === b.principal || a.principal === 'User:*' || b.principal === 'User:*') &&
    (matchesFilter(a, { appliesTo: prefixOf(b) ?? b.resourceName }) ||
      matchesFilter(b, { appliesTo: prefixOf(a) ?? a.resourceName }))
  );
}

function appliesToAny(acl: Acl, topics: readonly string[]): boolean {
  return (
    acl.resourceType === 'topic' && topics.some((appliesTo) => matchesFilter(acl, { appliesTo }))
  );
}

function memberOf(acls: readonly Acl[]): (acl: Acl) => boolean {
  const keys = new Set(acls.map(aclKey));
  return (acl) => keys.has(aclKey(acl));
}

function isAllowance({ permission }: Acl): boolean {
  return permission === 'allow';
}

function isDenial({ permission }: Acl): boolean {
  return permission === 'deny';
}

function describeKept(denial: Acl): string {
  return `${describeAcl(denial)} stays although the source has removed it, because it limits an ACL that only this cluster has, or protects a mirror whose topic the source has deleted`;
}

function describeWithheld(allowance: Acl): string {
  return `${describeAcl(allowance)} is not copied, because it would also open a promoted topic that the source denies, or a mirror whose topic the source has deleted. Add that denial here, or delete that mirror`;
}

function describeOwn(allowance: Acl): string {
  return `${describeAcl(allowance)} applies to a mirror, but the source has no such ACL. It is this cluster's own, so it stays`;
}

function describeAcl(acl: Acl): string {
  const { permission, principal, operation, resourceType } = acl;
  return `the ACL "${permission} ${principal} ${operation} ${resourceType} ${formatNamePattern(acl)}"`;
}
