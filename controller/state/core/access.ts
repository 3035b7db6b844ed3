/** Decides changes to ACLs, users and quotas. Brokers authorize and audit the requests. */

import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { record } from '../../../proto/metadata/records.ts';
import {
  aclKey,
  parseAcl,
  type UncheckedAcl,
  validatePrincipal,
} from '../../../proto/model/access/acls.ts';
import { type UserCredential, validateUser } from '../../../proto/model/access/users.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { hasLimits, type Quota, type QuotaLimits } from '../../../proto/model/limits/quotas.ts';
import { decided, type Outcome, type Rejection, rejected } from './decision.ts';

/** Adds and removes ACLs in one change, and counts those that made a difference. */
export function decideAcls(
  image: MetadataImage,
  { add, remove }: Readonly<Record<'add' | 'remove', readonly UncheckedAcl[]>>,
): Outcome<{ readonly changed: number }> {
  const wanted = byKey(add);
  const added = [...wanted].filter(([key]) => !image.acls.has(key));
  const removed = [...byKey(remove)].filter(([key]) => image.acls.has(key) && !wanted.has(key));
  const records = [
    ...removed.map(([, acl]) => record('aclRemoved', acl)),
    ...added.map(([, acl]) => record('aclAdded', acl)),
  ];
  const error =
    [...add, ...remove].map(parseAcl).find((parsed) => typeof parsed === 'string') ??
    checkCount('ACLs', image.acls.size + added.length - removed.length);
  return rejection(error) ?? decided({ changed: records.length }, records);
}

/** Sets and removes credentials. A user that is left without any is deleted. */
export function decideUser(
  image: MetadataImage,
  {
    name,
    set,
    remove,
  }: {
    readonly name: string;
    readonly set: readonly UserCredential[];
    readonly remove: readonly string[];
  },
): Outcome<undefined> {
  const before = image.users.get(name)?.credentials ?? [];
  const replaced = new Set([...remove, ...set.map(({ mechanism }) => mechanism)]);
  const user = {
    name,
    credentials: [...before.filter(({ mechanism }) => !replaced.has(mechanism)), ...set],
  };
  const isNew = before.length === 0 && set.length > 0;
  const invalid = rejection(
    validateUser(user) ?? checkCount('users', image.users.size + Number(isNew)),
  );
  if (invalid !== undefined) return invalid;
  if (remove.length > 0 && !before.some(({ mechanism }) => remove.includes(mechanism))) {
    const problem = before.length === 0 ? 'does not exist' : 'has no credential of that mechanism';
    return rejected('UNKNOWN_USER', `user "${name}" ${problem}`, { user: name });
  }
  return decided(undefined, [record('userChanged', user)]);
}

/** A limit that the request omits is kept, and a limit of 0 is removed. */
export function decideQuota(
  image: MetadataImage,
  request: Quota & { readonly validateOnly: boolean },
): Outcome<undefined> {
  const { principal, validateOnly } = request;
  const before = image.quotas.get(principal);
  const merge = (name: keyof QuotaLimits) =>
    request[name] === 0 ? undefined : (request[name] ?? before?.[name]);
  const quota = {
    principal,
    produceBytesPerSecond: merge('produceBytesPerSecond'),
    fetchBytesPerSecond: merge('fetchBytesPerSecond'),
    connections: merge('connections'),
    requestPercentage: merge('requestPercentage'),
    statePercentage: merge('statePercentage'),
  };
  const isNew = before === undefined && hasLimits(quota);
  const error =
    validatePrincipal(principal) ??
    checkStatePercentage(quota) ??
    checkRequestPercentage(quota) ??
    checkCount('quotas', image.quotas.size + Number(isNew));
  return (
    rejection(error) ?? decided(undefined, validateOnly ? [] : [record('quotaChanged', quota)])
  );
}

function byKey(acls: readonly UncheckedAcl[]): Map<string, UncheckedAcl> {
  return new Map(acls.map((acl) => [aclKey(acl), acl]));
}

function checkStatePercentage({ statePercentage = 0 }: QuotaLimits): string | undefined {
  return statePercentage > 100
    ? `invalid state quota ${statePercentage}%; expected 1 to 100`
    : undefined;
}

/** Values over 100 have no effect, but are usual in Kafka, where they count several threads. */
function checkRequestPercentage({ requestPercentage = 100 }: QuotaLimits): string | undefined {
  return Number.isFinite(requestPercentage) && requestPercentage >= 0.001
    ? undefined
    : `invalid request quota ${requestPercentage}%; expected a number from 0.001`;
}

function checkCount(noun: string, count: number): string | undefined {
  if (count <= limits.maxAccessEntries) return undefined;
  return `the cluster would have ${count} ${noun}; the limit is ${limits.maxAccessEntries}`;
}

function rejection(validationError: string | undefined): Rejection | undefined {
  return validationError === undefined ? undefined : rejected('INVALID_REQUEST', validationError);
}
